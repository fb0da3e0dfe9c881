"""Predict how an upgrade treats hooks and CRDs, and find the template of each object."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from foretell.agents.charts.chart import Chart
from foretell.agents.charts.config import HelmConfig
from foretell.domain.context import DispatchContext
from foretell.domain.errors import InvalidRequest
from foretell.domain.impact import assess_change
from foretell.domain.result import KEPT_TAG, Action, KindResult, ResourceChange, format_object_title
from foretell.formats.address import Url
from foretell.formats.kubernetes import Comparison
from foretell.formats.kubernetes.manifests import RawRender, parse_renders
from foretell.formats.yaml import load_documents
from foretell.kit.tree import resolve_inside

NOT_APPLIED = "not applied by Helm"
"""Tag of a change that an upgrade doesn't make."""
_CRD = "CustomResourceDefinition"
_VOLUME = "PersistentVolumeClaim"
# Helm names the source file once, before its first document.
_FILES = re.compile(r"^(?=---\n# Source: )", re.MULTILINE)
_HOOK = re.compile(r"^    helm\.sh/hook: ", re.MULTILINE)
_HOOK_ANNOTATION = "helm.sh/hook"
_KEPT_BY_UPGRADE = re.compile(r"^    helm\.sh/resource-policy: keep$", re.MULTILINE)
_KEPT_BY_UNINSTALL = re.compile(
    r"^    helm\.sh/resource-policy: '? *keep *'?$", re.MULTILINE | re.IGNORECASE
)
_DELETE_POLICY = "helm.sh/hook-delete-policy"
_UPGRADE_PHASES = frozenset({"pre-upgrade", "post-upgrade"})
_DOCUMENTS = re.compile(r"^(?=---(?:\s|$))", re.MULTILINE)
_REMOVED = "# not created by the upgrade\n"
_HEADER = re.compile(r"---\n(?:# Source: .*\n)?")
_IN_CRDS_FOLDER = re.compile(r"---\n# Source: [^/\n]+/(?:charts/[^/\n]+/)*crds/")
_SOURCE = "# Source: "

TemplateFiles = Mapping[tuple[str, str], str]
"""The path of the template by the kind and name of its object."""


def remove_crds_folder(text: str) -> str:
    """Remove the objects of `crds/` from a render. The manifest of a release never has them."""
    return "".join(part for part in _FILES.split(text) if not _IN_CRDS_FOLDER.match(part))


def mark_unmanaged(comparison: Comparison, current: str, proposed: str) -> Comparison:
    """Tag the changes that an upgrade of the release doesn't make.

    Helm installs `crds/` only with a new release, and never changes or deletes it (Helm's docs,
    "Custom Resource Definitions"). It leaves hooks behind too (docs, "Chart Hooks").
    """
    crds = {(_CRD, "", change.name) for change in comparison.changes if change.kind == _CRD}
    names = set[str]()
    if crds:
        names = _list_crds_folder_names(current) | _list_crds_folder_names(proposed)
        # A CRD that is also a template belongs to the release.
        parts = _split_documents(current, "") + _split_documents(proposed, "")
        managed = _find_managed(parts, [], [key for key in crds if key[2] in names])
        names -= {name for _, _, name in managed}
    changes = tuple(
        _mark(change)
        if (change.kind == _CRD and change.name in names) or _is_removed_hook(change)
        else _remove_non_helm_keep_tag(change, _KEPT_BY_UPGRADE if proposed else _KEPT_BY_UNINSTALL)
        for change in comparison.changes
    )
    deletes = any(
        change.action is Action.DELETE and KEPT_TAG not in change.tags for change in changes
    )
    return replace(
        comparison,
        changes=changes,
        deletes_everything=comparison.deletes_everything and deletes and _REMOVED not in proposed,
    )


def _is_removed_hook(change: ResourceChange) -> bool:
    return change.action is Action.DELETE and _HOOK.search(change.before) is not None


def _remove_non_helm_keep_tag(change: ResourceChange, keep: re.Pattern[str]) -> ResourceChange:
    """Remove the tag `kept` if it comes from an Argo CD or Flux annotation, which Helm ignores."""
    if KEPT_TAG not in change.tags or not change.before or keep.search(change.before):
        return change
    return assess_change(replace(change, tags=tuple(tag for tag in change.tags if tag != KEPT_TAG)))


