"""Decide for each changed file whether the plan covers it, warns about it, or blocks on it.

`engine/coverage/` finds the targets that read each file. This module applies the policies to the
*unread* files, which no target reads, and exempts those that deploy nothing.
"""

import os
import posixpath
import re
from collections.abc import Iterable, Mapping, Sequence
from functools import cache

from foretell.discovery.guess.environments import build_graph
from foretell.discovery.guess.values_files import read_chart_keys, resembles_values
from foretell.discovery.scan.graph import SourceGraph
from foretell.discovery.terraform.prepared_sources import PREPARED_KEY
from foretell.engine.coverage.calculator import CoverageCalculator
from foretell.engine.coverage.checkouts import ComparedCheckouts
from foretell.engine.coverage.file_types import InputType, classify_file, may_set_variable
from foretell.engine.coverage.lines import locate_findings
from foretell.engine.coverage.readers import FindReach, ReaderIndex
from foretell.engine.coverage.unread import (
    UNLIKELY_INPUTS,
    exempt_if_undeployed,
    mark_blocking_files,
    read_top_level_keys,
)
from foretell.frozen import replace
from foretell.kubernetes.ci_scripts.ci_commands import find_passed_files, is_ci_file
from foretell.kubernetes.ci_scripts.ci_edits import (
    list_named_files,
    runs_deploying_command,
    select_edited_pipelines,
)
from foretell.kubernetes.ci_scripts.passed_data import select_passed_data
from foretell.kubernetes.sources.files.both_revisions import is_within, open_checkouts
from foretell.model.results.round_facts import SourceUse
from foretell.model.status.changed_file import ChangedFile, Coverage
from foretell.model.status.commit_report import EntryProblem
from foretell.model.status.plan_report import PlanReport
from foretell.planning.change import PlannedChange
from foretell.planning.reports import list_targets, list_uses, remove_targets
from foretell.text.globs import matches_any
from foretell.text.paths import is_yaml_name, join
from foretell.text.wording import join_names

_FILE_FROM_VARIABLE = re.compile(r'[eE]nv "[^\n]{0,80}?\.ya?ml')
"""Matches a helmfile's `{{ env "VALUES" | default "dev.yaml" }}`, which can select any file."""
_PASSED_NOTE = "your CI may pass it to helm, but no plan has that release"
_NEWLY_LISTED_NOTE = "only this pull request's inventory plans it: merge that change first"


def compute_coverage(
    change: PlannedChange, reports: Sequence[PlanReport]
) -> tuple[ChangedFile, ...]:
    """Return an entry for each changed file. Run this in the sandbox: it parses the files."""
    files = _classify_files(change, reports)
    if not change.list_review.is_edited:
        return files

    # The author chooses a new entry's environment, and so its policies. Listing `k8s/prod` as `dev`
    # must not lift the block from an edit of that directory.
    without_edit = _classify_files(change, omit_edited_targets(change, reports))
    target_branch = (change.whole or change).changes.base
    marked = []
    for file, original in zip(files, without_edit, strict=True):
        is_uncovered = original.coverage is Coverage.NOT_COVERED
        if is_uncovered and os.path.lexists(target_branch / file.path):
            file = replace(file, is_newly_listed=file.coverage is Coverage.PLANNED)
            if original.blocks and not file.blocks:
                file = replace(original, is_unread=False, note=_NEWLY_LISTED_NOTE)
        marked.append(file)
    return tuple(marked)


def omit_edited_targets(change: PlannedChange, reports: Sequence[PlanReport]) -> list[PlanReport]:
    """Return the reports with only the targets of the target branch's list."""
    targets = [rollup.target for rollup in list_targets(reports)]
    replanned = {target.resource_identifier for target in targets if target.is_base_config}
    edited = replanned | change.list_review.new_targets
    # An application has the identifier of the target that plans it in `cluster`.
    ids = {
        target.id
        for target in targets
        if not target.is_base_config and (target.cluster or target.resource_identifier) in edited
    }
    return remove_targets(reports, ids)


