"""Find the templates of a chart that depend on some given values.

A plan lacks the values that CI passes with `--set`. That is harmless where a template only
prints such a value, but not where the value decides what else is rendered:

    image: web:{{ .Values.image.tag }}        prints it: an edit elsewhere shows in the diff
    {{ if eq .Values.stage "prod" }}          passes it on: an edit below may not show

A value is *passed on* if it reaches a condition, a variable, a helper or a function that builds
YAML. The analysis searches the text of each template and of the helpers that it includes.
Throughout, `paths` are the values to look for, and `name` is a template's path in the chart.
"""

import json
import re
from collections.abc import Collection, Mapping, Sequence
from itertools import product
from typing import Any

from foretell.frozen import Frozen
from foretell.kubernetes.diff.chart_versions import ValueDependency
from foretell.kubernetes.helm.actions import ACTION, remove_comments, separate_strings
from foretell.kubernetes.helm.archives import read_loaded_files
from foretell.kubernetes.helm.branches import cut_at_end, find_branches
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.metadata import read_definitions
from foretell.kubernetes.helm.value_reads import VALUES_REFERENCE, ValuePath
from foretell.model.digest import digest
from foretell.text.nested import get_field, get_maps

_WORD_START = rb"(?<![.$\w])"  # `range`, but not `.Values.range` or `$range`
_BRANCHES = rb"if|with|range|ternary"
_FUNCTIONS = rb"include|template|tpl|toYaml|n?indent|index|get|dig"
_ASSIGNMENT = rb"\$\w++ *+:?="  # `$tag :=`
_CONTROLS = re.compile(rb"%b(?:%b)\b|%b" % (_WORD_START, _BRANCHES, _ASSIGNMENT))
_PASSES_ON = re.compile(
    rb"%b(?:%b|%b)\b|\.Files\b|%b" % (_WORD_START, _BRANCHES, _FUNCTIONS, _ASSIGNMENT)
)
_CHOOSES = re.compile(rb"%b(?:%b|eq|ne|index|get|dig)\b|\.Files\b" % (_WORD_START, _BRANCHES))
_EDITS_MAP = re.compile(rb"%b(?:set|unset|merge|mustMerge)(?:Overwrite)?\b" % _WORD_START)
_MAY_READ_ANY_VALUE = re.compile(
    rb'%b(?:tpl|Values|block|(?:include|template)(?! "[\w.-]++"))\b' % _WORD_START
)
"""Matches `tpl`, `index $ "Values"`, and an `include` of a path or a computed name."""
_OPENS_BRANCH = re.compile(rb"\{\{-?\s*+(?:if|else|with|range)\b")
_OPENS_LOOP = re.compile(rb"\{\{-?\s*+range\b")
_BUILT_IN_FIELD = re.compile(rb"\.(?:Values|Release|Chart)\b[.\w]*+")
_KEY = re.compile(rb'[."`]([\w-]++)')
"""Captures `tag` in `$image.tag` and in `index . "tag"`."""
_DEPENDENCY_CONDITION = re.compile(rb"""\bcondition: *+["']?([\w.,-]++)""")
"""Captures `db.on,global.db` in `condition: db.on,global.db`."""
_HELPER_START = re.compile(rb'\{\{-?\s*+define\s++"([^"\n]{1,200}+)"')
"""Captures the helper's name in `{{ define "web.labels" }}`."""
_STRING = re.compile(rb'"([^"\n]{0,200}+)"')
_LITERAL_FILE_READ = re.compile(rb'\.Files\.(?:Get|GetBytes|Lines) "([\w./-]{1,200}+)"')
_MAY_READ_ANY_FILE = re.compile(rb'\b(?:Files|tpl|(?:include|template)(?! "[\w.-]++"))\b')
_STANDARD_FILE = re.compile(r"(?:^|/)(?:templates/|Chart\.yaml\Z|values[^/]{0,100}\Z)")
"""Matches the files that aren't meant for `.Files`, such as `values-prod.yaml`."""
_SUBCHART = re.compile(r"(?:^|/)charts/([^/]{1,100})(?=/)")
_MANIFEST_TEMPLATE = re.compile(r"(?:^|/)templates/(?:.*/)?(?!_|NOTES\.txt\Z)[^/]++\Z")
"""Matches `templates/a.yaml`, but not `templates/_helpers.tpl`, which renders no objects."""


class _Use(Frozen):
    """One `{{ … }}` action that reads some of the values."""

    action: bytes
    paths: frozenset[ValuePath]
    passes_on: bool


