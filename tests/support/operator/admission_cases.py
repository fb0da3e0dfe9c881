"""Writes to a TerraformPlan, each with the fields that admission refuses."""

from typing import Any

MANAGER = "system:serviceaccount:captf-system:captf-manager"
PHASE_LABEL = "metadata.labels[captf.io/plan-phase]"
APPROVED, APPROVER = "spec.approved", "spec.approvedBy"
FINAL_PHASES = ("Applied", "Superseded", "Failed")
SPEC_EDITS: dict[str, Any] = {
    "planHash": "p2:other",
    "inputsHash": "h2:other",
    "reason": "Destructive",
    "targetRef": {"kind": "TerraformCluster", "name": "other"},
    "summary": {"create": 0},
}


def plan(phase="Pending", by=None, labels=None, annotations=None, **spec) -> dict[str, Any]:
    phase_label = {} if phase is None else {"captf.io/plan-phase": phase}
    return {
        "apiVersion": "infrastructure.cluster.x-k8s.io/v1alpha1",
        "kind": "TerraformPlan",
        "metadata": {"labels": phase_label | (labels or {}), "annotations": annotations or {}},
        "spec": {
            "targetRef": {"kind": "TerraformCluster", "name": "demo"},
            "planHash": "p2:x",
            "inputsHash": "h2:x",
            "reason": "Manual",
            "summary": {"create": 1},
            **({"approved": True, "approvedBy": by} if by else {}),
            **spec,
        },
    }


def owned_plan(uid: str) -> dict[str, Any]:
    """Return an approved plan that the target with this UID controls."""
    document = plan(by="alice")
    # The owner doesn't exist. A garbage collector that knew its version would delete the plan.
    owner = {"apiVersion": f"{document['apiVersion']}0", "uid": uid, "controller": True}
    document["metadata"]["ownerReferences"] = [owner | document["spec"]["targetRef"]]
    return document


WEBHOOK_CASES: dict[str, tuple[Any, Any, str, list[str]]] = {
    "manager creates": (None, plan(), MANAGER, []),
    "manager creates approved": (None, plan("Approved", "alice"), MANAGER, []),
    "create without approver": (None, plan(approved=True), MANAGER, [APPROVER]),
    "create forged": (None, plan(by="alice"), "mallory", [APPROVER]),
    "create forged, no label": (None, plan(None, "alice"), "mallory", [APPROVER]),
    "move approved": (None, plan("Approved", "alice"), "mover", [APPROVER]),
    "create own": (None, plan("Approved", "alice"), "alice", []),
    "create own, no label": (None, plan(None, "alice"), "alice", []),
    "create pending": (None, plan(), "mallory", []),
    **{
        f"create with label {label!r}": (None, plan(label), "mallory", [PHASE_LABEL])
        for label in ("Approved", "Other", "")
    },
    **{f"move {phase}": (None, plan(phase, "alice"), "mover", []) for phase in FINAL_PHASES},
    **{
        f"approve {phase}": (plan(phase), plan(phase, "alice"), "alice", [])
        for phase in ("Pending", "Approved", None)
    },
    **{
        f"approve {phase}": (plan(phase), plan(phase, "alice"), "alice", [APPROVED])
        for phase in FINAL_PHASES
    },
    "approve forged": (plan(), plan(by="alice"), "mallory", [APPROVER]),
    "manager approves forged": (plan(), plan(by="alice"), MANAGER, [APPROVER]),
    "approve without approver": (plan(), plan(approved=True), "alice", [APPROVER]),
    "approver only": (plan(), plan(approvedBy="alice"), "alice", [APPROVER]),
    "withdraw": (plan(by="alice"), plan(), "alice", [APPROVED]),
    "change approver": (plan(by="alice"), plan(by="bob"), "bob", [APPROVED]),
    "annotate": (plan(by="alice"), plan(by="alice", annotations={"a": "b"}), "bob", []),
    **{
        f"change {name}": (plan(), plan(**{name: value}), MANAGER, [f"spec.{name}"])
        for name, value in SPEC_EDITS.items()
    },
    "keep owner": (owned_plan("1"), owned_plan("1"), "bob", []),
    "remove owner": (owned_plan("1"), plan(by="alice"), "bob", []),
    "add owner": (plan(by="alice"), owned_plan("1"), "bob", ["metadata.ownerReferences"]),
    "change owner": (owned_plan("1"), owned_plan("2"), "bob", ["metadata.ownerReferences"]),
    "manager changes phase": (plan(), plan("Applied"), MANAGER, []),
    "person changes phase": (plan(), plan("Applied"), "alice", [PHASE_LABEL]),
    "bot changes phase": (plan(), plan("Applied"), "system:serviceaccount:ci:bot", [PHASE_LABEL]),
    "remove phase": (plan(), plan(None), "alice", [PHASE_LABEL]),
    "add label": (plan(), plan(labels={"team": "a"}), "alice", []),
    "three violations": (
        plan("Failed"),
        plan(by="alice"),
        "bob",
        [APPROVED, APPROVER, PHASE_LABEL],
    ),
}
"""Old object, new object, user, refused fields."""


_APPROVED_PLAN = plan(by="alice")
WITHOUT_WEBHOOK: list[tuple[Any, Any, bool]] = [
    (None, plan(), True),
    (None, _APPROVED_PLAN, True),
    (plan(), _APPROVED_PLAN, True),
    (plan(approved=False), _APPROVED_PLAN, True),
    (_APPROVED_PLAN, _APPROVED_PLAN, True),
    (None, plan(approved=True), False),
    (None, plan(approvedBy="alice"), False),
    (None, plan(by="alice", approved=False), False),
    (_APPROVED_PLAN, plan(approved=False), False),
    (_APPROVED_PLAN, plan(), False),
    (_APPROVED_PLAN, plan(by="bob"), False),
    *((plan(), plan(**{name: value}), False) for name, value in SPEC_EDITS.items()),
    *((plan(summary={name: 1}), plan(summary={name: 2}), False) for name in ("import", "delete")),
    (None, plan(summary={"resources": ["a" * 600] * 50}, planHash="a" * 128), True),
    *((None, plan(summary={"resources": items}), False) for items in ([], ["a"] * 51, ["a" * 601])),
    (None, plan(summary={}), False),
    (None, plan(summary={"delete": -1}), False),
    (None, plan(planHash="a" * 129), False),
    (None, plan(reason="Other"), False),
]
"""The old plan, the new one, and whether the CRD alone accepts the write."""
