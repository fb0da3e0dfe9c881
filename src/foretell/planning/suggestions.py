"""Collect the settings that would resolve a report's warnings, as one block of YAML (ADR 70).

The report offers the block for `foretell.yaml`, for example:

    discovery:
      allowedSources: [https://charts.example.com]

Most settings come from diagnostics. A diagnostic carries the setting that resolves it as JSON. The
other settings confirm discovery's guesses about Terraform. No entry of `discovery.apps` is
suggested, because a list with only that entry would turn off the detection of all other paths.

A report shows only the settings that resolve a warning about this change. If there are none, the
block has those for pre-existing assumptions instead, and appears only in a CI job's log.
"""

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Any, cast

from foretell.discovery.suggestions import (
    Suggestion,
    format_suggestion,
    merge_suggestions,
)
from foretell.model.commit import CommitReport, InventorySuggestions
from foretell.model.diagnostic import Diagnostic
from foretell.model.rollup import TargetRollup
from foretell.planning.change import PlannedChange

_AGENT_KEYS = ("apiVersions", "kubeVersion")
"""Settings of an agent. For discovered targets, they belong under `discovery.overrides`."""
_MAX_WIDTH = 96
"""Longer entries are spread over several lines, so that a comment doesn't scroll sideways."""

_SelectDiagnostics = Callable[[TargetRollup], list[Diagnostic]]


def collect_suggestions(change: PlannedChange, report: CommitReport) -> InventorySuggestions | None:
    """Return the block of YAML, or None if no setting helps."""
    if not change.is_discovered:
        return None  # an inventory that lists its deployments can't have `discovery`

    for_files = [
        ambiguity.suggestion
        for ambiguity in change.ambiguities
        if ambiguity.text in report.ambiguities
    ]
    needed = _merge_settings(report.targets, _list_warnings, for_files)

    guesses = [ambiguity.suggestion for ambiguity in change.ambiguities]
    settings = needed or _merge_settings(report.targets, _list_assumptions, guesses)
    if not settings:
        return None

    text = "\n  ".join(["discovery:", *format_suggestion(settings, max_width=_MAX_WIDTH)])
    return InventorySuggestions(change.inventory_paths[0], text, is_needed=bool(needed))


def _merge_settings(
    targets: Sequence[TargetRollup],
    select: _SelectDiagnostics,
    others: Sequence[Suggestion],
) -> Suggestion:
    """Return `others`, together with the settings that resolve the selected diagnostics."""
    settings = list(others)
    for rollup in targets:
        for diagnostic in select(rollup):
            settings += _list_settings(rollup, diagnostic)
    return merge_suggestions(settings)


def _list_warnings(rollup: TargetRollup) -> list[Diagnostic]:
    """Return the diagnostics that this change causes, or that block it."""
    warnings = [diagnostic for diagnostic in rollup.diagnostics if not diagnostic.is_preexisting]

    # A mandatory rule doesn't pass on a guess, even on a pre-existing one.
    if any(verdict.only_lacks_input for verdict in rollup.verdicts):
        warnings += _list_assumptions(rollup)
    return warnings


def _list_assumptions(rollup: TargetRollup) -> list[Diagnostic]:
    return [diagnostic for diagnostic in rollup.diagnostics if diagnostic.is_assumption]


def _decode(suggestion: str) -> dict[str, Any]:
    with suppress(ValueError):  # it's empty, or masking a secret has broken the JSON
        return dict(json.loads(suggestion))
    return {}


def _list_settings(rollup: TargetRollup, diagnostic: Diagnostic) -> Iterator[Suggestion]:
    """Yield the non-empty `discovery` settings that would resolve a diagnostic."""
    settings = _decode(diagnostic.suggestion)
    agent_config = {key: settings.pop(key) for key in _AGENT_KEYS if key in settings}
    if agent_config:
        yield {"overrides": {f"agent:{rollup.first_agent_name}": {"jobAgentConfig": agent_config}}}
    if settings:
        yield cast(Suggestion, settings)
