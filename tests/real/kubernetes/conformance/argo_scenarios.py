"""Scenarios for Argo CD's Applications and ApplicationSets."""

from typing import Any

from tests.real.kubernetes.conformance.scenario import (
    APP,
    LABEL,
    MIXED_EDITS,
    NS,
    ROOT,
    URL,
    Json,
    Scenario,
    chart,
    config,
    crd,
    deployment,
    document,
)
from tests.support.argocd.server import IN_CLUSTER
from tests.support.git import Files

DEPLOYERS = "apps/deployers.yaml"
FINALIZER = "resources-finalizer.argocd.argoproj.io"


def make_policy(*options: str, **automated: bool) -> Json:
    """Return a policy that syncs and prunes automatically, and doesn't retry."""
    # Argo CD removes false values from an Application, which would count as a change.
    enabled = {key: True for key, value in {"prune": True, **automated}.items() if value}
    # Validation takes much of the time of a sync.
    return {"automated": enabled, "retry": {}, "syncOptions": ["Validate=false", *options]}


def make_metadata(name: str) -> Json:
    return {"name": f"{NS}-{name}", "namespace": "argocd", "labels": {LABEL: NS}}


def make_source(path: str, **options: Any) -> Json:
    return {"repoURL": URL, "targetRevision": "main", "path": path, **options}


def make_spec(path: str = "app", options: Json | None = None, **fields: Any) -> Json:
    return {
        "project": "default",
        "destination": {"server": IN_CLUSTER, "namespace": NS},
        **({} if "sources" in fields else {"source": make_source(path, **options or {})}),
        "syncPolicy": make_policy(),
        **fields,
    }


def application(name: str = "web", *, cascades: bool = True, wave: int = 0, **spec: Any) -> str:
    metadata = {
        **make_metadata(name),
        "finalizers": [FINALIZER] if cascades else None,
        "annotations": {"argocd.argoproj.io/sync-wave": str(wave)} if wave else None,
    }
    return document("Application", metadata, spec=make_spec(**spec))


def application_set(generator: Json, name: str = "{{.team}}", **fields: Any) -> str:
    """Return an ApplicationSet whose Applications deploy the directory `teams/NAME`."""
    template = {
        "metadata": {"name": f"{NS}-team-{name}", "labels": {LABEL: NS}},
        "spec": make_spec(f"teams/{name}"),
    }
    spec = {"goTemplate": True, "generators": [generator], "template": template, **fields}
    return document("ApplicationSet", make_metadata("set"), spec=spec)


def argo(files: Files, edits: Files) -> Scenario:
    """Return a scenario with the Application `root`."""
    root = application("root", path="apps", syncPolicy=make_policy(allowEmpty=True))
    return Scenario({ROOT: root, "apps/README.md": "Keeps the directory", **files}, edits)


def edit(files: Files, edits: Files, **spec: Any) -> Scenario:
    """Return a scenario with one Application, and with `root` only if that has to change it."""
    if DEPLOYERS in edits:
        return argo({DEPLOYERS: application(**spec), **files}, edits)
    return Scenario({ROOT: application(**spec), **files}, edits)


def edit_set(before: Json, after: Json | None, **fields: Any) -> Scenario:
    """Return a scenario in which a generator changes. None removes the ApplicationSet."""
    edits = {DEPLOYERS: application_set(after, **fields) if after else None}
    return argo({**TEAMS, DEPLOYERS: application_set(before, **fields)}, edits)


def teams(*names: str) -> Json:
    return {"list": {"elements": [{"team": name} for name in names]}}


def merge_stages(**stages: str) -> Json:
    """Return a generator for the teams that have the stage `live`."""
    overrides = [{"team": team, "stage": stage} for team, stage in stages.items()]
    generators = [teams("red", "blue"), {"list": {"elements": overrides}}]
    return {
        "merge": {"mergeKeys": ["team"], "generators": generators},
        "selector": {"matchLabels": {"stage": "live"}},
    }


def cluster_secret(team: str) -> str:
    labels = {"argocd.argoproj.io/secret-type": "cluster", LABEL: NS, "team": team}
    data = {"name": NS, "server": f"https://{NS}.example.test", "config": "{}"}
    metadata = {"name": NS, "namespace": "argocd", "labels": labels}
    return document("Secret", metadata, stringData=data)


def with_options(text: str) -> Json:
    return {"argocd.argoproj.io/sync-options": text}


def override(mode: str) -> Files:
    text = f"helm: {{parameters: [{{name: mode, value: {mode}}}]}}"
    return {f"chart/.argocd-source-{NS}-web.yaml": text}


def retag(tag: str) -> Files:
    images = (
        f"{{name: api, newTag: {tag}}}, {{name: web, newName: a.example.test/web, newTag: {tag}}}"
    )
    return {
        "app/kustomization.yaml": f"resources: [a.yaml, api.yaml, web.yaml]\nimages: [{images}]"
    }


WEB: Files = {"app/web.yaml": deployment()}
OTHER: Files = {"other/z.yaml": config("z")}
TEAMS: Files = {f"teams/{name}/a.yaml": config(name) for name in ("red", "blue", "green")}
PROTECTED: Files = {
    "app/no-prune.yaml": config("no-prune", annotations=with_options("Prune=false")),
    "app/no-delete.yaml": config("no-delete", annotations=with_options("Delete=false")),
    "app/kept.yaml": config("kept", annotations={"helm.sh/resource-policy": "keep"}),
    "app/crd.yaml": crd(),
}
SCALED: Files = {"app/web.yaml": deployment(replicas=3)}
SCALED_AND_EDITED: Files = {**SCALED, "app/a.yaml": config("a", "fast")}
REPLICAS = [{"group": "apps", "kind": "Deployment", "jsonPointers": ["/spec/replicas"]}]
REPLACED = with_options("Force=true,Replace=true")
HOOK: Files = {"app/hook.yaml": config("hook", annotations={"argocd.argoproj.io/hook": "PreSync"})}

