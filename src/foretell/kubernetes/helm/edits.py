"""List the edits between two revisions of a release, so that each can be tested on its own.

`releases/unseen_edits.py` does the testing. Anything that can't affect a render with any values is
left out: comments, documentation, and values that no template reads.
"""

import re
from collections.abc import Iterator, Mapping, Set
from itertools import islice, takewhile
from typing import Any

from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.helm.archives import read_loaded_files
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.data_files import select_readable_files
from foretell.kubernetes.helm.fingerprint import list_rendered_files
from foretell.kubernetes.helm.metadata import Definitions, find_chart_directory, read_definitions
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.kubernetes.helm.template_edits import list_template_edits
from foretell.kubernetes.helm.value_reads import HELM_KEYS, ValuePath, list_value_references
from foretell.kubernetes.helm.value_uses import MANIFEST_TEMPLATE, FeatureUses, Switches
from foretell.kubernetes.helm.values import encode_values, merge_values, nest_value
from foretell.model.config_merge import merge_config
from foretell.model.sides import Sides
from foretell.text.nested import (
    MISSING,
    FieldPath,
    find_differences,
    find_strings,
    get_at,
    get_maps,
    is_equal,
    replace_at,
)

MAX_EDITS = 100
"""Testing an edit costs a run of helm."""

FilePatch = Mapping[str, bytes | None]
"""New contents for files of a chart. None removes a file."""
_Files = Mapping[str, bytes]

_EMPTY: tuple[object, ...] = (MISSING, None, "", {}, [])
_APP_VERSION_USE = re.compile(rb"(?<!default )(?<!default \$)\.Chart\.AppVersion")
"""Skips `.Values.tag | default .Chart.AppVersion`, where a value overrides the version."""


class FileEdit(Frozen):
    """An edit of a chart's files.

    Attributes:
        patches: One takes the edit back in the head, and one applies it alone to the base.
    """

    name: str
    patches: NoRepr[Sides[FilePatch]]

    def depends_on(self, switches: Switches) -> bool:
        """Return whether a switch may decide if the edit takes effect."""
        return bool(switches.keys) and self.name not in switches.independent_templates

    def is_near(self, uses: Sides[FeatureUses]) -> bool:
        """Return whether the file is a template that uses the feature, or may be its input."""
        old, new = uses.earliest.templates, uses.latest.templates
        if MANIFEST_TEMPLATE.search(self.name):
            return self.name in old or self.name in new
        if _is_in(self.name, "templates/"):  # helpers
            return old != new
        is_data = self.patches.base is not None  # unlike an edit of Chart.yaml
        return is_data and any(b".Files" in code for code in new.values())


class ValueEdit(Frozen):
    """An edit of a merged value. `old` and `new` can be MISSING.

    Attributes:
        name: The part of `path` that the templates name. A deeper key may be a secret.
    """

    name: str
    path: NoRepr[FieldPath]
    old: NoRepr[object]
    new: NoRepr[object]

    def depends_on(self, switches: Switches) -> bool:
        """Return whether a switch may decide if the edit takes effect."""
        return _overlaps(_list_keys(self.path), switches.dependent_values)

    def is_near(self, uses: Sides[FeatureUses]) -> bool:
        """Return whether a template that uses the feature reads the value."""
        return any(_overlaps(_list_keys(self.path), side.values) for side in uses)

    def applies_to(self, base: HelmInputs, head: HelmInputs) -> bool:
        """Return whether a release has this edit, and doesn't override the value."""
        old, new = (get_at(values, self.path) for values in _merge_values(base, head))
        return is_equal(old, self.old) and is_equal(new, self.new)


def list_value_edits(base: HelmInputs, head: HelmInputs) -> Iterator[ValueEdit]:
    """Yield the differences of the merged values. An overridden value has none."""
    old_values, new_values = _merge_values(base, head)
    reads = base.chart.info.value_reads, head.chart.info.value_reads
    # Through `tpl`, one value can read another.
    in_values = list_value_references("\n".join(find_strings(new_values)).encode(errors="replace"))
    named = reads[0].named | reads[1].named
    read_whole = in_values.union(reads[0].open, reads[1].open)
    if head.chart.info.vendored_names:  # helm passes these on to dependencies
        read_whole.update((key,) for key in HELM_KEYS)

    for path in find_differences(old_values, new_values):
        old = get_at(old_values, path)
        new = get_at(new_values, path)
        keys = _list_keys(path)
        is_read = keys in named or _overlaps(keys, read_whole)
        # `if .Values.a` treats all empty values alike, but `toYaml .Values.a` prints `b: {}`.
        is_nested = any(path[:length] in read_whole for length in range(1, len(path)))
        stays_empty = old in _EMPTY and new in _EMPTY and not is_nested
        if is_read and not stays_empty:
            depth = sum(keys[: index + 1] in named for index in range(len(keys)))
            yield ValueEdit(".".join(keys[: depth or 1]), path, old, new)


def _overlaps(keys: ValuePath, others: Set[ValuePath]) -> bool:
    """Return whether a value is one of the others, or is inside or around one."""
    return any(keys[: len(other)] == other[: len(keys)] for other in others)


