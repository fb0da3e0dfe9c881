"""Read the index of a chart repository. Source: Helm's docs, "The Chart Repository Guide"."""

import json
import re
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from foretell.errors import AgentRejected, InvalidRequest
from foretell.text.nested import find_strings, get_map, get_maps
from foretell.text.yaml import load_documents


@dataclass(frozen=True, slots=True)
class IndexEntry:
    """One version of a chart. `url` may be relative to the repository, and `sha256` may be ""."""

    url: str
    sha256: str


def read_versions(index: bytes, chart: str) -> dict[str, IndexEntry]:
    """Return a chart's entries by version. Raises AgentRejected if the text isn't an index."""
    entries = _read_section(index, chart) or get_maps(_read_all_charts(index), chart)
    return {
        str(entry.get("version")): IndexEntry(
            next(find_strings(entry.get("urls")), ""),
            str(entry.get("digest") or "").removeprefix("sha256:"),
        )
        for entry in reversed(entries)
    }


def _read_section(index: bytes, chart: str) -> list[dict[str, Any]]:
    """Parse only the chart's own lines, if they can be told apart. An index can have 30 MB."""
    if start := re.search(rb"(?m)^entries:\n( +)", index):
        indent, name = start[1], re.escape(chart.encode())
        pattern = re.compile(rb"\n%b%b:\n(?>%b[ -].*+\n?|\n)*+" % (indent, name, indent))
        if section := pattern.search(index, start.start()):
            with suppress(InvalidRequest):  # it may use an anchor of another chart
                return get_maps(load_documents(section[0], source="")[0].value, chart)
    return []


def _read_all_charts(index: bytes) -> dict[str, Any]:
    with suppress(InvalidRequest, ValueError, IndexError, RecursionError):
        is_json = index.startswith(b'{"')
        content = json.loads(index) if is_json else load_documents(index, source="")[0].value
        if "entries" in get_map(content):
            return get_map(content, "entries")
    raise AgentRejected("its index.yaml isn't the index of a chart repository: check the URL")
