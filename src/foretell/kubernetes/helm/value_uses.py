"""Find out which of some given values decide what else a chart renders.

A plan lacks the values that CI passes with `--set`. That is harmless where a template only
prints such a value, but not where the value decides what else is rendered:

    image: web:{{ .Values.image.tag }}        prints it: an edit elsewhere shows in the diff
    {{ if eq .Values.stage "prod" }}          passes it on: an edit below may not show

A value is *passed on* if it reaches a condition, a variable, a helper or a function that builds
YAML. It is a *switch* if it may also select other lines, which a function such as `toYaml` never
does.

The analysis searches the text of each template and of the helpers that it includes.
Throughout, `paths` are the values to look for, and `name` is a template's path in the chart.
"""

import re
from collections.abc import Mapping, Sequence
from itertools import product
from typing import Any

from foretell.frozen import Frozen
from foretell.kubernetes.helm.chart_info import ChartFiles
from foretell.kubernetes.helm.files.archives import read_loaded_files
from foretell.kubernetes.helm.files.metadata import read_definitions
from foretell.kubernetes.helm.templates.actions import ACTION, remove_comments
from foretell.kubernetes.helm.templates.value_reads import VALUES_REFERENCE, ValuePath
from foretell.text.go_template import find_actions
from foretell.text.nested import get_field, get_maps

_WORD_START = rb"(?<![.$\w])"  # `range`, but not `.Values.range` or `$range`
_BRANCHES = rb"if|with|range|ternary"
_FUNCTIONS = rb"include|template|tpl|toYaml|n?indent|index|get|dig"
_ASSIGNMENT = rb"\$\w++ *+:?="  # `$tag :=`
_CONTROLS = re.compile(rb"%b(?:%b)\b|%b" % (_WORD_START, _BRANCHES, _ASSIGNMENT))
_PASSES_ON = re.compile(
    rb"%b(?:%b|%b)\b|\.Files\b|%b" % (_WORD_START, _BRANCHES, _FUNCTIONS, _ASSIGNMENT)
)
_CHOOSES = re.compile(rb"%b(?:include|template|tpl|index|get|dig)\b|\.Files\b" % _WORD_START)
_DECLARATION = re.compile(rb"\{\{-?\s*+(\$\w++) *+:=")
_TESTS_PRESENCE = re.compile(rb"\{\{-?\s*+if (?:not |empty )?[$.\w]++\s*+-?")
_DEPENDENCY_CONDITION = re.compile(rb"""\bcondition: *+["']?([\w.,-]++)""")
"""Captures `db.on,global.db` in `condition: db.on,global.db`."""
HELPER_START = re.compile(rb'\{\{-?\s*+define\s++"([^"\n]{1,200}+)"')
"""Captures the helper's name in `{{ define "web.labels" }}`."""
_STRING = re.compile(rb'"([^"\n]{0,200}+)"')
_SUBCHART = re.compile(r"(?:^|/)charts/([^/]{1,100})(?=/)")
MANIFEST_TEMPLATE = re.compile(r"(?:^|/)templates/(?:.*/)?(?!_|NOTES\.txt\Z)[^/]++\Z")
"""Matches `templates/a.yaml`, but not `templates/_helpers.tpl`, which renders no objects."""


class _Use(Frozen):
    """One `{{ … }}` action that reads some of the values."""

    action: bytes
    paths: frozenset[ValuePath]
    passes_on: bool


def read_switches(chart: ChartFiles, paths: Sequence[ValuePath]) -> set[ValuePath]:
    """Read a chart's files, and return the switches among the values."""
    return ChartTemplates(read_loaded_files(chart.path)).find_switches(paths, chart.info.values)


