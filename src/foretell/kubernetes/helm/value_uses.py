"""Find the templates of a chart that depend on some given values.

A plan lacks the values that CI passes with `--set`. That is harmless where a template only
prints such a value, but not where the value decides what else is rendered:

    image: web:{{ .Values.image.tag }}        prints it: an edit elsewhere shows in the diff
    {{ if eq .Values.stage "prod" }}          passes it on: an edit below may not show

A value is *passed on* if it reaches a condition, a variable, a helper or a function that builds
YAML. The analysis searches the text of each template and of the helpers that it includes.
Throughout, `paths` are the values to look for, and `name` is a template's path in the chart.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from foretell.kubernetes.diff.chart_versions import ValueDependency
from foretell.kubernetes.helm.actions import ACTION, remove_comments
from foretell.kubernetes.helm.archives import read_loaded_files
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.metadata import read_definitions
from foretell.kubernetes.helm.value_reads import ValuePath
from foretell.model.digest import digest
from foretell.text.nested import get_maps

_REFERENCE = re.compile(rb"\.Values\b((?>\.\w++)*+)")
"""Captures `.image.tag` in `.Values.image.tag`."""
_WORD_START = rb"(?<![.$\w])"  # `range`, but not `.Values.range` or `$range`
_BRANCHES = rb"if|with|range|ternary"
_FUNCTIONS = rb"include|template|tpl|toYaml|n?indent|index|get|dig"
_ASSIGNMENT = rb"\$\w++ *+:?="  # `$tag :=`
_CONTROLS = re.compile(rb"%b(?:%b)\b|%b" % (_WORD_START, _BRANCHES, _ASSIGNMENT))
_PASSES_ON = re.compile(
    rb"%b(?:%b|%b)\b|\.Files\b|%b" % (_WORD_START, _BRANCHES, _FUNCTIONS, _ASSIGNMENT)
)
_DEPENDENCY_CONDITION = re.compile(rb"""\bcondition: *+["']?([\w.,-]++)""")
"""Captures `db.on,global.db` in `condition: db.on,global.db`."""
_HELPER_START = re.compile(rb'\{\{-?\s*+define\s++"([^"\n]{1,200}+)"')
"""Captures the helper's name in `{{ define "web.labels" }}`."""
_STRING = re.compile(rb'"([^"\n]{0,200}+)"')
_STANDARD_FILE = re.compile(r"(?:^|/)(?:templates/|Chart\.yaml\Z|values[^/]{0,100}\Z)")
"""Matches the files that aren't meant for `.Files`, such as `values-prod.yaml`."""
_SUBCHART = re.compile(r"(?:^|/)charts/([^/]{1,100})(?=/)")
_MANIFEST_TEMPLATE = re.compile(r"(?:^|/)templates/(?:.*/)?(?!_|NOTES\.txt\Z)[^/]++\Z")
"""Matches `templates/a.yaml`, but not `templates/_helpers.tpl`, which renders no objects."""


@dataclass(frozen=True, slots=True)
class _Use:
    """One `{{ … }}` action that reads some of the values."""

    action: bytes
    paths: frozenset[ValuePath]
    passes_on: bool


def find_value_dependencies(
    chart: Chart, paths: Sequence[ValuePath]
) -> tuple[ValueDependency, ...]:
    """Read a chart's files, and return the templates that depend on one of the values."""
    return tuple(ChartTemplates(read_loaded_files(chart.path)).find_dependent_templates(paths))