def _classify_files(
    change: PlannedChange, reports: Sequence[PlanReport]
) -> tuple[ChangedFile, ...]:
    changes = change.changes
    checkouts = ComparedCheckouts(changes.base, changes.head)
    calculator = CoverageCalculator(
        reports,
        change.all_inputs,
        checkouts,
        [change.inventory_path, *sorted(change.discovery.export_paths)],
        find_reach=_make_reach_finder(change),
    )
    files = calculator.compute(changes.files)
    files = locate_findings(files, list_targets(reports), changes.base, changes.head)
    files = _mark_files_of_helm_commands(files, change)

    # Blocking comes first, because a file that blocks is never exempt.
    files = mark_blocking_files(files, changes.head, change.policies, change.discovery.exclude)
    excluded_by = _find_excluded_files(list_uses(reports), is_discovered=change.is_discovered)
    likely_inputs = _find_likely_inputs(files, change, checkouts)
    return tuple(exempt_if_undeployed(file, excluded_by, likely_inputs) for file in files)


def _make_reach_finder(change: PlannedChange) -> FindReach:
    """Return a search of the references between files. Most plans never call it."""

    @cache
    def read_graph() -> SourceGraph:
        files = open_checkouts(change.changes.base, change.changes.head)
        return build_graph(files, change.origin.url, change.discovery)[0]

    return cache(lambda path: read_graph().find_reach(path).paths)


def _mark_files_of_helm_commands(
    files: Sequence[ChangedFile], change: PlannedChange
) -> tuple[ChangedFile, ...]:
    """Count an unread file as input if it gives values to a helm command in CI."""
    dismissed = {
        file.path
        for file in files
        if file.coverage is Coverage.NO_INPUT or file.input_type in UNLIKELY_INPUTS
    }
    if not dismissed or not change.is_discovered:
        return tuple(files)

    repository = open_checkouts(change.changes.base, change.changes.head)
    passed = find_passed_files(repository).intersection(dismissed)

    marked = []
    for file in files:
        if file.path in passed:
            file = ChangedFile(
                file.path,
                Coverage.NOT_COVERED,
                note=_PASSED_NOTE,
                is_unread=True,
                input_type=str(InputType.HELM),
                may_have_objects=True,
            )
        marked.append(file)
    return tuple(marked)


def flag_edited_pipelines(
    change: PlannedChange, files: Sequence[ChangedFile], reports: Sequence[PlanReport]
) -> tuple[ChangedFile, ...]:
    """Report the edited CI files and scripts that deploy, or that name a target's input.

    They block nothing: no target could cover them. Run this in the sandbox.
    """
    repository = open_checkouts(change.changes.base, change.changes.head)
    candidates = []
    for file in files:
        is_ignored_by_chart = file.coverage is Coverage.PLANNED and _is_ignored(file, reports)
        is_script = (file.is_unread or is_ignored_by_chart) and is_ci_file(repository, file.path)
        # A `#!` in the first line of a manifest must not lift its block.
        is_manifest = file.may_have_objects and file.path.endswith((".yaml", ".yml", ".json"))
        is_candidate = (is_script and not is_manifest) or file.coverage is Coverage.NO_INPUT
        if is_candidate and not matches_any(file.path, change.discovery.exclude):
            candidates.append(file.path)

    notes = {}
    for path in select_edited_pipelines(repository, candidates) if candidates else ():
        if runs_deploying_command(repository, path):
            notes[path] = "a plan doesn't run it"
        elif named := _select_target_inputs(change, reports, list_named_files(repository, path)):
            notes[path] = f"it names `{min(named)}`, and a plan doesn't run it"

    return tuple(
        ChangedFile(file.path, Coverage.NOT_COVERED, note=notes[file.path])
        if file.path in notes
        else file
        for file in files
    )


