"""Split the diff of the inputs of a source that can't be rendered into one change per file."""

import json
import re
from collections.abc import Iterator

from foretell.model.result import UNRENDERED, Action, Impact, KindChanges, ResourceChange
from foretell.text.diff.fields import split_path

_FILE_START = re.compile(r"^(?=--- (.*)\n\+\+\+ \1\n@@ )", re.MULTILINE)


def list_input_changes(result: KindChanges) -> Iterator[ResourceChange]:
    """Yield a change for each file, so that targets share the diff of a file that they all read."""
    start, *pieces = _FILE_START.split(result.diff or "")
    diffs = [(UNRENDERED, start), *zip(pieces[::2], pieces[1::2], strict=True)]
    for name, diff in diffs if start else diffs[1:]:
        keys = (name, f"[{json.dumps(name, ensure_ascii=False)}]")
        lines = diff.split("\n")[2:]
        yield ResourceChange(
            kind="",
            name=name,
            action=Action.MODIFY,
            diff=diff,
            fields=tuple(field for field in result.fields if split_path(field.path)[0] in keys),
            additions=sum(line.startswith("+") for line in lines),
            deletions=sum(line.startswith("-") for line in lines),
            notes=("changed input",),
            result_kind=UNRENDERED,
            impact=Impact.CONFIGURATION,
        )
