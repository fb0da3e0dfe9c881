"""Build the input of policy rules."""

from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass
from typing import Any

from foretell.model.context import DispatchContext
from foretell.model.finding import Finding
from foretell.model.plan import JsonObject

RESERVED_INPUT_KEYS = frozenset(
    {
        "agent_type",
        "deployment",
        "environment",
        "resource",
        "proposed_version",
        "current_version",
        "findings",
    }
)
"""Top-level keys of the policy document that can't be names of kinds."""


@dataclass(frozen=True, slots=True)
class KindDocument:
    """One result, such as the manifests, with `current` and `proposed` parsed for policy rules."""

    current: Any
    proposed: Any
    has_changes: bool | None
    changes: tuple[JsonObject, ...] = ()


def build_rule_input(
    context: DispatchContext, kinds: Mapping[str, KindDocument], findings: Iterable[Finding] = ()
) -> dict[str, Any]:
    """Return the input of policy rules. Each kind of result, such as `manifest`, is a key."""
    side = context.side
    return {
        **{kind: _document_to_dict(document) for kind, document in kinds.items()},
        "findings": [_finding_to_dict(finding) for finding in findings],
        "agent_type": context.agent.type,
        "deployment": dict(side.deployment),
        "environment": dict(side.environment),
        "resource": dict(side.resource),
        "proposed_version": context.proposed.version.to_dict() if context.proposed else None,
        "current_version": context.current_version.to_dict() if context.current_version else None,
    }


def _finding_to_dict(finding: Finding) -> dict[str, Any]:
    # Without the former key of `validator`, a rule that reads it would silently stop denying.
    return asdict(finding) | {"severity": finding.severity.value, "judge": finding.validator}


def _document_to_dict(document: KindDocument) -> dict[str, Any]:
    """Return one kind of result, such as the manifests, as policy rules receive it."""
    return {
        "current": document.current,
        "proposed": document.proposed,
        "has_changes": document.has_changes,
        "changes": [dict(change) for change in document.changes],
    }
