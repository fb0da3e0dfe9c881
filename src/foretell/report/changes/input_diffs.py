"""Split a diff of several input files into one change per file.

If a chart or directory can't be rendered, its result has a diff of the changed input files instead
of objects. Splitting it lets a report show a file once, however many clusters read it.
"""

import json
import re
from collections.abc import Iterable, Iterator

from foretell.model.change import Action, Impact, ResourceChange
from foretell.model.result import UNRENDERED, KindChanges
from foretell.text.diff.fields import FieldChange, split_path

_FILE_START = re.compile(r"^(?=--- (.*)\n\+\+\+ \1\n@@ )", re.MULTILINE)
"""Matches the position before a file's `---` and `+++` lines, and captures the file's name."""


def list_input_changes(result: KindChanges) -> Iterator[ResourceChange]:
    """Yield a change for each file in the result's diff, and for any text before the first."""
    preamble, *names_and_diffs = _FILE_START.split(result.diff or "")
    if preamble:
        yield _make_file_change(UNRENDERED, preamble, result.fields)
    for name, diff in zip(names_and_diffs[::2], names_and_diffs[1::2], strict=True):
        yield _make_file_change(name, diff, result.fields)


def _make_file_change(name: str, diff: str, all_fields: Iterable[FieldChange]) -> ResourceChange:
    # A field's path starts with its file, which may be quoted: `["values.yaml"].replicas`.
    file_keys = (name, f"[{json.dumps(name, ensure_ascii=False)}]")
    lines_after_header = diff.split("\n")[2:]
    return ResourceChange(
        kind="",  # not an object: see `ResourceChange.is_object`
        name=name,
        action=Action.MODIFY,
        diff=diff,
        fields=tuple(field for field in all_fields if split_path(field.path)[0] in file_keys),
        additions=sum(line.startswith("+") for line in lines_after_header),
        deletions=sum(line.startswith("-") for line in lines_after_header),
        notes=("changed input",),
        result_kind=UNRENDERED,
        impact=Impact.CONFIGURATION,
    )
