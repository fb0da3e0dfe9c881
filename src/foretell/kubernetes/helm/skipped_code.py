"""Find the lines of a chart's own templates that a render skipped.

Helm doesn't report which branches ran. A branch counts as skipped if its condition is a single
value that rules it out, or if the output lacks a word of its literal text.
"""

import re
from base64 import b64decode
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from foretell.kubernetes.diff.chart_versions import TemplateLines
from foretell.kubernetes.helm.actions import ACTION, remove_comments
from foretell.kubernetes.helm.archives import read_loaded_files
from foretell.kubernetes.helm.chart import Chart
from foretell.text.nested import get_field

_SOURCE = re.compile(rb"(?m)^# Source: [^/\n]++/(.++)")
_CONTROL = re.compile(rb"\{\{-?\s*+(if|with|range|define|block|else|end)\b")
_SINGLE_VALUE = re.compile(rb"\{\{-?\s*+(?:else )?\w++ (not )?\$?\.Values\.([\w.]++)\s*+-?")
_BASE64 = re.compile(rb"[A-Za-z0-9+/=]{8,}+")
_WORD = re.compile(rb"\w[\w./-]*+")


def find_skipped_code(
    chart: Chart, values: Mapping[str, Any], output: str
) -> dict[str, TemplateLines]:
    """Return the lines of each template, by its path in the chart. `output` is from helm."""
    whole_output = output.encode(errors="replace")
    documents = defaultdict[str, list[bytes]](list)
    _, *parts = _SOURCE.split(whole_output)  # paths and documents alternate
    for path, document in zip(parts[::2], parts[1::2], strict=True):
        documents[path.decode()].append(document)

    # The output of a helper may pass through `b64enc`.
    helper_output = b"\n".join([whole_output, *_decode_base64(whole_output)])
    templates = {}
    for name, text in read_loaded_files(chart.path).items():
        if name.startswith("templates/") and name != "templates/NOTES.txt":
            code = remove_comments(text)
            has_helpers = "/_" in name or b"define" in _CONTROL.findall(code)
            printed = helper_output if has_helpers else b"".join(documents[name])
            templates[name] = _classify_lines(code, values, printed)
    return templates


def _decode_base64(output: bytes) -> Iterator[bytes]:
    """Yield the text of each word that is valid base64 of UTF-8."""
    for word in set(_BASE64.findall(output)):
        with suppress(ValueError):
            yield b64decode(word, validate=True).decode().encode()


def _classify_lines(code: bytes, values: Mapping[str, Any], output: bytes) -> TemplateLines:
    lines: list[bytes] = []
    skipped: list[bytes] = []
    is_off = [not output]  # for the template, and each open block
    is_else_off = [False]
    for keyword, action, body in _split_at_controls(code):
        is_ruled_out = keyword == b"else" and is_else_off[-1]
        if keyword in (b"else", b"end") and len(is_off) > 1:
            del is_off[-1], is_else_off[-1]

        section = [line for line in body.splitlines() if line.strip()]
        if keyword not in (b"", b"end"):
            condition = _evaluate(action, values)
            words = set(_WORD.findall(ACTION.sub(b" ", body)))
            lacks_text = any(word not in output for word in words)
            is_off.append(is_off[-1] or is_ruled_out or condition is False or lacks_text)
            is_else_off.append(is_ruled_out or condition is True)
            section.insert(0, action)

        lines += section
        if is_off[-1]:
            skipped += section
    return TemplateLines(tuple(lines), tuple(skipped))


def _split_at_controls(code: bytes) -> Iterator[tuple[bytes, bytes, bytes]]:
    """Yield each keyword such as `if`, its action, and the code up to the next such action."""
    keyword = action = b""
    start = 0
    for match in ACTION.finditer(code):
        if control := _CONTROL.match(match[0]):
            yield keyword, action, code[start : match.start()]
            keyword = control[1]
            action = match[0]
            start = match.end() + len("}}")
    yield keyword, action, code[start:]


def _evaluate(action: bytes, values: Mapping[str, Any]) -> bool | None:
    """Return the result of a condition such as `if not .Values.on`, or None for any other."""
    match = _SINGLE_VALUE.fullmatch(action)
    if match is None:
        return None
    return bool(get_field(values, *match[2].decode().split("."))) != bool(match[1])
