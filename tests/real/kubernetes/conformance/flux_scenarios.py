"""Scenarios for Flux's Kustomizations."""

from typing import Any

from foretell.frozen import replace
from tests.real.kubernetes.conformance.scenario import (
    APP,
    LABEL,
    MIXED_EDITS,
    NS,
    ROOT,
    URL,
    Scenario,
    config,
    deployment,
    document,
)
from tests.support.git import Files

DEPLOYERS = "cluster/deployers.yaml"
PREFIX = "kustomize.toolkit.fluxcd.io"


def source(name: str) -> str:
    spec = {"interval": "1h", "url": URL, "ref": {"branch": "main"}}
    return document("GitRepository", {"name": name, "namespace": NS}, spec=spec)


def kustomization(name: str = "web", path: str = "app", **fields: Any) -> str:
    """Return a Kustomization with its own source, so that it gets a commit in its own turn.

    A field that is None is left out.
    """
    spec = {
        "interval": "1h",
        "path": path,
        "prune": True,
        "sourceRef": {"kind": "GitRepository", "name": name},
        "targetNamespace": NS,
        **fields,
    }
    spec = {key: value for key, value in spec.items() if value is not None}
    return source(name) + document("Kustomization", {"name": name, "namespace": NS}, spec=spec)


def flux(files: Files, edits: Files) -> Scenario:
    """Return a scenario with the Kustomization `root`."""
    return Scenario({ROOT: kustomization("root", "cluster", targetNamespace=None), **files}, edits)


def edit(files: Files, edits: Files, **spec: Any) -> Scenario:
    """Return a scenario in which one Kustomization with these fields deploys the directory `app`.

    To save time, there is no `root` unless it has something to change.
    """
    if any(path.startswith("cluster/") for path in edits):
        return flux({DEPLOYERS: kustomization(**spec), **files}, edits)
    return Scenario({ROOT: kustomization(**spec), **files}, edits)


def suspended(edits: Files) -> Scenario:
    """Return a scenario with a Kustomization that was suspended after it deployed `APP`."""
    scenario = flux({**APP, DEPLOYERS: kustomization(suspend=True)}, edits)
    return replace(scenario, earlier={DEPLOYERS: kustomization()})


def switch_branch(old: str, new: str) -> Scenario:
    """Return a scenario in which the source of `root` gets another branch with the same files."""
    root = kustomization("root", "cluster", targetNamespace=None) + config("a", namespace=NS)
    return Scenario(
        {ROOT: root.replace("main", old)}, {ROOT: root.replace("main", new)}, is_partly_unknown=True
    )


def marked(key: str, value: str, mode: str = "slow") -> Files:
    """Return a ConfigMap with an annotation, whose key is also its name."""
    return {f"app/{key}.yaml": config(key, mode, {f"{PREFIX}/{key}": value})}


def separate(*names: str) -> Files:
    """Return a directory with one ConfigMap for each name."""
    return {f"{name}/a.yaml": config(name) for name in names}


def variables(**values: str) -> dict[str, Any]:
    return {"substitute": values}


def stored_variables(zone: str) -> str:
    return document("ConfigMap", {"name": "variables", "namespace": NS}, data={"ZONE": zone})


def overlay(tag: str, mode: str) -> Files:
    text = (
        "resources: [web.yaml]\n"
        f"images: [{{name: web, newTag: {tag}}}]\n"
        f"configMapGenerator: [{{name: env, literals: [mode={mode}]}}]\n"
    )
    return {"app/kustomization.yaml": text}


WEB: Files = {"app/web.yaml": deployment()}
NEW_SELECTOR: Files = {"app/web.yaml": deployment(app="shop")}
OTHER: Files = {"other/z.yaml": config("z")}
MOVE: Files = {"app/b.yaml": None, "other/b.yaml": config("b")}
NESTED: Files = {**APP, **OTHER, "other/child.yaml": kustomization("web-child")}
SHOP = f"{NS}-shop"
FORMS = "${ZONE:0:2} ${ZONE/-/_} ${ZONE^^} ${ZONE##*-} ${#ZONE} ${TIER:-basic} $${ZONE} $ZONE"

