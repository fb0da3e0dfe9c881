"""Build the annotations of a GitHub check, which appear next to the lines of a pull request.

There are three sources, each used only if it names a file in the repository:

- Findings: problems that Foretell's built-in checks detect, such as a change to an immutable field.
- Denials of policy rules. A rule can return `file`, `line` and `endLine` next to its `msg`.
- Changed objects, which get a notice on the first line of their file.

One file often feeds many targets, so equal annotations are merged.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from enum import StrEnum
from itertools import chain
from typing import Any

from foretell.frozen import Frozen, replace
from foretell.model.digest import abbreviate_plan_hashes
from foretell.model.finding import Finding, Severity
from foretell.model.results.change import Action
from foretell.model.results.change_summary import PAST_TENSE
from foretell.model.status.changed_file import ChangedFile, find_causes
from foretell.model.status.rollup import TargetRollup, pair_findings_with_files
from foretell.model.status.summary_text import format_target_name
from foretell.report.markdown.escape import replace_invisible
from foretell.report.sections.findings import LABELS
from foretell.text.wording import fit_text, join_names

ANNOTATIONS_LIMIT = 500
"""The maximum number of annotations per check. GitHub accepts 50 per request."""
MESSAGE_LIMIT = 8_000
"""The maximum length of an annotation's message. GitHub accepts 64 KB."""
PATH_LIMIT = 1_000
"""The maximum length of an annotation's path. A file with a longer one gets no annotation."""
_MAX_INT32 = 2**31 - 1


class Level(StrEnum):
    """GitHub's annotation levels, the most severe first."""

    FAILURE = "failure"
    WARNING = "warning"
    NOTICE = "notice"


class Annotation(Frozen):
    """A comment on lines of a file, counted from 1. `title` and `message` are plain text."""

    path: str
    line: int
    end_line: int
    level: Level
    title: str
    message: str


def make_annotations(
    targets: Sequence[TargetRollup], files: Sequence[ChangedFile] = ()
) -> tuple[Annotation, ...]:
    """Return the distinct annotations. Each names its first target, and counts the others.

    Args:
        files: The commit's changed files. Without them, findings are placed on line 1.
    """
    locator = _FindingLocator(files)
    target_names = defaultdict[Annotation, list[str]](list)
    for rollup in targets:
        for annotation in chain(_annotate_findings(rollup, locator), _annotate_denials(rollup)):
            target_names[annotation].append(format_target_name(rollup))
    # Changed objects come last, so that the limit drops them before any target's problems.
    for rollup in targets:
        for annotation in _annotate_changes(rollup):
            target_names[annotation].append(format_target_name(rollup))

    annotations = list(target_names)
    if len(annotations) > ANNOTATIONS_LIMIT:
        annotations.sort(key=lambda annotation: list(Level).index(annotation.level))
        del annotations[ANNOTATIONS_LIMIT:]
    return tuple(
        _prepare_for_display(annotation, target_names[annotation]) for annotation in annotations
    )


class _FindingLocator:
    def __init__(self, files: Sequence[ChangedFile]) -> None:
        self._causes_by_message = find_causes(files)
        self._line_by_field = {
            (file.path, object_title, field): line
            for file in files
            for object_title, field, line in file.finding_lines
        }

    def locate(self, finding: Finding, fallback_file: str | None) -> list[tuple[str, int]]:
        """Return the paths and lines that caused a finding, or else a line of `fallback_file`."""
        causes = self._causes_by_message.get(finding.message, ())
        locations = [(path, line) for path, line in causes if _parse_repository_path(path)]
        if locations:
            return locations

        path = _parse_repository_path(fallback_file)
        if path is None:
            return []
        line = self._line_by_field.get((path, finding.object, finding.field), 1)
        return [(path, line)]


def _annotate_findings(rollup: TargetRollup, locator: _FindingLocator) -> Iterator[Annotation]:
    # A finding is a failure only while it blocks the merge. After an override, it's a warning.
    blocking_checks = {
        verdict.rule for verdict in rollup.verdicts if verdict.is_finding and verdict.blocks
    }
    file_by_finding = dict(pair_findings_with_files(rollup))
    for finding in rollup.findings:
        if finding.severity is Severity.FAILS and finding.check in blocking_checks:
            level = Level.FAILURE
        elif finding.severity is Severity.NOTE:
            level = Level.NOTICE
        else:
            level = Level.WARNING

        title = f"{LABELS[finding.severity]}: {finding.check}"
        for path, line in locator.locate(finding, file_by_finding.get(finding)):
            yield Annotation(
                path, line, end_line=line, level=level, title=title, message=finding.message
            )


def _annotate_denials(rollup: TargetRollup) -> Iterator[Annotation]:
    for verdict in rollup.verdicts:
        for denial in verdict.denials:
            path = _parse_repository_path(denial.details.get("file"))
            if path is None:
                continue
            line = _parse_line_number(denial.details.get("line"), default=1)
            end_line = _parse_line_number(denial.details.get("endLine"), default=line)
            yield Annotation(
                path=path,
                line=line,
                end_line=max(end_line, line),
                level=Level.FAILURE if verdict.blocks else Level.WARNING,
                title=verdict.rule,
                message=denial.message,
            )


def _annotate_changes(rollup: TargetRollup) -> Iterator[Annotation]:
    for change in rollup.resources:
        if change.action is Action.NO_OP:
            continue
        if path := _parse_repository_path(change.file):
            text = f"{change.title} {PAST_TENSE[change.action]}"
            yield Annotation(path, line=1, end_line=1, level=Level.NOTICE, title=text, message=text)


def _prepare_for_display(annotation: Annotation, target_names: Sequence[str]) -> Annotation:
    targets = join_names(target_names, limit=1)
    message = fit_text(replace_invisible(f"{annotation.message}\n{targets}"), MESSAGE_LIMIT)
    title = replace_invisible(annotation.title)
    # Shorten plan hashes, so that nobody copies a forged one to `foretell apply`.
    return replace(
        annotation, title=abbreviate_plan_hashes(title), message=abbreviate_plan_hashes(message)
    )


def _parse_repository_path(value: Any) -> str | None:
    """Return an untrusted value if it's a normalized path inside the repository, or else None."""
    if not isinstance(value, str) or not value.isprintable() or len(value) > PATH_LIMIT:
        return None
    is_relative = "\\" not in value and {"", ".", ".."}.isdisjoint(value.split("/"))
    return value if is_relative else None


def _parse_line_number(value: Any, default: int) -> int:
    is_valid = isinstance(value, int) and not isinstance(value, bool) and 0 < value <= _MAX_INT32
    return value if is_valid else default
