"""Collect the settings that would resolve a report's diagnostics, as one block of YAML (ADR 54).

Each diagnostic carries the setting that resolves it. An agent doesn't know where the inventory
keeps the config of a discovered target, so this module puts those keys in their place.
"""

import json
from collections import defaultdict
from collections.abc import Container, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from foretell.discovery.proposals import PathProposal
from foretell.discovery.suggestions import (
    Suggestion,
    declare_path,
    format_suggestion,
    merge_suggestions,
)
from foretell.discovery.target import Tool
from foretell.discovery.terraform.list_writer import format_listed_path
from foretell.discovery.terraform.listed import UNNAMED_ENVIRONMENT
from foretell.model.commit import InventorySuggestions
from foretell.model.diagnostic import INFORMATIONAL, Diagnostic, is_unknown
from foretell.model.rollup import TargetRollup
from foretell.planning.change import PlannedChange
from foretell.reasons import Reason

_CLUSTER_KEYS = ("apiVersions", "kubeVersion")
_ENDED_BY_LINE = (Reason.RENDERED_STANDALONE, Reason.DEFAULT_VALUES)
_MAX_WIDTH = 96
"""Longer entries are spread over several lines, so that a comment doesn't scroll sideways."""


def collect_suggestions(
    change: PlannedChange, targets: Sequence[TargetRollup], for_files: Sequence[str]
) -> InventorySuggestions | None:
    """Return the block, or None if no setting helps. `for_files` are from `make_suggestion`."""
    if not change.is_discovered:
        return None  # the inventory lists its deployments, so it has no `discovery`
    suggestions = [
        *(ambiguity.suggestion for ambiguity in change.ambiguities),
        *map(_decode, for_files),
    ]
    is_needed = any(suggestions)
    for rollup in targets:
        for diagnostic in _list_warnings(rollup):
            settings = list(filter(None, _list_settings(rollup, diagnostic)))
            is_needed |= bool(settings) and not diagnostic.is_preexisting
            suggestions += settings

    merged = merge_suggestions(suggestions)
    declared = change.listed_apps
    if lines := _propose_lines(change.proposals, targets, declared):
        merged.setdefault("apps", {"paths": {}})["paths"].update(lines)
        is_needed |= any(is_unknown(rollup.diagnostics) for rollup in targets)
    if not merged:
        return None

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
        may_be_cause = has_unknown_result and diagnostic.reason in INFORMATIONAL
        if diagnostic.is_assumption or may_be_cause or not diagnostic.is_preexisting:
            warnings.append(diagnostic)
    return warnings


def _decode(suggestion: str) -> dict[str, Any]:
    with suppress(ValueError):  # there is none, or a mask has broken it
        return dict(json.loads(suggestion))
    return {}


def _list_settings(rollup: TargetRollup, diagnostic: Diagnostic) -> Iterator[Suggestion]:
    settings = _decode(diagnostic.suggestion)
    if config := {key: settings.pop(key) for key in _CLUSTER_KEYS if key in settings}:
        agent = rollup.agents[0].invocation.agent.name
        yield {"overrides": {f"agent:{agent}": {"jobAgentConfig": config}}}
    yield settings
    if (
        diagnostic.reason in (Reason.ASSUMED_SOURCE, Reason.OWN_ARTIFACT)
        and not diagnostic.suggestion
    ):
        yield from _declare_owned_paths(rollup)


def _declare_owned_paths(rollup: TargetRollup) -> Iterator[Suggestion]:
    """No setting makes a deployer follow this revision, but its path can be planned without it."""
    destination = rollup.names.destination if rollup.names else ""
    for use in rollup.uses:
        if not use.is_replaced_by_listing:
            continue
        if use.deployer and use.files and use.paths and "{{" not in "".join(use.paths):
            path, *others = use.paths
            line: dict[str, Any] = {"environments": [destination or UNNAMED_ENVIRONMENT]}
            if use.namespace:
                line["namespace"] = use.namespace
            if files := [name for name in others if name.endswith((".yaml", ".yml"))]:
                line["valuesFiles"] = [format_listed_path(path, name) for name in files]
            yield declare_path(path, line)


def _propose_lines(
    proposals: Mapping[str, PathProposal],
    targets: Sequence[TargetRollup],
    declared: Container[str],
) -> dict[str, Any]:
    """Return the lines of the discovered targets that were planned on a guess, or fail with it."""
    lines = {}
    failing = defaultdict(list)
    for rollup in targets:
        if rollup.target.resource_identifier not in proposals:
            continue
        proposal = proposals[rollup.target.resource_identifier]
        path, line = proposal.path, proposal.entry
        for diagnostic in _list_warnings(rollup):
            has_failed = (
                diagnostic.reason in (Reason.OLD_ERROR, Reason.MISSING_SETTING)
                and not diagnostic.subject
            )
            is_guess = (path or ".") not in declared
            if (has_failed and is_guess) or diagnostic.reason in _ENDED_BY_LINE:
                lines[path or "."] = line
            if has_failed and rollup.agents[0].invocation.agent.name == Tool.HELMFILE:
                failing[path or "."].append(rollup.target.environment_name)
    for path, line in lines.items():
        # Teams make helmfile's `default` invalid, so that nobody forgets `--environment`.
        if UNNAMED_ENVIRONMENT in failing[path] and isinstance(line, list) and line[1:]:
            lines[path] = [name for name in line if name != UNNAMED_ENVIRONMENT]
    return lines
