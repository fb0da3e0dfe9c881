"""Tell from the text of a chart's templates which values they read.

A template *names* a path such as `.Values.image.tag`, and so each path above it. If it passes a map
on, for example to `toYaml` or `with`, it may read anything below that *open* path.
"""

import posixpath
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from rapidfuzz.distance import OSA

from foretell.kubernetes.diff.releases import UnreadValue
from foretell.text.nested import find_strings, format_path, get_maps

ValuePath = tuple[str, ...]
_REFERENCE = re.compile(rb'\.Values\b((?>\.\w++)*+)|\.Subcharts\b|"Values"')
_CONDITION = re.compile(rb"if [$.\w ]{1,200}+-?\}\}")
"""A condition without a function that could look into a map."""
_CHART_DIRECTORY = re.compile(r"(?>charts/[^/]++/)*+")
_MIN_TYPO_LENGTH = 5


@dataclass(frozen=True, slots=True)
class ValueReads:
    """The paths that a chart and its dependencies read, as the chart's user writes them."""

    named: frozenset[ValuePath] = frozenset()
    open: frozenset[ValuePath] = frozenset({()})


class ReadsCollector:
    """Collects the references in a chart's files, by the directory of their chart or dependency."""

    def __init__(self) -> None:
        self._paths = defaultdict[str, dict[ValuePath, bool]](dict)

    def add(self, name: str, content: bytes) -> None:
        """Search a file. Any file counts, because `tpl` also renders values and other files."""
        if b"Values" in content and not name.endswith(".md"):
            paths = self._paths[_CHART_DIRECTORY.findall(name)[0]]
            paths |= {path: paths.get(path, False) for path in _list_references(content)}
            paths |= dict.fromkeys(_list_references(_CONDITION.sub(b"", content)), True)

    def finish(self, definitions: Mapping[str, Mapping[str, Any]]) -> ValueReads:
        """Return the reads. `definitions` has the content of each Chart.yaml by its directory."""
        reads = list(self._list_reads(definitions, ""))
        named = (path[:length] for path, _ in reads for length in range(1, len(path) + 1))
        return ValueReads(frozenset(named), frozenset(path for path, is_open in reads if is_open))

    def _list_reads(
        self, definitions: Mapping[str, Mapping[str, Any]], directory: str
    ) -> Iterator[tuple[ValuePath, bool]]:
        yield from self._paths[directory].items()
        entries = get_maps(definitions[directory], "dependencies")
        for condition in find_strings([entry.get("condition") for entry in entries]):
            yield from ((tuple(path.strip().split(".")), False) for path in condition.split(","))
        for child, definition in definitions.items():
            if not child or posixpath.join(directory, "charts") != posixpath.dirname(child[:-1]):
                continue
            reads, name = list(self._list_reads(definitions, child)), definition.get("name")
            if definition.get("type") == "library" or name == "common":  # it gets its user's values
                yield from reads
            for entry in [entry for entry in entries if entry.get("name") == name] or [{}]:
                key = str(entry.get("alias") or name)
                yield (key,), "import-values" in entry
                yield from (((key, *path), is_open) for path, is_open in reads)


def _list_references(content: bytes) -> set[ValuePath]:
    return {tuple(text.decode().split(".")[1:]) for text in set(_REFERENCE.findall(content))}


class ValueMatcher:
    """Compares a release's values with what its chart reads.

    `paths` are the values that it has looked at, and `unread` those that no template names.
    """

    def __init__(self, values: Mapping[str, Any], reads: ValueReads) -> None:
        self.paths: list[str] = []
        self.unread: list[UnreadValue] = []
        self._reads, self._texts = reads, Counter(find_strings(values))
        templates = "\n".join(text for text in self._texts if "Values" in text)
        self._in_values = set[str]().union(*_list_references(templates.encode(errors="replace")))
        self._by_end, self._by_parent = (defaultdict[Any, list[ValuePath]](list) for _ in range(2))
        for path in sorted(reads.named):
            self._by_end[path[-1]].append(path)
            self._by_parent[path[:-1]].append(path)
        self._visit(values, (), is_open=() in reads.open)

    def _visit(self, values: Mapping[str, Any], parent: ValuePath, *, is_open: bool) -> None:
        for key, value in values.items():
            path = (*parent, str(key))
            is_special = key in ("global", "tags", "exports") or path == ("enabled",)
            if is_special or value in (None, "", {}, []):  # Helm or a parent chart reads those
                continue
            self.paths.append(format_path(path))
            if path in self._reads.named:
                if isinstance(value, dict):
                    self._visit(value, path, is_open=is_open or path in self._reads.open)
            elif key not in self._in_values and not self._may_be_anchor(value):
                meant = self._find_meant(path)
                self.unread.append(UnreadValue(format_path(path), format_path(meant), is_open))

    def _may_be_anchor(self, value: Any) -> bool:
        """Return whether other values repeat all of its texts, as YAML's aliases do."""
        own = Counter(find_strings(value))
        return bool(own) and all(self._texts[text] > count for text, count in own.items())

    def _find_meant(self, path: ValuePath) -> ValuePath:
        """Return the named path that has a level more or less, or is spelled almost the same."""
        for other in self._by_parent[path[:-1]]:
            distance = OSA.distance(other[-1].lower(), path[-1].lower())
            if distance <= (len(path[-1]) >= _MIN_TYPO_LENGTH):
                return other
        for other in self._by_end[path[-1]]:
            short, long = sorted((path, other), key=len)
            if any(long[:index] + long[index + 1 :] == short for index in range(len(long))):
                return other
        return ()