class ChartTemplates:
    """The templates of a chart. `files` has the chart's files by their path in it."""

    def __init__(self, files: Mapping[str, bytes]) -> None:
        self._files = files
        self._chart_yamls = read_definitions(files)
        # A string in a template can name a file for `tpl`, or a helper for `include`.
        # If several files define the same helper, the last one in `files` is kept.
        self._includable = {name: text for name, text in files.items() if b"{{" in text}
        for text in files.values():
            _, *parts = HELPER_START.split(text)  # names and bodies alternate
            for helper, body in zip(parts[::2], parts[1::2], strict=True):
                self._includable[helper.decode(errors="replace")] = _cut_at_end(body)

    def find_switches(
        self, paths: Sequence[ValuePath], defaults: Mapping[str, Any]
    ) -> set[ValuePath]:
        """Return the values for which a placeholder may render other lines than the real value."""
        printed = set[ValuePath]()
        selections = []
        for name in filter(MANIFEST_TEMPLATE.search, self._files):
            code = self._read_with_includes(name)
            for use in self._find_all_uses(code, name, paths):
                if _may_select(use.action, code):
                    selections.append(use)
                else:
                    printed |= use.paths

        # A `condition` in Chart.yaml acts like an `if` around each template of a subchart.
        keys = set(self._find_subchart_switches(paths))

        # `if .Values.password` is as true for a placeholder as for any other text.
        texts = {path for path in printed if isinstance(get_field(defaults, *path), str | None)}
        for use in selections:
            keys |= use.paths - texts if _TESTS_PRESENCE.fullmatch(use.action) else use.paths
        return keys

    def find_read_in_line(self, name: str, line: int, paths: Sequence[ValuePath]) -> set[ValuePath]:
        """Return the values that one line of a template reads, also through a helper."""
        text = b"".join(self._files.get(name, b"").split(b"\n")[line - 1 : line])
        uses = self._find_direct_uses(self._append_includes(text), name, paths)
        return {path for use in uses for path in use.paths}

    def find_passed_on(self, name: str, paths: Sequence[ValuePath]) -> set[ValuePath]:
        """Return the values that can affect other lines of a template than those that read them."""
        code = self._read_with_includes(name)
        # A line that is only `{{ .Values.extra }}` prints a part of the YAML's structure.
        # `use.action` has no closing braces, so remove them from the lines too.
        lines = {line.strip().removesuffix(b"}}") for line in code.splitlines()}

        uses = self._find_all_uses(code, name, paths)
        return {path for use in uses if use.passes_on or use.action in lines for path in use.paths}

    def _list_references(self, code: bytes, name: str) -> set[ValuePath]:
        """Return the values that code reads through `.Values`, as paths in the outermost chart."""
        paths = set[ValuePath]()
        for reference in set(VALUES_REFERENCE.findall(code)):
            keys = tuple(reference.decode().split(".")[1:])
            # In the subchart `db`, `.Values.port` is the user's `db.port`. `global` is shared.
            subcharts = [] if keys[:1] == ("global",) else self._list_subchart_keys(name)
            paths.update((*prefix, *keys) for prefix in product(*subcharts))
        return paths

    def _find_subchart_switches(self, paths: Sequence[ValuePath]) -> frozenset[ValuePath]:
        """Return those of the values that are the `condition` of a dependency."""
        definition = self._files.get("Chart.yaml", b"") + self._files.get("requirements.yaml", b"")
        conditions = b",".join(_DEPENDENCY_CONDITION.findall(definition)).decode().split(",")
        return frozenset(path for path in paths if ".".join(path) in conditions)

    def _find_all_uses(self, code: bytes, name: str, paths: Sequence[ValuePath]) -> list[_Use]:
        """Return the direct uses, and the conditions that get a value as a helper's output."""
        uses = self._find_direct_uses(code, name, paths)
        if not uses:
            return []

        # In `{{ if include "web.stage" . }}`, the value that the helper prints is a condition.
        for action in set(ACTION.findall(code)):
            if not (b"include" in action and _CONTROLS.search(action)):
                continue
            indirect = self._find_direct_uses(self._append_includes(action), name, paths)
            if indirect:
                read = frozenset(path for use in indirect for path in use.paths)
                uses.append(_Use(action, read, passes_on=True))
        return uses

    def _read_with_includes(self, name: str) -> bytes:
        """Return a template without its comments, followed by all that it includes."""
        return remove_comments(self._append_includes(self._files.get(name, b"")))

    def _append_includes(self, text: bytes) -> bytes:
        return b"\n".join([text, *self._list_includes(text)])

    def _list_includes(self, text: bytes) -> list[bytes]:
        """Return each helper and file whose name is a string in `text`, recursively."""
        included: set[str] = set()
        pending = [text]
        while pending:
            for string in _STRING.findall(pending.pop()):
                name = string.decode(errors="replace")
                if name in self._includable and name not in included:
                    included.add(name)
                    pending.append(self._includable[name])
        return [self._includable[name] for name in sorted(included)]

    def _find_direct_uses(self, code: bytes, name: str, paths: Sequence[ValuePath]) -> list[_Use]:
        """Return the actions in `code` that refer to one of the values through `.Values`."""
        uses = []
        for action in ACTION.findall(code):
            # Either may be longer: reading a map reads all of it, and `--set` can set a map.
            read = {
                path
                for reference, path in product(self._list_references(action, name), paths)
                if path[: len(reference)] == reference[: len(path)]
            }
            if read:
                passes_on = bool(_PASSES_ON.search(action))
                uses.append(_Use(action, frozenset(read), passes_on=passes_on))
        return uses

    def _list_subchart_keys(self, name: str) -> list[set[str]]:
        """Return the value keys of each subchart that contains a template, outermost first.

        For `charts/db-1.0.0.tgz/templates/a.yaml`, that is `[{"db"}]`, or else the aliases of `db`.
        """
        levels = []
        directory = ""
        for subchart in list_subcharts(name):
            entries = get_maps(self._chart_yamls.get(directory), "dependencies")
            directory += f"charts/{subchart}/"
            chart_name = self._chart_yamls.get(directory, {}).get("name", subchart)
            aliases = [entry.get("alias") for entry in entries if entry.get("name") == chart_name]
            levels.append({str(alias or chart_name) for alias in aliases} or {str(chart_name)})
        return levels


def _may_select(action: bytes, code: bytes) -> bool:
    """Return whether an action may decide what else its template renders."""
    actions = [action]
    if declaration := _DECLARATION.match(action):  # `$tag :=` matters only where `$tag` is used
        others = (other for other in ACTION.findall(code) if other != action)
        actions = [other for other in others if declaration[1] in other]
        actions.append(action[declaration.end() :])
    return any(_CONTROLS.search(other) or _CHOOSES.search(other) for other in actions)


def _cut_at_end(code: bytes) -> bytes:
    """Return code that starts inside a block, up to and including the `end` of that block.

    >>> _cut_at_end(b"a {{if .x}}b{{end}} c{{end}} d")
    b'a {{if .x}}b{{end}} c{{end}}'
    """
    depth = 1
    for action in find_actions(code.decode("latin-1")):
        depth += (action.keyword in ("if", "with", "range", "block")) - (action.keyword == "end")
        if depth == 0:
            return code[: action.end]
    return code


def list_subcharts(template: str) -> list[str]:
    """Return the name after each `charts/` in a path. In helm's errors, these are value keys."""
    return _SUBCHART.findall(template)
