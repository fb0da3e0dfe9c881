"""A ValidatingAdmissionPolicy of another application can deny the deletion of an object."""

import json
from collections.abc import Mapping
from typing import Any

import pytest

from tests.support.everyday.plans import Run, Shop
from tests.support.kubernetes.gitops import manifest

Cases = dict[str, tuple[dict[str, str], Mapping[str, str | None]]]

pytestmark = pytest.mark.usefixtures("with_validation")


def write(api_version: str, kind: str, metadata: dict[str, Any], **fields: Any) -> str:
    return json.dumps({"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields})


def protect(
    resource: str = "deployments",
    expression: str = "false",
    operation: str = "DELETE",
    action: str = "Deny",
    parameter: str | None = None,
    *,
    name: str = "keep",
) -> dict[str, str]:
    version = "admissionregistration.k8s.io/v1"
    kind = "ValidatingAdmissionPolicy"
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "resources": [resource]}
    policy = {
        "matchConstraints": {"resourceRules": [rule | {"operations": [operation]}]},
        "validations": [{"expression": expression, "message": "it is protected"}],
    }
    binding = {
        "policyName": name,
        "validationActions": [action],
        "matchResources": {"namespaceSelector": {"matchLabels": {"stage": "prod"}}},
    }
    if parameter:
        policy["paramKind"] = {"apiVersion": "v1", "kind": "ConfigMap"}
        reference = {"name": parameter, "namespace": parameter, "parameterNotFoundAction": "Allow"}
        binding["paramRef"] = reference
    return {
        f"policies/{name}.yaml": write(version, kind, {"name": name}, spec=policy),
        f"bindings/{name}.yaml": write(version, f"{kind}Binding", {"name": name}, spec=binding),
    }


NAME = {"name": "web", "namespace": "shop"}
WEB_FILE = "web/web.yaml"
NAMESPACE_FILE = "namespaces/shop.yaml"
FILES = {
    NAMESPACE_FILE: write("v1", "Namespace", {"name": "shop", "labels": {"stage": "prod"}}),
    WEB_FILE: """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "web:1.0.0"}]}
""",
}
REMOVAL: dict[str, str | None] = {WEB_FILE: None}


def generate(value: str) -> dict[str, str]:
    text = f"namespace: shop\nconfigMapGenerator: [{{name: flags, literals: [a={value}]}}]\n"
    return {"web/kustomization.yaml": text}


async def plan(
    shop: Shop, files: dict[str, str], edits: Mapping[str, str | None], *, prune: bool = True
) -> Run:
    """Plan a cluster that has an application for each directory, with and without `--all`."""
    source = {"kind": "GitRepository", "name": "flux-system"}
    files = FILES | files
    for name in ("bindings", "locks", "namespaces", "policies", "web"):
        deployer = manifest("Kustomization", name, path=name, sourceRef=source, prune=prune)
        files[f"clusters/prod/{name}.yaml"] = deployer
        files[f"{name}/other.yaml"] = write("v1", "ConfigMap", {"name": name, "namespace": name})
    shop.propose(files, edits)

    result = await shop.plan_on_laptop()
    assert result.changes
    assert result.findings == (await shop.plan_on_laptop("--all")).findings
    return result


def list_verdicts(result: Run) -> list[tuple[str, str]]:
    verdicts = ((finding["check"], finding["severity"]) for finding in result.findings)
    return [
        (check, severity) for check, severity in verdicts if check in ("refused", "not-checked")
    ]


async def test_a_namespace_and_its_objects_are_both_protected(shop: Shop) -> None:
    policies = protect() | protect("namespaces", name="stay")

    result = await plan(shop, policies, {NAMESPACE_FILE: None})

    assert (list_verdicts(result), result.code) == ([("refused", "fails")] * 2, 3)
    messages = {
        item["kind"]: item["message"] for item in result.findings if item["check"] == "refused"
    }
    assert "can't be deleted: ValidatingAdmissionPolicy 'keep'" in messages["Deployment"]
    assert "can't be deleted: ValidatingAdmissionPolicy 'stay'" in messages["Namespace"]


async def test_a_relaxed_policy_allows_the_deletion(shop: Shop) -> None:
    relaxed = protect(expression="oldObject.metadata.name == 'web'")

    assert list_verdicts(await plan(shop, protect(), {**REMOVAL, **relaxed})) == []


UNCERTAIN: Cases = {
    "new policy": ({}, {**REMOVAL, **protect()}),
    "live field": (protect(expression="oldObject.status.replicas == 0"), REMOVAL),
}


@pytest.mark.parametrize("case", UNCERTAIN)
async def test_an_uncertain_denial_is_a_note(shop: Shop, case: str) -> None:
    assert list_verdicts(await plan(shop, *UNCERTAIN[case])) == [("refused", "note")]


async def test_a_deletion_that_cannot_be_tried_is_not_checked(shop: Shop) -> None:
    files = protect() | {WEB_FILE: write("apps/v1", "Deployment", NAME)}

    assert list_verdicts(await plan(shop, files, REMOVAL)) == [("not-checked", "note")]


DENIED: Cases = {
    "pruned": (protect(), REMOVAL),
    "generated": (protect("configmaps") | generate("1"), generate("2")),
    "no CRD": (protect("*", operation="*") | {WEB_FILE: write("a.io/v1", "Pet", NAME)}, REMOVAL),
    "parameter": (protect(parameter="locks"), REMOVAL),  # last, because it stops the server
}


@pytest.mark.parametrize("case", DENIED)
async def test_a_denied_deletion_blocks(shop: Shop, case: str) -> None:
    result = await plan(shop, *DENIED[case])

    assert (list_verdicts(result), result.code) == ([("refused", "fails")], 3)
    assert "can't be deleted: ValidatingAdmissionPolicy 'keep'" in result.text


IRRELEVANT = (
    protect("services", name="another-kind")
    | protect(operation="UPDATE", name="another-operation")
    | protect(action="Warn", name="only-a-warning")
)
UNPROTECTED: Cases = {
    "irrelevant policies": (IRRELEVANT, REMOVAL),
    "removed policy": (protect(), REMOVAL | {"policies/keep.yaml": None}),
    "not pruned": (protect(), REMOVAL),
}


@pytest.mark.parametrize("case", UNPROTECTED)
async def test_other_removals_need_no_api_server(shop: Shop, case: str) -> None:
    shop.monkeypatch.delattr("foretell.system.api_server.ApiServers.borrow")

    result = await plan(shop, *UNPROTECTED[case], prune=case != "not pruned")

    assert (result.code, list_verdicts(result)) == (0, [])
