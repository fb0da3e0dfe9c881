"""Compare a comment with the text that `terraform plan -no-color` prints."""

import html
import re
from collections.abc import Iterator

_HEADING = re.compile(r"  # (\S+) (?:\(deposed.*\) )?((?:will|must|has moved|is tainted).*)")
_CHANGED_LINE = re.compile(r" *([-+~]) (.*)")
_DELETED = ("will be destroyed", "will no longer", "will be removed")
_BECOMES_UNKNOWN = re.compile(
    r"(?m)^( +)~ .*\n(?:\1   .*\n)+\1  [\]})]+ -> \(known after apply\).*"
    r"|.* -> \(known after apply\).*"
)
"""The old value of such an attribute says nothing about the new one."""
_VALUE = re.compile(r'"((?:[^"\\]|\\.)+)"|(?<![\w.])(\d+|true|false)(?![\w.])')


def list_printed(text: str) -> Iterator[str]:
    """Yield each address and each changed value. A deleted resource has only its address."""
    actions = _BECOMES_UNKNOWN.sub("", text.partition("perform the following actions:")[2])
    for block in re.split(r"(?m)^(?=  # [\w-]+\.|Changes to Outputs)", actions):
        first_line, *lines = block.splitlines() or [""]
        if heading := _HEADING.fullmatch(first_line):
            yield heading[1]
            yield from re.findall(r"has moved to (\S+)", heading[2])
        if not (heading and heading[2].startswith(_DELETED)):
            yield from _list_changed_values(lines)


def _list_changed_values(lines: list[str]) -> Iterator[str]:
    """Terraform removes and adds a whole element of a set, including its unchanged lines."""
    changed = [match for line in lines if (match := _CHANGED_LINE.fullmatch(line))]
    removed, added = ({x[2] for x in changed if x[1] == sign} for sign in "-+")
    for _, line in (match.groups() for match in changed):
        if line not in removed & added and not line.startswith(("resource ", "data ")):
            yield from (quoted or plain for quoted, plain in _VALUE.findall(line))


def list_missing(text: str, comment: str) -> list[str]:
    """Return the addresses and values of Terraform's text that the comment lacks."""
    printed = list(dict.fromkeys(list_printed(text)))
    assert printed, "the plan has changes"
    shown = html.unescape(comment).replace("\\", "")
    return [item for item in printed if item.replace("\\", "") not in shown]
