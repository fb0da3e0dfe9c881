"""Warn about changed files that seem to belong to a deployment, but that no target reads.

Without the warning, a values file or an overlay that the inventory lacks plans as "No changes".
"""

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase
from pathlib import Path

from foretell.cli.layout import Layout, Target
from foretell.domain.context import merge_config
from foretell.domain.inventory import Deployment, Inventory
from foretell.domain.summary import PlanReport

_EXPRESSION = re.compile(r"\{\{([^{}]*)\}\}")
_MAX_LISTED_PATHS = 5


def warn_about_unplanned_files(
    reports: Sequence[PlanReport], inventory: Inventory, base: Path, head: Path
) -> list[PlanReport]:
    """Return the reports with a warning as their `message`. `base` and `head` are checkouts."""
    texts = {
        deployment.slug: set(map(os.path.normpath, list_config_strings(inventory, deployment)))
        for deployment in inventory.deployments
    }
    by_slug = {report.deployment_slug: report for report in reports}
    patterns = {
        pattern
        for slug in texts
        for text in texts[slug]
        for pattern in _make_patterns(text, by_slug.get(slug))
    }
    layout = Layout(head)
    unplanned = [
        (target, path)
        for target in layout.list_targets()
        for path in _list_unplanned(target, patterns)
    ]
    if not unplanned:
        return list(reports)
    changed = {
        path
        for file, _ in Layout(base).texts.items() ^ layout.texts.items()
        for path in (file, *file.parents)
    }

    def add_warning(report: PlanReport) -> PlanReport:
        own_texts = texts.get(report.deployment_slug, set())
        paths = {
            str(path)
            for target, path in unplanned
            if path in changed and _get_path_template(target) in own_texts
        }
        return replace(report, message=report.message or _write_warning(sorted(paths)))

    return list(map(add_warning, reports))


def list_config_strings(inventory: Inventory, deployment: Deployment) -> list[str]:
    """Return all strings in the deployment's config, merged with that of each job agent."""
    configs = [
        merge_config(agent.config, deployment.job_agent_config) for agent in inventory.agents
    ]
    return list(_find_strings(configs))


def _find_strings(value: object) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, Mapping):
        yield from _find_strings(tuple(value.values()))
    elif isinstance(value, Sequence):
        for item in value:
            yield from _find_strings(item)


def _make_patterns(text: str, report: PlanReport | None) -> set[str]:
    """Return the paths that a template can stand for. `*` replaces unknown values."""

    def fill(environment: str) -> str:
        return _EXPRESSION.sub(
            lambda match: environment if match[1].strip() == "environment.name" else "*", text
        )

    environments = {row.target.environment_name for row in report.targets} if report else {"*"}
    # A value such as "{{ version.tag }}" would match every file.
    return {
        pattern for pattern in map(fill, environments) if pattern.strip("*/-_.:") or pattern == "."
    }


def _list_unplanned(target: Target, patterns: Collection[str]) -> Iterator[Path]:
    """Yield the target's folder, values files and variable files if no pattern matches them."""
    names = {target.path: target.path}
    for file in () if target.agent == "manifests" else (*target.files, *target.unused):
        names[file] = file.relative_to(target.path) if target.agent == "terraform" else file
    for path, name in names.items():
        if not any(_matches(name, pattern) for pattern in patterns):
            yield path


def _matches(path: Path, pattern: str) -> bool:
    return str(path).count("/") == pattern.count("/") and fnmatchcase(str(path), pattern)


def _get_path_template(target: Target) -> str:
    config = target.config.get("repository", target.config)
    return str(config.get("chart") or config["path"])


def _write_warning(paths: Sequence[str]) -> str:
    if not paths:
        return ""
    omitted = len(paths) - _MAX_LISTED_PATHS
    names = ", ".join(paths[:_MAX_LISTED_PATHS]) + (f" and {omitted} more" if omitted > 0 else "")
    return f"changed, but not in the inventory: {names}. Add what you deploy, or the plan misses it"