def flag_passed_data(
    change: PlannedChange, files: Sequence[ChangedFile], reports: Sequence[PlanReport]
) -> tuple[ChangedFile, ...]:
    """Count the files that only a deploying command reads as data. Run this in the sandbox."""
    candidates = []
    for file in files:
        is_ignored_by_chart = file.coverage is Coverage.PLANNED and _is_ignored(file, reports)
        is_dismissed = file.coverage in (Coverage.NO_INPUT, Coverage.CONFIGURATION)
        if (is_dismissed or is_ignored_by_chart) and not file.is_unread:
            candidates.append(file.path)

    included = [path for path in candidates if not matches_any(path, change.discovery.exclude)]
    passed = select_passed_data(change.changes.base, change.changes.head, included)
    return tuple(
        ChangedFile(file.path, Coverage.NO_INPUT, is_unread=True) if file.path in passed else file
        for file in files
    )


def _is_ignored(file: ChangedFile, reports: Sequence[PlanReport]) -> bool:
    """Return whether a file is only in the directory of charts that don't use it."""
    readers = [rollup for rollup in list_targets(reports) if rollup.target.id in file.targets]
    return all(
        rollup.uses
        and rollup.has_changes is not None
        and file.path not in rollup.shown_files | rollup.unseen_files
        for rollup in readers
    )


def _select_target_inputs(
    change: PlannedChange, reports: Sequence[PlanReport], paths: Iterable[str]
) -> list[str]:
    """Return those of the files that a target reads, judging by its config and their references."""
    checkouts = ComparedCheckouts(change.changes.base, change.changes.head)
    inputs = [path for path in paths if classify_file(path, checkouts)]
    if not inputs:
        return []

    repository = open_checkouts(change.changes.base, change.changes.head)
    graph, _ = build_graph(repository, change.origin.url, change.discovery)
    roots = _list_target_paths(change)
    reached = {path for root in roots for path in graph.find_reach(join(root)).paths}
    readers = ReaderIndex(reports, change.all_inputs, checkouts)
    return [path for path in inputs if is_within(path, reached) or readers.may_be_configured(path)]


def _list_target_paths(change: PlannedChange) -> set[str]:
    resources = (resource for one in change.all_inputs for resource in one.inventory.resources)
    return {str(resource.config["path"]) for resource in resources if "path" in resource.config}


def find_unplanned_readers(reports: Sequence[PlanReport]) -> dict[str, set[str]]:
    """Map each of the job's variables to the deployments whose unaffected stacks read it."""
    readers: dict[str, set[str]] = {}
    for report in reports:
        invocations = (state for rollup in report.targets for state in rollup.target.invocations)
        for invocation in invocations:
            if not invocation.evidence.is_affected:
                for name in invocation.facts.job_variables:
                    readers.setdefault(name, set()).add(report.deployment_name)
    return readers


def flag_variable_files(
    change: PlannedChange, files: Sequence[ChangedFile], readers: Mapping[str, set[str]]
) -> tuple[ChangedFile, ...]:
    """Warn about each file from which the job may set one of the variables in `readers`."""
    checkouts = ComparedCheckouts(change.changes.base, change.changes.head)
    # A `# reads` comment in one stack must not silence the warning for the others.
    has_planned_files = any(file.coverage is Coverage.PLANNED for file in files)
    declared_names = _list_declared_names(change) if has_planned_files else set()

    def flag(file: ChangedFile) -> ChangedFile:
        is_unread = file.coverage is Coverage.NO_INPUT or file.is_unread
        if not (is_unread or posixpath.basename(file.path) in declared_names):
            return file
        if file.may_have_objects or matches_any(file.path, change.discovery.exclude):
            return file

        names = [name for name in sorted(readers) if may_set_variable(file.path, name, checkouts)]
        if not names:
            return file

        stacks = sorted({stack for name in names for stack in readers[name]})
        note = (
            f"Foretell can't tell where your job gets {join_names(names)}. If it's from this file, "
            f"add a `# reads PATH` comment to every stack that uses it: {join_names(stacks)}"
        )
        if is_unread:
            return ChangedFile(file.path, Coverage.NOT_COVERED, note=note)
        return replace(file, note=file.note or note)  # each stack may have a file of its own

    return tuple(map(flag, files))


