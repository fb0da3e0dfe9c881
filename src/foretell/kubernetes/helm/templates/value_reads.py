"""Find the value paths that a chart's templates read, by searching their text.

    {{ .Values.image.tag }}           names `image` and `image.tag`
    {{ toYaml .Values.podLabels }}    names `podLabels`, and may read any key below it
    {{ if .Values.probes }}           names `probes`, but reads no key below it

`chart_version.py` compares the result with the values that a release sets. Conditions and aliases
follow pkg/chartutil/dependencies.go (Helm 3.19.0).
"""

import posixpath
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from foretell.frozen import Frozen
from foretell.kubernetes.helm.files.metadata import Definitions, find_chart_directory
from foretell.text.nested import find_strings, get_maps

ValuePath = tuple[str, ...]
"""The keys that lead to a value, such as `("image", "tag")`. The empty path is all of `.Values`."""
HELM_KEYS = ("global", "tags", "exports")
"""Helm itself reads these keys, so no template has to."""
VALUES_REFERENCE = re.compile(
    rb"\.Values\b(?:\.AsMap\b)?((?>\.(?!(?:Table|PathValue|YAML)\b)\w++)*+)"
)
"""Captures `.image.tag` in `.Values.image.tag`, but no method of `Values`, such as `AsMap`."""
_REFERENCE = re.compile(VALUES_REFERENCE.pattern + rb'|\.Subcharts\b|"Values"')
"""`.Subcharts` and `index . "Values"` capture no keys, so they count as reading all values."""
_PLAIN_CONDITION = re.compile(rb"if (?> |not |and |or |[$.][.\w]{0,200}+){1,50}+-?\}\}")
"""An `if` that only tests whether values are empty, and so doesn't look into a map."""


class ValueReads(Frozen):
    """The paths that a chart and its dependencies read, as the chart's user writes them.

    Attributes:
        named: The paths in the templates, and their parents.
        open: The paths below which any key may be read: all that occur outside of a plain `if`.
    """

    named: frozenset[ValuePath]
    open: frozenset[ValuePath]


class _Read(NamedTuple):
    path: ValuePath
    is_open: bool


def find_value_reads(files: Iterable[tuple[str, bytes]], definitions: Definitions) -> ValueReads:
    """Search a chart's files. Not only templates count, because `tpl` can render other files."""
    by_directory = defaultdict[str, set[_Read]](set)
    for name, content in files:
        if b"Values" in content and not name.endswith(".md"):
            open_paths = list_value_references(_PLAIN_CONDITION.sub(b"", content))
            paths = list_value_references(content) | open_paths
            by_directory[find_chart_directory(name)].update(
                _Read(path, is_open=path in open_paths) for path in paths
            )

    named: set[ValuePath] = set()
    reads = list(_list_reads(by_directory, definitions, directory=""))
    for read in reads:
        named.update(read.path[:length] for length in range(1, len(read.path) + 1))
    return ValueReads(
        named=frozenset(named), open=frozenset(read.path for read in reads if read.is_open)
    )


def list_value_references(content: bytes) -> set[ValuePath]:
    """Return the paths that follow `.Values` in a text.

    >>> list_value_references(b"image: web:{{ .Values.image.tag }}")
    {('image', 'tag')}
    """
    return {tuple(text.decode().split(".")[1:]) for text in set(_REFERENCE.findall(content))}


def _list_reads(
    by_directory: Mapping[str, set[_Read]], definitions: Definitions, directory: str
) -> Iterator[_Read]:
    """Yield the reads of the chart in `directory` and its dependencies, relative to that chart."""
    yield from by_directory.get(directory, ())

    # Helm itself reads the paths in `condition: redis.enabled,global.redis.enabled`.
    entries = get_maps(definitions[directory], "dependencies")
    for condition in find_strings([entry.get("condition") for entry in entries]):
        for path in condition.split(","):
            yield _Read(tuple(path.strip().split(".")), is_open=False)

    for subchart, definition in definitions.items():
        if posixpath.dirname(subchart.removesuffix("/")) != f"{directory}charts":
            continue
        name = definition.get("name")
        reads = list(_list_reads(by_directory, definitions, subchart))

        # A library's helpers run with the values of the chart that includes them. A chart named
        # `common` counts as a library even if it doesn't declare that type.
        if definition.get("type") == "library" or name == "common":
            yield from reads

        # With `alias: cache`, the subchart's `replicas` is `cache.replicas` here.
        roots = [
            _Read((str(entry.get("alias") or name),), is_open="import-values" in entry)
            for entry in entries
            if entry.get("name") == name
        ]
        if not roots:  # Chart.yaml doesn't list the subchart
            roots = [_Read((str(name),), is_open=False)]
        for root in roots:
            yield root
            yield from (_Read(root.path + read.path, read.is_open) for read in reads)