def _mark(change: ResourceChange) -> ResourceChange:
    tag = KEPT_TAG if change.action is Action.DELETE else NOT_APPLIED
    marked = replace(change, tags=tuple(dict.fromkeys((*change.tags, tag))))
    return assess_change(marked) if tag == KEPT_TAG else marked


def _list_crds_folder_names(text: str) -> set[str]:
    names = set()
    for part in filter(_IN_CRDS_FOLDER.match, _FILES.split(text)):
        for document in load_documents(part, source="crds"):
            match document.value:
                case {"metadata": {"name": str(name)}}:
                    names.add(name)
                case _:
                    pass
    return names


ObjectKey = tuple[str, str, str]
"""Kind, namespace and name."""


@dataclass(frozen=True, slots=True)
class Moves:
    """Objects that are in the release on one side, and in `crds/` or a hook on the other.

    An upgrade deletes objects that leave the manifest of the release, whatever else the chart does
    with them. Of the `leaving` objects, a keep annotation protects all but the `deleted` ones. A
    hook creates the `replaced` ones again. `blocked` objects still exist when their hook runs:
    Helm 3 fails then, while Helm 4 applies the hook server-side and continues.

    An upgrade refuses to create objects that exist outside of the release. Of the `entering` ones,
    that probably applies to `may_exist`.
    """

    leaving: frozenset[ObjectKey] = frozenset()
    deleted: frozenset[ObjectKey] = frozenset()
    replaced: frozenset[ObjectKey] = frozenset()
    blocked: frozenset[ObjectKey] = frozenset()
    entering: frozenset[ObjectKey] = frozenset()
    may_exist: frozenset[ObjectKey] = frozenset()

    def make_warnings(self) -> Iterator[str]:
        """Yield a warning for each kind of move."""
        if self.deleted:
            yield (
                f"the upgrade deletes {_join_titles(self.deleted)}, although the chart "
                "still has it: Helm deletes what becomes a hook or moves to crds/"
            )
        if crds := [key for key in self.replaced if key[0] == _CRD]:
            yield f"replacing {_join_titles(crds)} deletes all its custom resources"
        if self.blocked:
            yield (
                f"the hook {_join_titles(self.blocked)} already exists, so the upgrade fails "
                "unless it uses Helm 4's server-side apply. Keep it an ordinary object"
            )
        if self.may_exist:
            yield (
                f"Helm refuses the upgrade if {_join_titles(self.may_exist)} already exists, "
                "because it was not part of the release: run the upgrade with --take-ownership"
            )

    def mark(self, result: KindResult) -> KindResult:
        """Return the result with the actions that Helm takes on moved objects."""
        if not self.deleted and not self.replaced:
            return result
        return replace(result, resources=tuple(map(self._mark, result.resources)))

    def _mark(self, change: ResourceChange) -> ResourceChange:
        key = (change.kind, change.namespace, change.name)
        if change.action is Action.DELETE and key in self.deleted:
            return assess_change(
                replace(change, tags=tuple(tag for tag in change.tags if tag != KEPT_TAG))
            )
        if change.action is Action.MODIFY and key in self.replaced:
            return assess_change(replace(change, action=Action.REPLACE))
        return change


def _join_titles(keys: Collection[ObjectKey]) -> str:
    return ", ".join(format_object_title(*key) for key in sorted(keys))


@dataclass(frozen=True, slots=True)
class _Object:
    """An object in helm's output. `is_managed`: it is neither in `crds/` nor a hook."""

    key: ObjectKey
    annotations: Mapping[str, Any]
    is_managed: bool

    @property
    def has_keep_policy(self) -> bool:
        return self.annotations.get("helm.sh/resource-policy") == "keep"

    @property
    def phases(self) -> set[str]:
        """Return the phases of an upgrade in which Helm creates the object."""
        return self._split_annotation(_HOOK_ANNOTATION) & _UPGRADE_PHASES

    @property
    def is_deleted_after_use(self) -> bool:
        return self.key[0] != _CRD and "hook-succeeded" in self._split_annotation(_DELETE_POLICY)

    @property
    def is_deleted_before_use(self) -> bool:
        """Return whether the hook replaces an existing object. Helm never deletes CRDs for it."""
        policies = self._split_annotation(_DELETE_POLICY) or {"before-hook-creation"}
        return self.key[0] != _CRD and "before-hook-creation" in policies

    def _split_annotation(self, annotation: str) -> set[str]:
        text = str(self.annotations.get(annotation) or "")
        return {item.strip().lower() for item in text.split(",")} - {""}


