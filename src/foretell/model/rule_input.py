"""Build the `input` document of Rego policy rules (see docs/reference/policy-input.md).

Users' rules depend on these keys. In Rego, a missing key is undefined and not an error, so renaming
one makes those rules silently stop denying.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from foretell.model.finding import Finding
from foretell.model.inputs.dispatch import DispatchContext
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
"""The fixed top-level keys. Each kind of result is a key too, so it can't have these names."""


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
    names = "severity", "check", "object", "field", "message", "reason", "validator", "snippet"
    fields = {name: getattr(finding, name) for name in names}
    return fields | {"severity": finding.severity.value}


def _document_to_dict(document: KindDocument) -> dict[str, Any]:
    return {
        "current": document.current,
        "proposed": document.proposed,
        "has_changes": document.has_changes,
        "changes": [dict(change) for change in document.changes],
    }
