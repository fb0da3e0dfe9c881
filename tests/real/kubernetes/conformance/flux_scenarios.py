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
    return {"app/b.yaml": config("b", mode, {f"{PREFIX}/{key}": value})}


def variables(**values: str) -> dict[str, Any]:
    return {"substitute": values}


def stored_variables(zone: str) -> str:
    return document("ConfigMap", {"name": "variables", "namespace": NS}, data={"ZONE": zone})


def overlay(text: str) -> Files:
    return {"app/kustomization.yaml": f"resources: [web.yaml]\n{text}\n"}


WEB: Files = {"app/web.yaml": deployment()}
NEW_SELECTOR: Files = {"app/web.yaml": deployment(app="shop")}
OTHER: Files = {"other/z.yaml": config("z")}
MOVE: Files = {"app/b.yaml": None, "other/b.yaml": config("b")}
NESTED: Files = {**APP, **OTHER, "other/child.yaml": kustomization("web-child")}
SHOP = f"{NS}-shop"
FORMS = "${ZONE:0:2} ${ZONE/-/_} ${ZONE^^} ${ZONE##*-} ${#ZONE} ${TIER:-basic} $${ZONE} $ZONE"

SCENARIOS = {
    # Pruning and deletion
    "prune": edit(APP, MIXED_EDITS),
    "no-prune": edit(APP, MIXED_EDITS, prune=False),
    "prune-disabled": edit({**APP, **marked("prune", "disabled")}, {"app/b.yaml": None}),
    "prune-turned-off-too-late": edit(
        APP, {DEPLOYERS: kustomization("early", prune=False), "app/b.yaml": None}, name="early"
    ),
    "prune-turned-on": edit(APP, {DEPLOYERS: kustomization(), "app/b.yaml": None}, prune=False),
    "deployer-removed": edit({**APP, **marked("prune", "disabled")}, {DEPLOYERS: None}),
    "policy-orphan": edit(APP, {DEPLOYERS: None}, deletionPolicy="Orphan"),
    "policy-delete": edit(APP, {DEPLOYERS: None}, prune=False, deletionPolicy="Delete"),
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
    "reconcile-disabled": edit(APP, marked("reconcile", "disabled", "fast")),
    "if-not-present": edit(
        {**APP, **marked("ssa", "IfNotPresent")}, marked("ssa", "IfNotPresent", "fast")
    ),
    "ignored-field": edit(
        WEB,
        {"app/web.yaml": deployment(replicas=3)},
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
    "variable-forms": edit(
        {"app/a.yaml": config("a", FORMS), "app/b.yaml": config("b", "${ZONE:2:1}x")},
        {DEPLOYERS: kustomization(postBuild=variables(ZONE="us-east"))},
        postBuild=variables(ZONE="eu-west"),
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
    "substitute-always": edit(
        {"app/a.yaml": config("a", "${MODE:=strict}")},
        {DEPLOYERS: kustomization(postBuild={"substituteStrategy": "Always"})},
    ),
    "merged-images": edit(
        {"app/web.yaml": deployment("web"), **overlay("images: [{name: web, newTag: v1}]")},
        overlay("images: [{name: web, newTag: v2}]"),
        images=[{"name": "web", "newName": "mirror.example.test/web"}],
    ),
    "patch-hides-change": edit(
        WEB,
        {"app/web.yaml": deployment(replicas=2)},
        patches=[
            {
                "target": {"kind": "Deployment"},
                "patch": "- {op: replace, path: /spec/replicas, value: 5}",
            }
        ],
    ),
    "missing-component": edit(
        {**WEB, **overlay("")},
        {"app/web.yaml": deployment("web:2")},
        components=["../extras"],
        ignoreMissingComponents=True,
    ),
    "generated-config-map": edit(
        {**WEB, **overlay("configMapGenerator: [{name: env, literals: [mode=slow]}]")},
        overlay("configMapGenerator: [{name: env, literals: [mode=fast]}]"),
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
