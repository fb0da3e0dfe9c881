"""Read two sets of manifest files, compare their objects, and check the changes."""

import asyncio
import os
from contextlib import aclosing, nullcontext
from dataclasses import dataclass
from pathlib import Path

from foretell.errors import InvalidRequest, NotFound
from foretell.frozen import Frozen, replace
from foretell.kubernetes.diff import CompareOptions, Comparison, compare
from foretell.kubernetes.diff.report import make_target_report
from foretell.kubernetes.file_diff.sides import STDIN, DiffSide, read_revision, read_side
from foretell.kubernetes.findings.cluster import ClusterInput, ComparedApplication
from foretell.kubernetes.findings.collect import Review, collect_findings
from foretell.kubernetes.ignore_rules import IgnoreRules
from foretell.model.diagnostic import Diagnostic
from foretell.model.inputs.inventory import CompareSettings
from foretell.report.comparison import TargetReport
from foretell.system.api_server import ApiServers
from foretell.system.git import Checkouts
from foretell.system.git.changes import get_outdated_branch_warning
from foretell.system.isolation.sandbox import ThreadIsolation
from foretell.system.toolchain import Toolchain
from foretell.system.tree import find_work_tree
from foretell.text.decoding import decode_file


class TwoPaths(Frozen):
    """Two files or directories. One of them can be `STDIN`."""

    before: str
    after: str


class TwoRevisions(Frozen):
    """One file or directory at two git revisions."""

    path: str
    base: str
    head: str


@dataclass(frozen=True, slots=True, kw_only=True)
class DiffRequest:
    """What to compare, and how.

    Attributes:
        before_rerender, after_rerender: The path of a second render of that side, or "". A value
            that differs between two renders of the same side is random.
        ignore_file: The path of a file with ignore rules, or "".
        validates: Whether a private Kubernetes API server validates the changed objects.
    """

    sides: TwoPaths | TwoRevisions
    options: CompareOptions
    before_rerender: str
    after_rerender: str
    ignore_file: str
    validates: bool


class FileDiff(Frozen):
    """The result of a comparison, with display names for its sides."""

    report: TargetReport
    before_name: str
    after_name: str


async def diff_files(request: DiffRequest) -> FileDiff:
    """Compare the two sides. Raises ForetellError if a file or a revision can't be read."""
    if isinstance(request.sides, TwoPaths):
        before = read_side(request.sides.before)
        after = read_side(request.sides.after)
    else:
        before, after = await _read_revisions(request.sides)

    comparison = await _compare_sides(before, after, request)
    review = await _check_changes(comparison, request)

    comparison = replace(comparison, changes=review.correct(comparison.changes))
    findings = review.findings.get("", ())  # the only application has no name
    return FileDiff(make_target_report(comparison, findings), before.name, after.name)


async def _read_revisions(sides: TwoRevisions) -> tuple[DiffSide, DiffSide]:
    from foretell.system.settings import read_settings  # slow to import, and rarely needed

    # Resolve symlinks in the parent directories only: the path itself may be a committed symlink.
    absolute = Path(os.path.abspath(sides.path))
    path = absolute.parent.resolve() / absolute.name

    checkouts = Checkouts.unrestricted(read_settings().cache_dir)
    before = await read_revision(checkouts, path, sides.base)
    after = await read_revision(checkouts, path, sides.head)
    if not before.files and not after.files:
        raise NotFound(f"{sides.path} exists in neither revision")

    warning = await get_outdated_branch_warning(find_work_tree(path), sides.base, sides.head)
    if warning:
        before = replace(before, warnings=(*before.warnings, warning))
    return before, after


async def _compare_sides(before: DiffSide, after: DiffSide, request: DiffRequest) -> Comparison:
    options = request.options
    async with IgnoreRules() as rules:
        if request.ignore_file:
            ignore = await rules.read(request.ignore_file, _read_ignore_file(request.ignore_file))
            options = replace(options, ignore=ignore)
        if request.before_rerender:
            files = read_side(request.before_rerender).files
            options = replace(options, base_second_render=files)
        if request.after_rerender:
            files = read_side(request.after_rerender).files
            options = replace(options, head_second_render=files)

        # Compare in a thread to keep this event loop free: it runs the ignore rules' jq filters.
        comparison = await asyncio.to_thread(compare, before.files, after.files, options)
        of_files = map(Diagnostic.note, (*before.warnings, *after.warnings))
    notes = (*of_files, *comparison.notes, *map(Diagnostic.note, rules.warnings))
    return replace(comparison, notes=notes)


def _read_ignore_file(path: str) -> str:
    if path != STDIN and Path(path).is_dir():
        raise InvalidRequest(f"{path} is a directory. --ignore needs a file")

    content, _name = read_side(path).files[0]
    return decode_file(content, path)


async def _check_changes(comparison: Comparison, request: DiffRequest) -> Review:
    assert comparison.unmasked, "a comparison has real values"
    names = request.options.names
    settings = CompareSettings(mask_names=names.mask, show_names=names.show)
    cluster = ClusterInput([ComparedApplication(comparison.changes, comparison.unmasked)], settings)

    servers = _make_api_servers() if request.validates and comparison.changes else None
    async with aclosing(servers) if servers else nullcontext():
        return await collect_findings(cluster, ThreadIsolation(), servers)


def _make_api_servers() -> ApiServers | None:
    from foretell.system.settings import read_settings  # slow to import

    settings = read_settings()
    if not settings.validate_objects:
        return None
    return ApiServers(Toolchain(settings), settings.crd_schemas)