class ChartTemplates:
    """The templates of a chart. `files` has the chart's files by their path in it."""

    def __init__(self, files: Mapping[str, bytes]) -> None:
        self._files = files
        self._chart_yamls = read_definitions(files)
        # A string in a template can name a file for `tpl`, or a helper for `include`.
        # If several files define the same helper, the last one in `files` is kept.
        self._includable = {name: text for name, text in files.items() if b"{{" in text}
        for text in files.values():
            _, *parts = _HELPER_START.split(text)  # names and bodies alternate
            for helper, body in zip(parts[::2], parts[1::2], strict=True):
                self._includable[helper.decode(errors="replace")] = body

    def find_dependent_templates(self, paths: Sequence[ValuePath]) -> list[ValueDependency]:
        """Return an entry for each template that renders objects and reads one of the values."""
        switches = self._find_subchart_switches(paths)

        templates = []
        for name in sorted(filter(_MANIFEST_TEMPLATE.search, self._files)):
            code = self._read_with_includes(name)
            uses = self._find_all_uses(code, name, paths)
            passed_on = {path for use in uses if use.passes_on for path in use.paths}
            if switches and list_subcharts(name):
                # A `condition` in Chart.yaml acts like an `if` around each template of a subchart.
                passed_on |= switches

            # `affected` is the code in which an edit may not show in the diff.
            if passed_on:
                reported_paths = passed_on
                affected = code
            elif uses:  # the values are only printed
                reported_paths = {path for use in uses for path in use.paths}
                affected = b"".join(use.action for use in uses)
            else:
                continue
            if any(b".Files" in use.action for use in uses):
                affected += self._join_readable_files()

            keys = {".".join(path) for path in reported_paths}
            templates.append(
                ValueDependency(
                    template=self._remove_archive_version(name),
                    keys=tuple(sorted(keys)),
                    is_conditional=bool(passed_on),
                    digest=digest("dependency", affected.decode(errors="replace")),
                )
            )
        return templates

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

    def _remove_archive_version(self, name: str) -> str:
        """Turn `charts/db-1.0.0.tgz/a` into `charts/db/a`, to pair templates across an update."""
        for directory in sorted(self._chart_yamls, reverse=True):  # inner archives come first
            if not (directory.endswith(".tgz/") and name.startswith(directory)):
                continue
            chart_name = self._chart_yamls[directory].get("name")
            all_names = [definition.get("name") for definition in self._chart_yamls.values()]
            if all_names.count(chart_name) == 1:  # two versions of a subchart must stay distinct
                parent, _, _ = directory.rpartition("charts/")
                name = f"{parent}charts/{chart_name}/{name.removeprefix(directory)}"
        return name

    def _find_subchart_switches(self, paths: Sequence[ValuePath]) -> frozenset[ValuePath]:
        """Return those of the values that are the `condition` of a dependency."""
        definition = self._files.get("Chart.yaml", b"") + self._files.get("requirements.yaml", b"")
        conditions = b",".join(_DEPENDENCY_CONDITION.findall(definition)).decode().split(",")
        return frozenset(path for path in paths if ".".join(path) in conditions)

    def _join_readable_files(self) -> bytes:
        """Return the files that a value may choose with `.Files`."""
        names = [name for name in sorted(self._files) if not _STANDARD_FILE.search(name)]
        return b"\0".join(self._files[name] for name in names)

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
        """Append each helper and file whose name is a string in `text`, recursively."""
        included: set[str] = set()
        pending = [text]
        while pending:
            for string in _STRING.findall(pending.pop()):
                name = string.decode(errors="replace")
                if name in self._includable and name not in included:
                    included.add(name)
                    pending.append(self._includable[name])
        return b"\n".join([text, *(self._includable[name] for name in sorted(included))])

    def _find_direct_uses(self, code: bytes, name: str, paths: Sequence[ValuePath]) -> list[_Use]:
        """Return the actions in `code` that refer to one of the values through `.Values`."""
        subchart_keys = self._list_subchart_keys(name)
        uses = []
        for action in ACTION.findall(code):
            read = set[ValuePath]()
            for reference in _REFERENCE.findall(action):
                read.update(_select_read_paths(paths, reference.decode(), subchart_keys))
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


def _select_read_paths(
    paths: Sequence[ValuePath], reference: str, subchart_keys: list[set[str]]
) -> Iterator[ValuePath]:
    """Yield the paths that a reference such as `.image.tag` reads."""
    keys = reference.split(".")[1:]
    allowed_by_depth = [{key} for key in keys]
    # In the subchart `db`, `.Values.port` is the user's `db.port`. `global` is shared.
    if keys[:1] != ["global"]:
        allowed_by_depth = subchart_keys + allowed_by_depth

    for path in paths:
        # Either may be longer: reading a map reads all of it, and `--set` can set a map.
        common_depth = min(len(path), len(allowed_by_depth))
        if all(path[depth] in allowed_by_depth[depth] for depth in range(common_depth)):
            yield path


def list_subcharts(template: str) -> list[str]:
    """Return the name after each `charts/` in a path. In helm's errors, these are value keys."""
    return _SUBCHART.findall(template)