SCENARIOS = {
    # Pruning and deletion
    "prune": edit({**APP, **marked("prune", "disabled")}, {**MIXED_EDITS, "app/prune.yaml": None}),
    "no-prune": edit(APP, MIXED_EDITS, prune=False),
    "prune-turned-off-too-late": edit(
        APP, {DEPLOYERS: kustomization("early", prune=False), "app/b.yaml": None}, name="early"
    ),
    "prune-turned-on": edit(APP, {DEPLOYERS: kustomization(), "app/b.yaml": None}, prune=False),
    "deployer-removed": edit({**APP, **marked("prune", "disabled")}, {DEPLOYERS: None}),
    "deletion-policies": flux(
        {
            **separate("orphan", "delete"),
            DEPLOYERS: kustomization("web-orphan", "orphan", deletionPolicy="Orphan")
            + kustomization("web-delete", "delete", prune=False, deletionPolicy="Delete"),
        },
        {DEPLOYERS: None},
    ),
    "parent-removed": edit(NESTED, {DEPLOYERS: None}, path="other"),
    "parent-keeps-child": edit(NESTED, {"other/child.yaml": None}, path="other", prune=False),
    "namespace-removed": flux(
        {
            **APP,
            DEPLOYERS: kustomization(targetNamespace=SHOP),
            "cluster/shop.yaml": document("Namespace", {"name": SHOP, "labels": {LABEL: NS}}),
        },
        {"cluster/shop.yaml": None, DEPLOYERS: None},
    ),
    # Changes that aren't applied
    "suspended": suspended(MIXED_EDITS),
    "suspended-deployer-removed": suspended({DEPLOYERS: None}),
    "skipped-objects-and-fields": edit(
        {**WEB, **marked("ssa", "IfNotPresent"), "app/reconcile.yaml": config("reconcile")},
        {
            **marked("reconcile", "disabled", "fast"),
            **marked("ssa", "IfNotPresent", "fast"),
            "app/web.yaml": deployment(replicas=3),
        },
        ignore=[{"paths": ["/spec/replicas"], "target": {"kind": "Deployment"}}],
    ),
    # Immutable fields
    "immutable": edit(WEB, NEW_SELECTOR),
    "force": edit({**APP, **WEB}, {**NEW_SELECTOR, "app/a.yaml": config("a", "fast")}, force=True),
    "force-annotation": edit(
        WEB, {"app/web.yaml": deployment(app="shop", annotations={f"{PREFIX}/force": "enabled"})}
    ),
    # Other deployers
    "renamed": edit(APP, {DEPLOYERS: kustomization("web-2")}),
    "renamed-without-prune": edit(APP, {DEPLOYERS: kustomization("web-2")}, prune=False),
    "move": flux(
        {**APP, **OTHER, DEPLOYERS: kustomization() + kustomization("web-2", "other")}, MOVE
    ),
    "move-without-prune": flux(
        {**APP, **OTHER, DEPLOYERS: kustomization(prune=False) + kustomization("web-2", "other")},
        MOVE,
    ),
    # Rendering
    "new-path": edit({**APP, **OTHER}, {DEPLOYERS: kustomization(path="other")}),
    "name-prefix": edit(APP, {DEPLOYERS: kustomization(namePrefix="eu-")}),
    "variable-forms-and-strategy": flux(
        {
            "app/a.yaml": config("a", FORMS),
            "app/b.yaml": config("b", "${ZONE:2:1}x"),
            "other/z.yaml": config("z", "${MODE:=strict}"),
            DEPLOYERS: kustomization(postBuild=variables(ZONE="eu-west"))
            + kustomization("web-2", "other"),
        },
        {
            DEPLOYERS: kustomization(postBuild=variables(ZONE="us-east"))
            + kustomization("web-2", "other", postBuild={"substituteStrategy": "Always"})
        },
    ),
    "variables-from-config-map": edit(
        {
            "cluster/variables.yaml": stored_variables("eu"),
            "app/a.yaml": config("a", "${ZONE}"),
            **marked("substitute", "disabled", "${ZONE}"),
        },
        {"cluster/variables.yaml": stored_variables("us")},
        postBuild={"substituteFrom": [{"kind": "ConfigMap", "name": "variables"}]},
    ),
    # The images are merged, the patch hides the new replicas, and the component is missing.
    "kustomize-options": edit(
        {"app/web.yaml": deployment("web"), **overlay("v1", "slow")},
        {"app/web.yaml": deployment("web", replicas=2), **overlay("v2", "fast")},
        images=[{"name": "web", "newName": "mirror.example.test/web"}],
        patches=[
            {
                "target": {"kind": "Deployment"},
                "patch": "- {op: replace, path: /spec/replicas, value: 5}",
            }
        ],
        components=["../extras"],
        ignoreMissingComponents=True,
    ),
    # Branches
    "root-joins-branch": switch_branch("dev", "main"),
    "root-leaves-branch": switch_branch("main", "dev"),
    # Refusals
    "unset-variable": edit(
        APP, {"app/a.yaml": config("a", "/data/${OLD}")}, postBuild=variables(ZONE="eu")
    ),
    "no-namespace": edit(APP, {DEPLOYERS: kustomization(targetNamespace=None)}),
    "missing-path": edit(APP, {DEPLOYERS: kustomization(path="typo")}),
    "duplicate-object": edit(APP, {"app/copy.yaml": config("a")}),
}
