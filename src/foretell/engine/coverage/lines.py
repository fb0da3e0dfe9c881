"""Find the lines of the changed files that findings are about, and those that caused them."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import zip_longest
from pathlib import Path

from foretell.errors import AgentRejected
from foretell.model.commit import ChangedFile
from foretell.model.finding import Finding, Severity
from foretell.model.rollup import TargetRollup, pair_findings_with_files
from foretell.system.tree import safe_join
from foretell.text.diff.fields import FieldChange, split_path
from foretell.text.yaml.lines import ManifestLines

_MAX_FILE_BYTES = 1024 * 1024
_MAX_SEARCHES = 2000
"""How many findings get a cause. Each target of a finding counts."""
_MAX_FIELDS = 20
_MIN_SIGNIFICANT_LENGTH = 3
"""A shorter value, such as `1`, points to a line only together with its key."""
_WORD = re.compile(r"[\w.-]+")


class _Edit:
    """A changed file. It's read when it's first needed."""

    def __init__(self, path: str, base: Path, head: Path) -> None:
        self.path, self._roots = path, (base, head)

    @cached_property
    def texts(self) -> tuple[str, ...]:
        return tuple(_read(root, self.path) for root in self._roots)

    @cached_property
    def new_lines(self) -> dict[int, set[str]]:
        """The words of each line that may be new, by its number."""
        old, new = (text.split("\n") for text in self.texts)
        added = Counter(new) - Counter(old)
        return {n: set(_WORD.findall(line)) for n, line in enumerate(new, 1) if line in added}

    @cached_property
    def _lines_by_word(self) -> dict[str, set[int]]:
        lines = defaultdict[str, set[int]](set)
        for number, words in self.new_lines.items():
            for word in words:
                lines[word].add(number)
        return lines

    @cached_property
    def _objects(self) -> ManifestLines:
        return ManifestLines(self.texts[1])

    @cached_property
    def first_changed_line(self) -> int:
        """A line that exists in the new text, even if only the end is deleted."""
        old, new = self.texts
        lines = new.removesuffix("\n").split("\n")
        pairs = enumerate(zip_longest(old.split("\n"), lines), start=1)
        return min(next((number for number, (a, b) in pairs if a != b), 1), len(lines))

    def find_words(self, words: Sequence[str]) -> set[int]:
        """Return the new lines that have all of the words."""
        found = [self._lines_by_word.get(word, set()) for word in words]
        return set.intersection(*found) if found else set()

    def find_field(self, title: str, field: str) -> int | None:
        """Return the line of an object's field, if the file defines the object."""
        kind, name = title.partition("/")[0], title.rpartition("/")[2]
        return self._objects.find(kind, name, _list_steps(field))


def locate_findings(
    files: Sequence[ChangedFile], targets: Iterable[TargetRollup], base: Path, head: Path
) -> tuple[ChangedFile, ...]:
    """Add the line that caused each failure or breakage, where that is clear.

    Also add the line of each finding's field. Without one, use the file's first changed line.
    """
    edits = {file.path: _Edit(file.path, base, head) for file in files}
    inputs = defaultdict[str, list[_Edit]](list)
    for file in files:
        for target_id in file.targets:
            inputs[target_id].append(edits[file.path])
    fields = defaultdict[str, dict[tuple[str, str], int]](dict)
    urgent: list[tuple[Finding, TargetRollup]] = []
    for rollup in targets:
        urgent += ((x, rollup) for x in rollup.findings if x.severity is not Severity.NOTE)
        for finding, path in pair_findings_with_files(rollup):
            key = finding.object, finding.field
            if (edit := edits.get(path)) and key not in fields[path]:
                fields[path][key] = edit.find_field(*key) or edit.first_changed_line
    causes = defaultdict[str, dict[tuple[str, int], None]](dict)
    for finding, rollup in urgent[:_MAX_SEARCHES]:
        if cause := _find_cause(finding, rollup, inputs[rollup.target.id]):
            causes[cause[0]][finding.message, cause[1]] = None
    return tuple(
        replace(
            file,
            finding_lines=tuple((*key, line) for key, line in fields[file.path].items()),
            causes=tuple(causes[file.path]),
        )
        for file in files
    )


def _find_cause(
    finding: Finding, rollup: TargetRollup, edits: Sequence[_Edit]
) -> tuple[str, int] | None:
    """Return the only new line of the target's inputs that has a value that the finding is about.

    A line that also has the value's key is preferred. For a new object, it's the field's line.
    """
    with_key, without_key = set[tuple[str, int]](), set[tuple[str, int]]()
    for field in list(_list_related_fields(finding, rollup))[:_MAX_FIELDS]:
        value = str(field.new).lower() if isinstance(field.new, bool) else str(field.new)
        words, key = _WORD.findall(value), _WORD.findall(" ".join(_list_steps(field.path)[-1:]))
        is_significant = isinstance(field.new, str | int) and not isinstance(field.new, bool)
        for edit in edits if words and field.new is not None else ():
            with_key |= {(edit.path, line) for line in edit.find_words(words + key)}
            if is_significant and len(value) >= _MIN_SIGNIFICANT_LENGTH:
                without_key |= {(edit.path, line) for line in edit.find_words(words)}
    lines = with_key or without_key or set(_find_new_field(finding, rollup, edits))
    return lines.pop() if len(lines) == 1 else None


def _list_related_fields(finding: Finding, rollup: TargetRollup) -> Iterator[FieldChange]:
    """Yield the changes in the finding's field, and those of the values that its message quotes."""
    quoted, steps = set(finding.message.split("`")[1::2]), _list_steps(finding.field)
    for change in rollup.resources:
        is_own = change.title == finding.object and bool(steps)
        for field in change.fields:
            is_quoted = any(isinstance(x, str) and x in quoted for x in (field.old, field.new))
            if is_quoted or (is_own and _list_steps(field.path)[: len(steps)] == steps):
                yield field


def _find_new_field(
    finding: Finding, rollup: TargetRollup, edits: Sequence[_Edit]
) -> Iterator[tuple[str, int]]:
    paths = {x.file for x in rollup.resources if x.title == finding.object and not x.fields}
    for edit in (edit for edit in edits if edit.path in paths):
        if (line := edit.find_field(finding.object, finding.field)) and line in edit.new_lines:
            yield edit.path, line


def _list_steps(field: str) -> list[str]:
    return [step.removeprefix(".").strip('["]') for step in split_path(field)]


def _read(root: Path, path: str) -> str:
    try:
        file = safe_join(root, path)
        is_readable = file.is_file() and file.stat().st_size <= _MAX_FILE_BYTES
        return file.read_text("utf-8", "replace") if is_readable else ""
    except (AgentRejected, OSError):
        return ""