@dataclass(frozen=True, slots=True)
class _Document:
    """One document of helm's output. `namespace` is that of the release."""

    text: str
    is_in_crds: bool
    namespace: str

    @property
    def may_be_unmanaged(self) -> bool:
        return self.is_in_crds or _HOOK_ANNOTATION in self.text

    def read(self) -> list[_Object]:
        """Return the object, or the items of a `List`. The comparison reports invalid YAML."""
        try:
            (render,) = parse_renders([RawRender(self.text, "the render", self.namespace)])
        except InvalidRequest:
            return []
        objects = []
        for manifest in render.manifests:
            _, kind, namespace, name, _ = manifest.identity
            annotations = manifest.value["metadata"].get("annotations") or {}
            is_managed = not self.is_in_crds and _HOOK_ANNOTATION not in annotations
            objects.append(_Object((kind, namespace, name), annotations, is_managed))
        return objects


def find_moves(
    current: str, proposed: str, *, current_namespace: str = "", namespace: str = ""
) -> Moves:
    """Return the objects that an upgrade moves between the release, `crds/` and the hooks."""
    before, after = (
        _split_documents(current, current_namespace),
        _split_documents(proposed, namespace),
    )
    unmanaged_before, unmanaged_after = _find_changed_unmanaged(before, after)
    # Hooks on both sides are compared with each other, not with a release object of that name.
    shared_keys = {key for key in unmanaged_before.keys() & unmanaged_after if key[0] != _CRD}
    leaving = _find_managed(before, after, unmanaged_after.keys() - shared_keys)
    entering = _find_managed(after, before, unmanaged_before.keys() - shared_keys).keys()
    hooks = {key: unmanaged_after[key] for key in leaving}
    blocked = {key for key, hook in hooks.items() if _is_blocked(leaving[key], hook)}
    remaining = {key for key, hook in hooks.items() if _exists_after_upgrade(hook)}
    updated = {
        key
        for key in blocked
        if hooks[key].has_keep_policy or hooks[key].phases == {"post-upgrade"}
    }
    return Moves(
        leaving=frozenset(leaving.keys() - remaining),
        deleted=frozenset(
            key
            for key in leaving.keys() - remaining
            if hooks[key].phases or not leaving[key].has_keep_policy
        ),
        replaced=frozenset(
            key
            for key in remaining - updated
            if key[0] == _VOLUME
            or not (leaving[key].has_keep_policy and hooks[key].has_keep_policy)
        ),
        blocked=frozenset(blocked),
        entering=frozenset(entering),
        may_exist=frozenset(
            key for key in entering if not unmanaged_before[key].is_deleted_after_use
        ),
    )


def _is_blocked(released: _Object, hook: _Object) -> bool:
    """Return whether the object is still there when Helm creates the hook."""
    exists = "pre-upgrade" in hook.phases or (bool(hook.phases) and released.has_keep_policy)
    return exists and not hook.is_deleted_before_use


def _exists_after_upgrade(hook: _Object) -> bool:
    """Return whether the hook's object exists after the upgrade.

    After the `pre-upgrade` hooks, Helm deletes what left the release, unless the object in the
    cluster has a keep annotation (`update` in Helm's pkg/kube/client.go). At that point, the hook
    has already replaced the object.
    """
    if not hook.phases or hook.is_deleted_after_use:
        return False
    return "post-upgrade" in hook.phases or hook.has_keep_policy


def _split_documents(text: str, namespace: str) -> list[_Document]:
    """Split helm's output. Only the first document of a file in `crds/` names that file."""
    parts, is_in_crds = [], False
    for part in _DOCUMENTS.split(text):
        if part.startswith(f"---\n{_SOURCE}"):
            is_in_crds = _IN_CRDS_FOLDER.match(part) is not None
        parts.append(_Document(part, is_in_crds, namespace))
    return parts


