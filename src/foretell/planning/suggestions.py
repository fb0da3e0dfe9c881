"""Collect the settings that would resolve a report's warnings, as one block of YAML (ADR 54).

The report offers the block for `foretell.yaml`, for example:

    discovery:
      apps:
        paths:
          charts/web: [staging, prod]

Most settings come from diagnostics. A diagnostic carries the setting that resolves it as JSON. The
other settings confirm discovery's guesses.
"""

import json
from collections.abc import Container, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, cast

from foretell.discovery.proposals import PathProposal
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
from foretell.model.commit import InventorySuggestions
from foretell.model.diagnostic import Diagnostic, is_unknown
from foretell.model.rollup import TargetRollup
from foretell.planning.change import PlannedChange
from foretell.reasons import Reason

_AGENT_KEYS = ("apiVersions", "kubeVersion")
"""Settings of an agent. For discovered targets, they belong under `discovery.overrides`."""
_RESOLVED_BY_ENTRY = (Reason.RENDERED_STANDALONE, Reason.DEFAULT_VALUES)
_RENDER_FAILURES = (Reason.OLD_ERROR, Reason.MISSING_SETTING)
_OTHER_SOURCES = (Reason.ASSUMED_SOURCE, Reason.OWN_ARTIFACT)
_MAX_WIDTH = 96
"""Longer entries are spread over several lines, so that a comment doesn't scroll sideways."""


def collect_suggestions(
    change: PlannedChange, targets: Sequence[TargetRollup], file_suggestions: Sequence[str]
) -> InventorySuggestions | None:
    """Return the block of YAML, or None if no setting helps.

    Args:
        file_suggestions: The settings for the changed files that no target reads, as JSON.
    """
    if not change.is_discovered:
        return None  # an inventory that lists its deployments can't have `discovery`

    for_files = [ambiguity.suggestion for ambiguity in change.ambiguities]
    for_files += (cast(Suggestion, _decode(text)) for text in file_suggestions)
    for_warnings: list[tuple[Diagnostic, Suggestion]] = []
    for rollup in targets:
        for warning in _list_warnings(rollup):
            for_warnings += ((warning, setting) for setting in _list_settings(rollup, warning))
    entries = _propose_entries(change.guesses.proposals, targets, change.listed_apps)

    merged = merge_suggestions([*for_files, *(setting for _, setting in for_warnings)])
    if entries:
        apps = merged.setdefault("apps", {"paths": {}})
        apps["paths"].update(entries)
    if not merged:
        return None

    # The block is optional if it would only remove pre-existing notes.
    resolves_new_warning = any(not warning.is_preexisting for warning, _ in for_warnings)
    resolves_unknown = bool(entries) and any(is_unknown(rollup.diagnostics) for rollup in targets)
    is_needed = any(for_files) or resolves_new_warning or resolves_unknown

    text = "\n  ".join(["discovery:", *format_suggestion(merged, max_width=_MAX_WIDTH)])
    return InventorySuggestions(change.inventory_paths[0], text, is_needed)


def _list_warnings(rollup: TargetRollup) -> list[Diagnostic]:
    """Return the diagnostics that are worth a suggestion, because they affect this result.

    A pre-existing note, such as "rendered with its defaults", doesn't. But if the target is
    Unknown, the note may name the cause.
    """
    # A suggestion never contains a value that isn't in git, so it can't help with one.
    causes = (
        diagnostic
        for diagnostic in rollup.diagnostics
        if diagnostic.reason is not Reason.HIDDEN_VALUE
    )
    has_unknown_result = is_unknown(causes)

    warnings = []
    for diagnostic in rollup.diagnostics:
        may_be_cause = has_unknown_result and diagnostic.is_note
        if diagnostic.is_assumption or may_be_cause or not diagnostic.is_preexisting:
            warnings.append(diagnostic)
    return warnings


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
        is_templated = "{{" in "".join(use.paths)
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
    proposals: Mapping[str, PathProposal],
    targets: Sequence[TargetRollup],
    listed_paths: Container[str],
) -> dict[str, AppEntry]:
    """Return the `discovery.apps` entry of each path that rests on a guess, or fails with it."""
    entries = {}
    paths_with_invalid_default = set()
    for rollup in targets:
        proposal = proposals.get(rollup.target.resource_identifier)
        if proposal is None:
            continue

        path = proposal.path or "."
        warnings = _list_warnings(rollup)
        is_guess = any(warning.reason in _RESOLVED_BY_ENTRY for warning in warnings)
        has_failed = any(map(_is_failure_of_target, warnings))
        if is_guess or (has_failed and path not in listed_paths):
            entries[path] = proposal.entry
        if has_failed and _is_helmfile_default(rollup):
            paths_with_invalid_default.add(path)

    # Don't suggest a failing helmfile `default`: teams break it to enforce `--environment`.
    for path in paths_with_invalid_default:
        environments = entries.get(path)  # a list of names, unless the entry has options
        if isinstance(environments, list) and len(environments) > 1:
            entries[path] = [name for name in environments if name != UNNAMED_ENVIRONMENT]
    return entries


def _is_failure_of_target(diagnostic: Diagnostic) -> bool:
    return diagnostic.reason in _RENDER_FAILURES and diagnostic.is_top_level


def _is_helmfile_default(rollup: TargetRollup) -> bool:
    is_helmfile = rollup.first_agent_name == Tool.HELMFILE
    return is_helmfile and rollup.target.environment_name == UNNAMED_ENVIRONMENT
