"""A TerraformPlan: its summary, phase, labels and conditions."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Final, NamedTuple

EMPTY_HASH: Final = "p2:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
"""The hash of a plan that changes nothing."""
PHASE_LABEL: Final = "captf.io/plan-phase"
MAX_RESOURCES: Final = 50
MAX_RESOURCE_BYTES: Final = 600

_COUNTS: Final = ("create", "update", "replace", "delete")
_OPTIONAL_COUNTS: Final = {
    "import": "to import",
    "move": "to move",
    "forget": "to forget",
    "outputChanges": "output(s) to change",
}

Summary = Mapping[str, Any]
"""`spec.summary` of a TerraformPlan. Every key is optional."""


class Phase(StrEnum):
    PENDING = "Pending"
    APPROVED = "Approved"
    APPLIED = "Applied"
    SUPERSEDED = "Superseded"
    FAILED = "Failed"


FINISHED_PHASES: Final = frozenset({Phase.APPLIED, Phase.SUPERSEDED, Phase.FAILED})


class Reason(StrEnum):
    """Why a plan needs an approval."""

    MANUAL = "Manual"
    DESTRUCTIVE = "Destructive"
    EXPORTS_CHANGE = "ExportsChange"


class Condition(NamedTuple):
    """A Kubernetes condition. The status None means Unknown."""

    status: bool | None
    reason: str
    message: str = ""


@dataclass(frozen=True, slots=True)
class Plan:
    """A TerraformPlan. If `reason` is ExportsChange, `inputs_hash` is `Exports.approval_hash`."""

    name: str
    reason: Reason
    plan_hash: str
    inputs_hash: str
    summary: Summary = field(default_factory=dict)
    approved_by: str = ""
    phase_label: str = Phase.PENDING

    @property
    def phase(self) -> Phase:
        """The phase from the label and the spec. `clusterctl move` drops `status.phase`."""
        if self.phase_label in FINISHED_PHASES:
            return Phase(self.phase_label)
        return Phase.APPROVED if self.approved_by else Phase.PENDING

    @property
    def is_finished(self) -> bool:
        return self.phase in FINISHED_PHASES

    @property
    def is_destructive(self) -> bool:
        return bool(self.summary.get("replace") or self.summary.get("delete"))

    @property
    def labels(self) -> dict[str, str]:
        return {
            "captf.io/destructive": str(self.is_destructive).lower(),
            PHASE_LABEL: self.phase,
            "captf.io/plan-reason": self.reason,
        }

    @property
    def conditions(self) -> dict[str, Condition]:
        if not self.approved_by:
            approved = Condition(False, "NotApproved" if self.is_finished else "Pending")
        elif self.phase is Phase.SUPERSEDED:
            message = f"Approved by {self.approved_by}, but superseded before it was applied"
            approved = Condition(False, "ApprovalIgnored", message)
        else:
            approved = Condition(True, "Approved", f"Approved by {self.approved_by}")
        is_ready = self.phase not in (Phase.SUPERSEDED, Phase.FAILED)
        return {"Ready": Condition(is_ready, self.phase), "Approved": approved}


def make_plan_summary(runner_plan: Mapping[str, Any]) -> Summary:
    """Return `spec.summary` for the `plan` of a runner's result, within the limits of the CRD."""
    entries = [entry for entry in runner_plan.get("resources") or () if entry]
    optional_fields = {
        **{name: runner_plan.get(name) for name in _OPTIONAL_COUNTS},
        "resources": [truncate(entry, MAX_RESOURCE_BYTES) for entry in entries[:MAX_RESOURCES]],
        "truncated": runner_plan.get("truncated") or len(entries) > MAX_RESOURCES,
    }
    counts = {name: runner_plan.get(name, 0) for name in _COUNTS}
    return counts | {name: value for name, value in optional_fields.items() if value}


def describe_counts(summary: Summary) -> str:
    """Format the counts as "1 to create, 0 to update, …". Omit `_OPTIONAL_COUNTS` that are 0."""
    parts = [f"{summary.get(name, 0)} to {name}" for name in _COUNTS]
    parts += [
        f"{summary[key]} {text}" for key, text in _OPTIONAL_COUNTS.items() if summary.get(key)
    ]
    return ", ".join(parts)


def format_approve_command(namespace: str, name: str) -> str:
    """Return the shell command that approves a plan as the current user of kubectl."""
    user = "$(kubectl auth whoami -o jsonpath='{.status.userInfo.username}')"
    patch = rf"{{\"spec\":{{\"approved\":true,\"approvedBy\":\"{user}\"}}}}"
    return f'kubectl patch terraformplan {name} -n {namespace} --type merge -p "{patch}"'


def truncate(text: str, max_bytes: int) -> str:
    """Cut text to at most `max_bytes` bytes of UTF-8, without splitting a character."""
    return text.encode(errors="replace")[:max_bytes].decode(errors="ignore")