def _merge_values(base: HelmInputs, head: HelmInputs) -> list[dict[str, Any]]:
    """Return the values of both revisions. An updated dependency's defaults aren't edits."""
    differing = base.chart.info.vendored_names ^ head.chart.info.vendored_names
    if any(name.endswith(".tgz") for name in differing):
        return [base.computed_values, head.computed_values]
    return [_merge_over_dependencies(base), _merge_over_dependencies(head)]


def _merge_over_dependencies(inputs: HelmInputs) -> dict[str, Any]:
    info = inputs.chart.info
    return merge_config(info.direct_dependency_defaults, info.values, inputs.values)


def _list_keys(path: FieldPath) -> tuple[str, ...]:
    """Return a path up to its first list."""
    return tuple(map(str, takewhile(lambda segment: isinstance(segment, str), path)))


def with_value(inputs: HelmInputs, path: FieldPath, value: object) -> HelmInputs:
    """Return a release in which one merged value is different, or MISSING."""
    keys = _list_keys(path)
    if keys != path:  # helm replaces a list as a whole
        value = _put(get_at(_merge_over_dependencies(inputs), keys), path[len(keys) :], value)

    others = replace(inputs, values=replace_at(inputs.values, {keys: MISSING}))
    if value is MISSING:
        if get_at(_merge_over_dependencies(others), keys) is MISSING:
            return others
        value = None  # removes the default
    return replace(inputs, values=merge_values(others.values, nest_value(keys, value)))


def _put(container: object, path: FieldPath, value: object) -> object:
    """Like `replace_at`, but add the last key if it's missing."""
    if get_at(container, path) is MISSING:
        parent = path[:-1]
        return replace_at(container, {parent: get_at(container, parent) | {path[-1]: value}})
    return replace_at(container, {path: value})


def list_file_edits(base: Chart, head: Chart) -> list[FileEdit]:
    """Return the edits of templates, their data and dependencies, up to one over `MAX_EDITS`."""
    edits = _compare_charts(read_loaded_files(base.path), read_loaded_files(head.path))
    return list(islice(edits, MAX_EDITS + 1))


def _compare_charts(old: _Files, new: _Files) -> Iterator[FileEdit]:
    old_charts = read_definitions(old)
    new_charts = read_definitions(new)

    # Nobody reviews a new archive of a dependency line by line, so it's a single edit.
    updated = tuple(old_charts.keys() ^ new_charts.keys())
    if updated or _list_dependency_settings(old_charts) != _list_dependency_settings(new_charts):
        undo = {name: old.get(name) for name in {*old, *new} if name.startswith(updated)}
        undo |= _patch_definition(new_charts, dependencies=old_charts[""].get("dependencies"))
        yield FileEdit("dependencies", Sides(base=None, head=undo))

    old_version = old_charts[""].get("appVersion")
    if old_version != new_charts[""].get("appVersion"):
        templates = (new[name] for name in _list_inputs(new) if name.startswith("templates/"))
        if any(map(_APP_VERSION_USE.search, templates)):
            undo = _patch_definition(new_charts, appVersion=old_version)
            yield FileEdit("appVersion", Sides(base=None, head=undo))

    names = {name for name in _list_inputs(old) | _list_inputs(new) if not name.startswith(updated)}
    yield from _compare_files(old, new, names)


def _list_dependency_settings(definitions: Definitions) -> list[dict[str, Any]]:
    entries = get_maps(definitions[""], "dependencies")
    return [entry | {"version": None, "repository": None} for entry in entries]


def _patch_definition(definitions: Definitions, **fields: object) -> dict[str, bytes | None]:
    return {"Chart.yaml": encode_values({**definitions[""], **fields}), "requirements.yaml": None}


def _list_inputs(files: _Files) -> set[str]:
    """Return the templates and CRDs, and the other files that a template may read."""
    candidates = {name for name in list_rendered_files(files) if not name.endswith("/NOTES.txt")}
    manifests = {name for name in candidates if _is_in(name, "templates/") or _is_in(name, "crds/")}
    return manifests | select_readable_files(candidates - manifests, files)


def _is_in(path: str, directory: str) -> bool:
    return path.startswith(find_chart_directory(path) + directory)


def _compare_files(old: _Files, new: _Files, names: Set[str]) -> Iterator[FileEdit]:
    templates = {name for name in names if _is_in(name, "templates/")}
    removed = {_identify_template(name, old): name for name in templates - new.keys()}
    added = {_identify_template(name, new): name for name in templates - old.keys()}
    renamed = {name for key in removed.keys() & added for name in (removed[key], added[key])}

    for name in sorted(names - renamed):
        old_text = old.get(name)
        new_text = new.get(name)
        if old_text == new_text:
            continue
        if name not in templates:
            yield FileEdit(name, Sides(base={name: new_text}, head={name: old_text}))
        else:
            for texts in list_template_edits(old_text or b"", new_text or b""):
                yield _make_template_edit(name, texts)


def _identify_template(name: str, files: _Files) -> tuple[object, ...]:
    """Return a key that survives a rename. Helm doesn't render `_web.yaml`."""
    return find_chart_directory(name), bool(MANIFEST_TEMPLATE.search(name)), files[name]


def _make_template_edit(name: str, texts: Sides[bytes]) -> FileEdit:
    return FileEdit(name, texts.map(lambda text: {name: text}))
