"""The rules of the validating webhook: who may create, approve and change a TerraformPlan.

A user approves a plan by setting `spec.approved` and `spec.approvedBy`. Kubernetes RBAC decides who
may write the object at all. These rules ensure that the operator can trust what it reads there:

- Users approve only under their own name, and only a plan that isn't finished.
- The target, the hashes, the reason and the summary never change after creation.
- An approval can't be withdrawn, changed, or moved to another owner.
- Only the operator changes the phase label, so nobody else can revive a finished plan.

Anyone may create a plan that is already finished, with any approver. It's never applied.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final, Literal, NamedTuple

from foretell.operator.decisions.crd import get_phase_label
from foretell.operator.decisions.plan import FINISHED_PHASES, PHASE_LABEL, PlanPhase

_IMMUTABLE_SPEC_FIELDS: Final = ("targetRef", "planHash", "inputsHash", "reason", "summary")
_LABEL_FIELD: Final = f"metadata.labels[{PHASE_LABEL}]"

_Object = Mapping[str, Any]


class Violation(NamedTuple):
    """A reason to reject a request. `type` is the kind of Kubernetes field error."""

    field: str
    message: str
    type: Literal["Forbidden", "Required"] = "Forbidden"


def validate_admission(
    old: _Object | None, new: _Object, user: str, operator_user: str
) -> list[Violation]:
    """Return all violations of a create (`old` is None) or an update by `user`.

    The objects must match the CRD's schema. If `operator_user` is empty, nobody is the operator.
    """
    is_operator = bool(operator_user) and user == operator_user

    violations = list(_check_approval_fields(new["spec"]))
    if old is None:
        if not is_operator:
            violations += _check_create(new, user)
        return violations

    violations += _check_update(old, new, user)
    if not is_operator and get_phase_label(old) != get_phase_label(new):
        violations.append(Violation(_LABEL_FIELD, "only the operator may change this label"))
    return violations


def _check_approval_fields(spec: _Object) -> Iterator[Violation]:
    """Require `approved` and `approvedBy` to be set together."""
    if spec.get("approved") and not spec.get("approvedBy"):
        yield Violation("spec.approvedBy", "set it to your username to approve", "Required")
    if spec.get("approvedBy") and not spec.get("approved"):
        yield Violation("spec.approvedBy", "may only be set when spec.approved is true")


def _check_create(plan: _Object, user: str) -> Iterator[Violation]:
    """Check a plan that someone other than the operator creates."""
    phase = get_phase_label(plan)
    if phase in FINISHED_PHASES:
        return  # `clusterctl move` copies finished plans with their original approver

    allowed_phases = [None, PlanPhase.PENDING]
    if plan["spec"].get("approved"):
        yield from _check_approver(plan["spec"], user)
        allowed_phases.append(PlanPhase.APPROVED)

    if phase not in allowed_phases:
        yield Violation(_LABEL_FIELD, "must be Pending, or Approved on an approved plan")


def _check_update(old: _Object, new: _Object, user: str) -> Iterator[Violation]:
    """Check an update. These rules also apply to the operator."""
    for name in _IMMUTABLE_SPEC_FIELDS:
        if old["spec"].get(name) != new["spec"].get(name):
            yield Violation(f"spec.{name}", "is immutable")

    if old["spec"].get("approved"):
        yield from _check_existing_approval(old, new)
    elif new["spec"].get("approved"):
        phase = get_phase_label(old)
        if phase in FINISHED_PHASES:
            yield Violation("spec.approved", f"the plan is {phase} and can no longer be approved")
        yield from _check_approver(new["spec"], user)


def _check_existing_approval(old: _Object, new: _Object) -> Iterator[Violation]:
    """Require an approved plan to keep its approval and its approver, and to get no new owner."""
    has_same_approver = old["spec"].get("approvedBy") == new["spec"].get("approvedBy")
    if not new["spec"].get("approved") or not has_same_approver:
        yield Violation("spec.approved", "an approval can't be withdrawn or changed")

    # A plan without an owner is never superseded. If someone could remove the owner and add it
    # back later, the operator would act on the old approval. Removing the owner is allowed,
    # because the garbage collector does that for `--cascade=orphan`.
    if _get_controller_uid(new) not in (None, _get_controller_uid(old)):
        yield Violation("metadata.ownerReferences", "an approved plan can't get a new owner")


def _check_approver(spec: _Object, user: str) -> Iterator[Violation]:
    """Reject another user's name. `_check_approval_fields` rejects a missing name."""
    if spec.get("approvedBy") not in (None, "", user):
        yield Violation("spec.approvedBy", f'must be your own username, "{user}"')


def _get_controller_uid(plan: _Object) -> str | None:
    owners = plan["metadata"].get("ownerReferences") or ()
    return next((owner["uid"] for owner in owners if owner.get("controller")), None)
