"""Collect the settings that would resolve a report's warnings, as one block of YAML (ADR 54).

The report offers the block for `foretell.yaml`, for example:

    discovery:
      apps:
        paths:
          charts/web: [staging, prod]

Most settings come from diagnostics. A diagnostic carries the setting that resolves it as JSON. The
other settings confirm discovery's guesses.

A report shows only the settings that resolve a warning about this change. If there are none, the
block has those for pre-existing assumptions instead, and appears only in a CI job's log.
"""

import json
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Any, cast

from foretell.discovery.suggestions import (
    AppEntry,
    EntryWithOptions,
    Suggestion,
    declare_path,
    format_suggestion,
    merge_suggestions,
)
from foretell.discovery.target import Tool
from foretell.discovery.terraform.list_writer import format_listed_path
from foretell.discovery.terraform.listed import UNNAMED_ENVIRONMENT
from foretell.model.commit import CommitReport, InventorySuggestions
from foretell.model.diagnostic import Diagnostic
from foretell.model.rollup import TargetRollup
from foretell.planning.change import PlannedChange
from foretell.reasons import Reason

_AGENT_KEYS = ("apiVersions", "kubeVersion")
"""Settings of an agent. For discovered targets, they belong under `discovery.overrides`."""
_RESOLVED_BY_ENTRY = (Reason.RENDERED_STANDALONE, Reason.DEFAULT_VALUES)
_RENDER_FAILURES = (Reason.OLD_ERROR, Reason.MISSING_SETTING)
_EFFECTS_OF_WRONG_VALUES = (*_RENDER_FAILURES, Reason.UNSEEN_CHANGE)
_OTHER_SOURCES = (Reason.ASSUMED_SOURCE, Reason.OWN_ARTIFACT)
_MAX_WIDTH = 96
"""Longer entries are spread over several lines, so that a comment doesn't scroll sideways."""

_SelectDiagnostics = Callable[[TargetRollup], list[Diagnostic]]


def collect_suggestions(
    change: PlannedChange, report: CommitReport, file_suggestions: Sequence[str]
) -> InventorySuggestions | None:
    """Return the block of YAML, or None if no setting helps.

    Args:
        file_suggestions: The settings for the changed files that no target reads, as JSON.
    """
    if not change.is_discovered:
        return None  # an inventory that lists its deployments can't have `discovery`

    for_files = [
        ambiguity.suggestion
        for ambiguity in change.ambiguities
        if ambiguity.text in report.ambiguities
    ]
    for_files += (cast(Suggestion, _decode(text)) for text in file_suggestions)
    needed = _merge_settings(change, report.targets, _list_warnings, for_files)

    guesses = [ambiguity.suggestion for ambiguity in change.ambiguities]
    settings = needed or _merge_settings(change, report.targets, _list_assumptions, guesses)
    if not settings:
        return None

    text = "\n  ".join(["discovery:", *format_suggestion(settings, max_width=_MAX_WIDTH)])
    return InventorySuggestions(change.inventory_paths[0], text, is_needed=bool(needed))


def _merge_settings(
    change: PlannedChange,
    targets: Sequence[TargetRollup],
    select: _SelectDiagnostics,
    others: Sequence[Suggestion],
) -> Suggestion:
    """Return `others`, together with the settings that resolve the selected diagnostics."""
    settings = list(others)
    for rollup in targets:
        for diagnostic in select(rollup):
            settings += _list_settings(rollup, diagnostic)

    merged = merge_suggestions(settings)
    entries = merged.get("apps", {"paths": {}})["paths"] | _propose_entries(change, targets, select)
    entries = {path: entry for path, entry in entries.items() if not _is_deleted(change, path)}
    if entries:
        merged["apps"] = {"paths": entries}
    else:
        merged.pop("apps", None)
    return merged


def _is_deleted(change: PlannedChange, path: str) -> bool:
    changes = change.changes
    return os.path.lexists(changes.base / path) and not os.path.lexists(changes.head / path)


def _list_warnings(rollup: TargetRollup) -> list[Diagnostic]:
    """Return the diagnostics that this change causes, and the guesses that may be behind them.

    For example, "rendered with its defaults" may explain a render error, but no failed download.
    """
    warnings = [diagnostic for diagnostic in rollup.diagnostics if not diagnostic.is_preexisting]
    if any(warning.reason in _EFFECTS_OF_WRONG_VALUES for warning in warnings):
        warnings += (guess for guess in rollup.diagnostics if guess.reason in _RESOLVED_BY_ENTRY)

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

    # If a Flux or Argo CD object tracks a tag or an artifact, no setting makes it read this
    # revision. So suggest listing its path, which Foretell then renders directly.
    if diagnostic.reason in _OTHER_SOURCES and not diagnostic.suggestion:
        yield from _declare_deployed_paths(rollup)


def _declare_deployed_paths(rollup: TargetRollup) -> Iterator[Suggestion]:
    """Yield a `discovery.apps` entry for each Flux or Argo CD object that reads a changed file."""
    destination = rollup.names.destination if rollup.names else ""
    for use in rollup.uses:
        values = " ".join([*use.paths, use.namespace])
        is_templated = "{{" in values or "${" in values
        if is_templated or not use.can_plan_as_listed_app:
            continue
        if not (use.deployer and use.files and use.paths):
            continue

        path, *other_paths = use.paths
        values_files = [name for name in other_paths if name.endswith((".yaml", ".yml"))]
        entry: EntryWithOptions = {"environments": [destination or UNNAMED_ENVIRONMENT]}
        if use.namespace:
            entry["namespace"] = use.namespace
        if values_files:
            entry["valuesFiles"] = [format_listed_path(path, name) for name in values_files]
        yield declare_path(path, entry)


def _propose_entries(
    change: PlannedChange, targets: Sequence[TargetRollup], select: _SelectDiagnostics
) -> dict[str, AppEntry]:
    """Return the `discovery.apps` entry of each path whose diagnostics come from a guess."""
    entries: dict[str, AppEntry] = {}
    for rollup in targets:
        proposal = change.guesses.proposals.get(rollup.target.resource_identifier)
        if proposal is None:
            continue

        path = proposal.path or "."
        diagnostics = select(rollup)
        if any(diagnostic.reason in _RESOLVED_BY_ENTRY for diagnostic in diagnostics):
            entries.setdefault(path, proposal.entry)

        # Teams break a helmfile's `default` to enforce `--environment`, so suggest the others.
        has_failed = any(map(_is_failure_of_target, diagnostics))
        if has_failed and _is_helmfile_default(rollup) and path not in change.listed_apps:
            environments = proposal.entry  # a list of names, unless the entry has options
            if isinstance(environments, list) and len(environments) > 1:
                entries[path] = [name for name in environments if name != UNNAMED_ENVIRONMENT]
    return entries


def _is_failure_of_target(diagnostic: Diagnostic) -> bool:
    return diagnostic.reason in _RENDER_FAILURES and diagnostic.is_top_level


def _is_helmfile_default(rollup: TargetRollup) -> bool:
    is_helmfile = rollup.first_agent_name == Tool.HELMFILE
    return is_helmfile and rollup.target.environment_name == UNNAMED_ENVIRONMENT