def _find_changed_unmanaged(
    before: list[_Document], after: list[_Document]
) -> tuple[dict[ObjectKey, _Object], dict[ObjectKey, _Object]]:
    """Read the objects in `crds/` and the hooks that may have moved."""
    changed = {*before} ^ {*after}
    # An unchanged file in `crds/` matters if its copy in `templates/` is added or removed.
    has_crd_template = any(_CRD in part.text and not part.is_in_crds for part in changed)

    def read_unmanaged(parts: list[_Document]) -> dict[ObjectKey, _Object]:
        """Return the hooks and objects in `crds/`, which Helm doesn't track in the release."""
        objects = [
            candidate
            for part in parts
            if part.may_be_unmanaged and (part in changed or (part.is_in_crds and has_crd_template))
            for candidate in part.read()
            if not candidate.is_managed
        ]
        # Of several hooks with one name, the last to run decides what remains.
        objects.sort(key=lambda hook: ("post-upgrade" in hook.phases, bool(hook.phases)))
        return {unmanaged.key: unmanaged for unmanaged in objects}

    return read_unmanaged(before), read_unmanaged(after)


def _find_managed(
    parts: list[_Document], other_side: list[_Document], keys: Collection[ObjectKey]
) -> dict[ObjectKey, _Object]:
    """Return the objects with these keys that are in the release on this side only."""
    own_objects, other_objects = (
        {
            candidate.key: candidate
            for part in side
            if not part.is_in_crds
            and any(kind in part.text and name in part.text for kind, _, name in keys)
            for candidate in part.read()
            if candidate.is_managed and candidate.key in keys
        }
        for side in (parts, other_side)
    )
    return {key: released for key, released in own_objects.items() if key not in other_objects}


def remove_unmanaged(
    renders: Sequence[str | None], keys: Collection[ObjectKey], namespace: str = ""
) -> list[str | None]:
    """Remove objects in `crds/` and hooks from each output of helm."""
    return [
        None if text is None else _remove_from_render(text, keys, namespace) for text in renders
    ]


def _remove_from_render(text: str, keys: Collection[ObjectKey], namespace: str) -> str:
    names = {name for _, _, name in keys}
    texts = []
    for part in _split_documents(text, namespace):
        may_match = part.may_be_unmanaged and any(name in part.text for name in names)
        objects = part.read() if may_match else []
        if objects and all(not item.is_managed and item.key in keys for item in objects):
            # Keep the name of the file, which may have more documents.
            header = _HEADER.match(part.text)
            texts.append((header[0] if header else "") + _REMOVED)
        else:
            texts.append(part.text)
    return "".join(texts)


def find_chart_folder(config: HelmConfig, chart: Chart, context: DispatchContext) -> str:
    """Return the chart's folder if it is in the pull request's repository, else ""."""
    address, head = config.repository, context.head
    if head is None or chart.root is None:
        return ""
    if isinstance(address, Url):
        is_own = address.repository == f"{head.owner}/{head.repo}".lower()
    else:
        is_own = address is None and context.side.source is not None
    return (
        config.chart.removeprefix("./").strip("/")
        if is_own and resolve_inside(chart.root, config.chart).is_dir()
        else ""
    )


def find_template_files(text: str, chart: Chart, folder: str) -> TemplateFiles:
    """Return the template of each object in helm's output, if it is a file in `folder`.

    Leaves out the templates of packed and pulled dependencies.
    """
    assert chart.root is not None, "the chart is in a repository"
    lines = text.split("\n")
    files: dict[tuple[str, str], str] = {}
    for document in load_documents(text, source=chart.name):
        # A document begins with `---`. Helm's comment is on the next line.
        comment = lines[document.line] if document.line < len(lines) else ""
        match document.value:
            case {"kind": str(kind), "metadata": {"name": str(name)}} if comment.startswith(
                _SOURCE
            ):
                path = f"{folder}/{comment.removeprefix(_SOURCE).partition('/')[2]}"
                if resolve_inside(chart.root, path).is_file():
                    files[kind, name] = path
            case _:
                pass
    return files


def add_files(results: Sequence[KindResult], files: TemplateFiles) -> tuple[KindResult, ...]:
    """Return the results with the template file of each change."""
    return tuple(
        replace(
            result,
            resources=tuple(
                replace(change, file=files.get((change.kind, change.name), ""))
                for change in result.resources
            ),
        )
        for result in results
    )
