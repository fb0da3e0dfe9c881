"""The document that policy rules evaluate."""

import pytest

from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.kubernetes.diff import compare, make_kind_result
from foretell.model.digest import Key
from foretell.model.inputs.context import AgentRef, Side, Version
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.plan import AgentId, InvocationId, PlanId, WorkspaceId
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.result import Kind, KindResult, PolicySides
from foretell.policy.input import MANIFEST_KINDS, make_policy_input

CONTEXT = DispatchContext(
    InvocationId("i"),
    PlanId("p"),
    WorkspaceId("w"),
    AgentRef(AgentId("a"), "agent", "scripted"),
    proposed=Side(Version("v2"), {}, {}, {"slug": "web"}, {"name": "prod"}, {"identifier": "x"}),
    current=None,
)
VALID = KindResult(Kind("manifest"), "", "kind: A\n---\nkind: B\n", True)
DEEP_YAML = "a: " + "[" * 2_000 + "]" * 2_000


def test_manifests_are_lists_of_objects() -> None:
    document = make_policy_input(CONTEXT, [VALID])
    assert document["manifest"]["current"] == []
    assert document["manifest"]["proposed"] == [{"kind": "A"}, {"kind": "B"}]
    assert make_policy_input(CONTEXT, [replace(VALID, proposed='{"kind": "A"}')])["manifest"][
        "proposed"
    ] == [{"kind": "A"}]


@pytest.mark.parametrize("kind", sorted(MANIFEST_KINDS))
@pytest.mark.parametrize("text", ["kind: [c4n4ry", "c4n4ry", "- c4n4ry", DEEP_YAML, '{"c4n4ry"'])
def test_invalid_manifests_are_an_error_that_quotes_no_value(kind: str, text: str) -> None:
    sides = (replace(VALID, proposed=text), replace(VALID, current=text))
    change = ResourceChange("Service", "web", Action.ADD, after=text)
    for result in (*sides, replace(VALID, resources=(change,))):
        with pytest.raises(InvalidRequest, match=f"the '{kind}' text can't be parsed") as raised:
            make_policy_input(CONTEXT, [replace(result, kind=Kind(kind))])
        assert "c4n4ry" not in str(raised.value)


def test_other_kinds_are_parsed_if_possible() -> None:
    for text, value in (
        ("No changes.", "No changes."),
        ('{"a": 1}', {"a": 1}),
        ("[1]", [1]),
        ("{broken", "{broken"),
        ("a: 1\n", [{"a": 1}]),
    ):
        document = make_policy_input(CONTEXT, [KindResult(Kind("plan"), text, text, None)])
        assert document["plan"]["proposed"] == value


def test_rules_get_the_values_of_an_agent_instead_of_its_texts() -> None:
    result = replace(VALID, proposed="for people", policy=PolicySides({"a": 1}, {"a": 2}))
    document = make_policy_input(CONTEXT, [result])
    assert (document["manifest"]["current"], document["manifest"]["proposed"]) == (
        {"a": 1},
        {"a": 2},
    )


def test_rules_get_real_field_changes_and_facts() -> None:
    text = (
        "{apiVersion: v1, kind: Secret, metadata: {name: a}, stringData: {a: CLASS-of-the-mine}}\n"
        "---\n{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: b},"
        " spec: {storageClassName: CLASS-of-the-mine}}"
    )
    comparison = compare(text.replace("CLASS", "Canary-1"), text.replace("CLASS", "Canary-2"))
    result = make_kind_result(Kind("manifest"), comparison, Key(bytes(32)))
    changes = make_policy_input(CONTEXT, [result])["manifest"]["changes"]
    (claim,) = (change for change in changes if change["kind"] == "PersistentVolumeClaim")
    assert claim["fields"] == [
        {
            "path": "spec.storageClassName",
            "action": "modify",
            "old": "Canary-1-of-the-mine",
            "new": "Canary-2-of-the-mine",
            "immutable": True,
        }
    ]
    assert (claim["immutable_fields"], claim["kept"]) == (["spec.storageClassName"], False)
    assert "Canary" not in repr(result.resources)