def find_value_dependencies(
    chart: Chart, paths: Sequence[ValuePath], values: Mapping[str, Any], rendered: Collection[str]
) -> tuple[ValueDependency, ...]:
    """Read a chart's files, and return the templates that depend on one of the values."""
    templates = ChartTemplates(read_loaded_files(chart.path))
    return tuple(templates.find_dependent_templates(paths, values, rendered))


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
                self._includable[helper.decode(errors="replace")] = cut_at_end(body)

    def find_dependent_templates(
        self, paths: Sequence[ValuePath], values: Mapping[str, Any], rendered: Collection[str]
    ) -> list[ValueDependency]:
        """Return an entry for each template that renders objects and reads one of the values.

        Args:
            values: The values of the plan's render, including the chart's defaults.
            rendered: The repository paths of the templates that have objects in that render.
        """
        switches = self._find_subchart_switches(paths)
        # `values` lacks the defaults of subcharts, and one template can edit the values of another.
        shares_values = len(self._chart_yamls) > 1 or any(
            _EDITS_MAP.search(action)
            for text in self._files.values()
            for action in ACTION.findall(remove_comments(text))
        )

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
                affected += self._join_readable_files(code)

            read_paths = sorted({path for use in uses for path in use.paths})
            has_output = any(file.endswith(name) for file in rendered)
            branches = self._find_branches(name, read_paths, values, has_output=has_output)
            other_paths = self._list_branch_values(branches, name).difference(paths)

            # Reports name only the first keys, so start with those that the template spells out.
            named = reported_paths & self._list_references(remove_comments(self._files[name]), name)
            ordered = [*sorted(named), *sorted(reported_paths - named)]
            templates.append(
                ValueDependency(
                    template=self._remove_archive_version(name),
                    keys=tuple(".".join(path) for path in ordered),
                    is_conditional=bool(passed_on),
                    digest=digest("dependency", affected.decode(errors="replace")),
                    branches=tuple(digest("branch", branch.hex()) for branch in branches),
                    branch_values={
                        ".".join(path): json.dumps(
                            get_field(values, *path), sort_keys=True, default=str
                        )
                        for path in other_paths
                    },
                    values_digest=None if shares_values else self._hash_values(code, name, values),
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

    def _hash_values(self, code: bytes, name: str, values: Mapping[str, Any]) -> str | None:
        """Return a digest of the values that code reads, or None if it may read any."""
        if any(map(_MAY_READ_ANY_VALUE.search, ACTION.findall(code))):
            return None
        keys = sorted({path[:1] for path in self._list_references(code, name)})
        # Fields of `.Chart`, such as `AppVersion`, are compared as values too.
        metadata = self._files.get("Chart.yaml", b"") if b"Chart" in code else b""
        return digest("read-values", [metadata.hex(), *(get_field(values, *key) for key in keys)])

    def _find_branches(
        self, name: str, paths: Sequence[ValuePath], values: Mapping[str, Any], *, has_output: bool
    ) -> list[bytes]:
        """Return the code of a template and its helpers that the values select or switch off."""

        def reads_value(action: bytes) -> bool:
            actions = ACTION.findall(self._append_includes(action + b"}}"))
            return any(self._is_decided_by(other, name, paths, values) for other in actions)

        template = remove_comments(self._files[name])
        branches = list(find_branches(template, reads_value, has_output=has_output))
        for helper in self._list_includes(template):
            branches += find_branches(remove_comments(helper), reads_value, has_output=False)

        # A single action can choose too, as with `ternary` or a helper that tests its argument.
        for action in ACTION.findall(self._read_with_includes(name)):
            if _OPENS_BRANCH.match(action) or not self._is_decided_by(action, name, paths, values):
                continue
            if _CHOOSES.search(separate_strings(self._append_includes(action + b"}}"))):
                branches.append(action + b"}}")

        branches = [remove_comments(self._append_includes(branch)) for branch in branches]
        if any(b".Files" in branch for branch in branches):
            branches.append(self._join_readable_files(self._read_with_includes(name)))
        return branches

    def _list_branch_values(self, branches: Sequence[bytes], name: str) -> set[ValuePath]:
        """Return the values that branches read. After `$v := .Values`, any key may be one."""
        code = b"\n".join(branches)
        paths = self._list_references(code, name)
        if () in paths:
            paths.update((key.decode(),) for key in _KEY.findall(code))
        return paths - {()}

    def _is_decided_by(
        self, action: bytes, name: str, paths: Sequence[ValuePath], values: Mapping[str, Any]
    ) -> bool:
        """Return whether one of the values may decide if an action is true or false."""
        # Inside `{{ with .Values.image }}`, `image.tag` is just `.tag`.
        keys = _KEY.findall(_BUILT_IN_FIELD.sub(b"", action))
        if any(path[-1].encode() in keys for path in paths):
            return True

        for reference, path in product(self._list_references(action, name), paths):
            is_value = reference[: len(path)] == path
            is_parent = path[: len(reference)] == reference
            if is_value and not _OPENS_LOOP.match(action):
                return True
            # A map with other keys is true anyway, and a loop over other elements runs anyway.
            is_empty = not get_field(values, *reference)
            if (is_value or is_parent) and is_empty:
                return True
        return False

    def _list_references(self, code: bytes, name: str) -> set[ValuePath]:
        """Return the values that code reads through `.Values`, as paths in the outermost chart."""
        paths = set[ValuePath]()
        for reference in set(VALUES_REFERENCE.findall(code)):
            keys = tuple(reference.decode().split(".")[1:])
            # In the subchart `db`, `.Values.port` is the user's `db.port`. `global` is shared.
            subcharts = [] if keys[:1] == ("global",) else self._list_subchart_keys(name)
            paths.update((*prefix, *keys) for prefix in product(*subcharts))
        return paths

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

    def _join_readable_files(self, code: bytes) -> bytes:
        """Return the files that code may read with `.Files`: all, unless it names each one."""
        names = [name for name in sorted(self._files) if not _STANDARD_FILE.search(name)]
        actions = b"\n".join(ACTION.findall(code))
        if not _MAY_READ_ANY_FILE.search(_LITERAL_FILE_READ.sub(b"", actions)):
            # In a subchart, a path is relative to the subchart's directory.
            suffixes = tuple(f"/{path.decode()}" for path in _LITERAL_FILE_READ.findall(actions))
            names = [name for name in names if f"/{name}".endswith(suffixes)]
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


def list_subcharts(template: str) -> list[str]:
    """Return the name after each `charts/` in a path. In helm's errors, these are value keys."""
    return _SUBCHART.findall(template)