def _list_declared_names(change: PlannedChange) -> set[str]:
    """Return the file names in the repository's `# reads PATH` comments."""
    from foretell.terraform.graph.paths import DECLARED_PATH  # slow to import

    repository = open_checkouts(change.changes.base, change.changes.head)
    code = (path for path in repository.files if path.endswith((".tf", ".tofu", ".hcl")))
    texts = map(repository.read, code)
    return {posixpath.basename(path) for text in texts for path in DECLARED_PATH.findall(text)}


def list_entry_problems(
    change: PlannedChange, files: Sequence[ChangedFile]
) -> tuple[EntryProblem, ...]:
    """Return the mistakes in the inventory's lists, given the result of `compute_coverage`.

    A mistyped entry of `discovery.apps` may stand for any path. So it also fails a change that
    didn't cause it, if that changes deployment input which the target branch's list doesn't cover.
    """
    problems = change.list_review.problems
    sources = problems.sources
    may_hide_change = any(
        file.coverage is Coverage.NOT_COVERED or file.is_newly_listed for file in files
    )
    old_messages = problems.preexisting
    if may_hide_change:
        old_messages += problems.repaired
    return (
        *(EntryProblem(message, fails=True) for message in problems.new),
        *(EntryProblem(message, fails=may_hide_change) for message in old_messages),
        *(
            EntryProblem(missing.describe(), fails=missing in sources.new, key=PREPARED_KEY)
            for missing in (*sources.new, *sources.preexisting)
        ),
    )


def _find_excluded_files(uses: Sequence[SourceUse], *, is_discovered: bool) -> dict[str, str]:
    """Map each file that is left out on purpose to the object or target that excludes it."""
    excluded_by: dict[str, str] = {}
    for use in uses:
        if use.deployer:
            excluded_by |= dict.fromkeys(use.excluded_files, use.deployer)
        elif not is_discovered:  # the exclusions of a discovered target are only a guess
            excluded_by |= dict.fromkeys(use.excluded_files, "its target")
    return excluded_by


def _find_likely_inputs(
    files: Sequence[ChangedFile], change: PlannedChange, checkouts: ComparedCheckouts
) -> set[str]:
    """Return the unread YAML files that deploy code names, or that resemble a chart's values.

    Discovery finds values files by their paths, so it misses one such as `deploy/green.yaml`,
    which a pipeline in another repository passes to helm.
    """
    candidates = [file.path for file in files if file.is_unread and _is_plain_yaml(file)]
    if not candidates or not change.is_discovered:
        return set()

    # The files beside any other helmfile already count as input.
    helmfiles = (name for name in checkouts.list_names("") if name.startswith("helmfile"))
    if any(checkouts.contains(name, _FILE_FROM_VARIABLE) for name in helmfiles):
        return set(candidates)

    repository = open_checkouts(change.changes.base, change.changes.head)
    keys_per_target = [read_chart_keys(repository, path) for path in _list_target_paths(change)]

    likely_inputs = checkouts.select_named_by_deploy_code(candidates)
    for path in candidates:
        keys = read_top_level_keys(path, checkouts)
        if any(resembles_values(keys, chart_keys) for chart_keys in keys_per_target):
            likely_inputs.add(path)
    return likely_inputs


def _is_plain_yaml(file: ChangedFile) -> bool:
    if file.input_type != InputType.COMPOSE:
        return file.input_type == InputType.YAML
    # Everything below a Compose file gets its type, although that may only be for local use.
    name = posixpath.basename(file.path)
    return is_yaml_name(name) and "compose" not in name