SCENARIOS = {
    # Pruning and deletion
    "prune-and-hook": edit(
        {**APP, **PROTECTED}, {**MIXED_EDITS, **dict.fromkeys(PROTECTED), **HOOK}
    ),
    "no-prune": edit(APP, MIXED_EDITS, syncPolicy=make_policy(prune=False)),
    "manual-sync": edit(APP, MIXED_EDITS, syncPolicy={"retry": {}}),
    "emptied": edit({**APP, "app/README.md": "Text"}, dict.fromkeys(APP)),
    "allow-empty": edit(
        {**APP, "app/README.md": "Text"},
        dict.fromkeys(APP),
        syncPolicy=make_policy(allowEmpty=True),
    ),
    "finalizers": argo(
        {
            **APP,
            **PROTECTED,
            **OTHER,
            DEPLOYERS: application() + application("web-2", path="other", cascades=False),
        },
        {DEPLOYERS: None},
    ),
    # Changes that aren't applied
    "ignored-field-and-hook": edit(WEB, {**SCALED, **HOOK}, ignoreDifferences=REPLICAS),
    "ignored-field-and-replace-in-sync": edit(
        {**APP, **WEB, "app/api.yaml": deployment(name="api", annotations=REPLACED)},
        SCALED_AND_EDITED,
        ignoreDifferences=REPLICAS,
    ),
    "respect-ignored": edit(
        {**APP, **WEB},
        SCALED_AND_EDITED,
        ignoreDifferences=REPLICAS,
        syncPolicy=make_policy("RespectIgnoreDifferences=true"),
    ),
    # Immutable fields
    "immutable": edit(WEB, {"app/web.yaml": deployment(app="shop")}),
    "force": edit(
        WEB, {"app/web.yaml": deployment(app="shop", annotations=with_options("Force=true"))}
    ),
    # Other deployers
    "renamed": edit(APP, {DEPLOYERS: application("web-2", wave=1)}),
    "renamed-without-finalizer": edit(APP, {DEPLOYERS: application("web-2")}, cascades=False),
    "move": argo(
        {**APP, **OTHER, DEPLOYERS: application() + application("web-2", path="other")},
        {"app/b.yaml": None, "other/b.yaml": config("b")},
    ),
    # Rendering
    "override-file": edit({**chart(), **override("one")}, override("two"), path="chart"),
    "helm-parameters": edit(
        chart(),
        {
            DEPLOYERS: application(
                path="chart",
                options={"helm": {"parameters": [{"name": "mode", "value": "$ARGOCD_APP_NAME"}]}},
            )
        },
        path="chart",
    ),
    "values-source": edit(
        {**chart(), "values/eu.yaml": "mode: one"},
        {"values/eu.yaml": "mode: two"},
        sources=[
            make_source("chart", helm={"valueFiles": ["$values/values/eu.yaml"]}),
            {"repoURL": URL, "targetRevision": "main", "ref": "values"},
        ],
    ),
    # The first image replaces an entry, the second follows one, and the component is missing.
    "kustomize-options": edit(
        {
            "app/a.yaml": config("a"),
            "app/api.yaml": deployment("api", name="api"),
            "app/web.yaml": deployment("web"),
            "app/extra/README.md": "Text",
            **retag("v1"),
        },
        {"app/a.yaml": config("a", "fast"), **retag("v2")},
        options={
            "kustomize": {
                "images": ["api=mirror.example.test/api", "a.example.test/web:v9"],
                "components": ["extra"],
                "ignoreMissingComponents": True,
            }
        },
    ),
    "directory": edit(
        APP,
        {"app/deep/c.yaml": config("c"), "app/deep/draft.yaml": config("draft")},
        options={"directory": {"recurse": True, "exclude": "*/draft.yaml"}},
    ),
    "any-extension": edit(
        {**APP, "app/README.md": "Text"},
        {"app/a.yaml": None, "app/a.locked": config("a"), "app/c.locked": config("c")},
        options={"directory": {"disableExtensionFilter": True}},
    ),
    "missing-path": edit(APP, {DEPLOYERS: application(path="typo")}),
    # ApplicationSets
    "set-list": edit_set(teams("red", "blue"), teams("red", "green")),
    "set-preserves": edit_set(
        teams("red", "blue"), teams("red"), syncPolicy={"preserveResourcesOnDeletion": True}
    ),
    "set-create-update": edit_set(
        teams("red"), teams("green"), syncPolicy={"applicationsSync": "create-update"}
    ),
    "set-removed": edit_set(teams("red"), None),
    "set-merge": edit_set(merge_stages(red="live"), merge_stages(red="test", blue="live")),
    "set-directories": argo(
        {
            "teams/red/a.yaml": config("red"),
            DEPLOYERS: application_set(
                {"git": {"repoURL": URL, "revision": "main", "directories": [{"path": "teams/*"}]}},
                name="{{.path.basename}}",
            ),
        },
        {"teams/blue/a.yaml": config("blue")},
    ),
    "set-clusters": argo(
        {
            **TEAMS,
            "apps/secret.yaml": cluster_secret("red"),
            DEPLOYERS: application_set(
                {"clusters": {"selector": {"matchLabels": {LABEL: NS}}}},
                name="{{.metadata.labels.team}}",
            ),
        },
        {"apps/secret.yaml": cluster_secret("blue")},
    ),
}
