"""Scenarios in which a Kustomization of Flux gets random fields."""

from tests.real.kubernetes.conformance.flux_scenarios import DEPLOYERS, edit, kustomization
from tests.real.kubernetes.conformance.scenario import NS, config, deployment, document
from tests.support.kubernetes.generated_options import LARGE, Values, list_cases

FILES = {
    "app/kustomization.yaml": (
        "resources: [web.yaml, a.yaml]\nimages: [{name: web, newName: a.test/web, newTag: own}]"
    ),
    "app/web.yaml": deployment(),
    "app/a.yaml": config("a", "${MODE:=slow}-x"),
    "extra/kustomization.yaml": "kind: Component\ncommonAnnotations: {extra: 'yes'}",
    "cluster/variables.yaml": document(
        "ConfigMap", {"name": "variables", "namespace": NS}, data={"MODE": "stored"}
    ),
}
STORED = [{"kind": "ConfigMap", "name": name, "optional": True} for name in ("variables", "none")]
REPLICAS = "- {op: replace, path: /spec/replicas, value: %d}"
VALUES: Values = {
    "buildMetadata": [["originAnnotations"], []],
    "commonMetadata": [{"labels": {"a": str(LARGE), "b": ""}}, {"annotations": {"extra": "no"}}],
    "components": [["../extra"], []],
    "deletionPolicy": ["Orphan", "MirrorPrune"],
    "force": [True, False],
    "ignore": [[{"paths": ["/spec/replicas"], "target": {"kind": "Deploy.*"}}], []],
    "ignoreMissingComponents": [True, False],
    "images": [
        [{"name": "web", "newTag": tag} for tag in ("2", str(LARGE))],
        [{"name": "a.test/web", "newTag": "3"}, {"name": "web", "newName": ""}],
        [{"name": "web", "digest": f"sha256:{'a' * 64}"}],
    ],
    "namePrefix": ["a-", None],
    "nameSuffix": ["-1", None],
    "patches": [
        [{"target": {"kind": "Deployment"}, "patch": REPLICAS % count} for count in (3, 0)],
        [],
    ],
    "path": ["./app/", "../app", "/app"],
    "postBuild": [
        {"substitute": {"MODE": str(LARGE)}, "substituteFrom": STORED},
        {"substitute": {"MODE": ""}},
        {"substituteFrom": STORED},
        {"substituteStrategy": "Always"},
    ],
    "prune": [True, False],
    "suspend": [False, None],
    "targetNamespace": [NS],
}
NEEDS_OTHER_SYSTEMS = {"decryption", "kubeConfig", "sourceRef"}
"""These need a key, a second cluster or a source controller."""
SCENARIOS = {
    name: edit(FILES, {DEPLOYERS: kustomization(**fields)})
    for name, fields in list_cases(VALUES).items()
}
