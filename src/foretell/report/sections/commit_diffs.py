"""Choose and title the diffs of a commit's report.

    @@ Deployment shop/web on prod · containers[web] @@
    -  image: web:1.8.2
    +  image: web:1.9.0
    # The same in Deployment api on staging.

Every changed object is named once: by a diff, by an alert if it's deleted, or in a folded list.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from foretell.frozen import replace
from foretell.model.plan import TargetId
from foretell.model.results.change import DEPLOYER_KINDS, Action, Effect, Impact, ResourceChange
from foretell.model.results.impact import is_metadata
from foretell.model.results.result import UNRENDERED, VALUES
from foretell.model.results.version_fields import NewVersions
from foretell.model.status.rollup import TargetRollup
from foretell.report.changes.change_groups import SharedChange
from foretell.report.changes.destinations import (
    MAX_NAMESPACES,
    Destinations,
    NameGroup,
    Scopes,
    has_own_namespace,
)
from foretell.report.changes.quoting import format_code
from foretell.report.changes.sentences import name_object, wrap_names
from foretell.report.changes.target_status import is_stack
from foretell.report.changes.updates import changes_only_versions
from foretell.report.diffs.diff_groups import DiffGroup, list_brief_tags
from foretell.report.sections.deletions import is_deleted_or_kept
from foretell.report.sections.findings import FindingLine
from foretell.text.diff.hunks import Hunk, Patch, remove_header
from foretell.text.stages import is_production
from foretell.text.wording import format_count, join_names

_MAX_INPUT_LINES = 15
_MAX_FILES = 5
_CIPHERTEXT = re.compile(
    r"(ENC\[AES256_GCM,data:[\w+/=]{0,8})[\w+/=]*+,iv:[\w+/=]++,tag:[\w+/=]++,type:[a-z]++(?=\])"
    r"|\b(Ag[A-D][\w+/]{9})[\w+/]{670,}+=*+",
    re.ASCII,
)
"""Matches a value of SOPS or Sealed Secrets, and captures its start."""
_CONTAINER_IN_HEADING = re.compile(r"\A(.{0,200}?[cC]ontainers)\[[\w-]++\]")


def changes_only_version_labels(change: ResourceChange, versions: NewVersions) -> bool:
    """Return whether only labels and annotations change, and only to repeat a new version."""
    # Always show the deployer, which sets the version, and everything that Terraform prints.
    if change.kind in DEPLOYER_KINDS or change.plan_text:
        return False
    is_only_metadata = all(is_metadata(field.path) for field in change.fields)
    return is_only_metadata and changes_only_versions(change, versions)


def list_omitted_inputs(changes: Sequence[SharedChange]) -> list[SharedChange]:
    """Return the changes of Helm values and input files that get no diff.

    Files are shown only for targets without a render, if they're short and no rendered object has
    a diff. A deployer doesn't count: it's only another input.
    """
    inputs = [shared for shared in changes if _is_input(shared.change)]
    needed = list(filter(_replaces_render, inputs))
    objects = (shared.change for shared in changes if shared.change.is_object)
    has_render = any(
        change.diff and change.kind not in DEPLOYER_KINDS and not is_deleted_or_kept(change)
        for change in objects
    )
    line_count = sum(remove_header(shared.change.diff).count("\n") for shared in needed)
    shown = set() if has_render or line_count > _MAX_INPUT_LINES else set(needed)
    return [shared for shared in inputs if shared not in shown]


def _is_input(change: ResourceChange) -> bool:
    is_helm_values = not change.is_object and change.impact is Impact.NONE
    return is_helm_values or change.result_kind == UNRENDERED


def _replaces_render(shared: SharedChange) -> bool:
    """Return whether a change comes from edited files, and is of a target that has no render."""
    return any(_is_only_evidence(shared.change, rollup) for rollup in shared.targets)


def _is_only_evidence(change: ResourceChange, rollup: TargetRollup) -> bool:
    objects = (other for other in rollup.resources if other.kind not in DEPLOYER_KINDS)
    has_render = any(other.action is not Action.NO_OP for other in objects)
    return change.result_kind == UNRENDERED and bool(rollup.changed_files) and not has_render


def _list_files_to_name(change: ResourceChange, rollup: TargetRollup) -> Iterable[str]:
    """A helmfile's release has one diff of its merged values, which any of the files may cause."""
    if change.name in rollup.changed_files:
        return [change.name] if _is_only_evidence(change, rollup) else ()
    return rollup.changed_files if change.result_kind == UNRENDERED else ()


def name_omitted_inputs(
    alerts: Iterable[FindingLine], omitted: Iterable[SharedChange]
) -> Iterator[FindingLine]:
    """Add the files without a diff to the first alert that says why their target has no render."""
    paths_by_target = defaultdict[TargetId, set[str]](set)
    for shared in omitted:
        for rollup in shared.targets:
            paths_by_target[rollup.target.id].update(_list_files_to_name(shared.change, rollup))

    for line in alerts:
        targets = line.targets if line.label in ("Error", "Unknown") else ()
        paths = {path for one in targets for path in paths_by_target.pop(one.target.id, ())}
        if names := [format_code(path, limit=len(path)) for path in sorted(paths)]:
            line = line._replace(items=(*line.items, f"Changed: {join_names(names, _MAX_FILES)}"))
        yield line


def title_diffs(
    groups: Sequence[DiffGroup], destinations: Destinations, implied: Scopes | None
) -> Iterator[DiffGroup]:
    """Yield each diff with the name of its object, and with the other objects in its last lines.

    Args:
        implied: The destinations that need no mention, because the headline names them.
    """
    for group in groups:
        first, *statements = _list_objects(group, destinations)
        name, covered = _name_first_object(group, first, destinations)
        title = _add_tags(name, group, first, destinations)
        if group.changes[0].change.result_kind != UNRENDERED:
            title += destinations.locate_unless(first.targets, implied)

        rest = [name for name in first.names if name not in covered]
        others = []
        for names, targets in (NameGroup(rest, first.targets), *statements):
            lines = wrap_names(names)
            where = destinations.locate_unless(targets, implied)
            if lines[1:]:
                count = format_count(len(names), "other object")
                others += [f"{group.similarity} in {count}{where}:", *lines]
            elif names:
                others.append(f"{group.similarity} in {lines[0]}{where}.")

        is_plan = all(map(is_stack, first.targets))
        patch = group.patch if is_plan else _shorten_ciphertext(group.patch)
        is_one_object = covered == {destinations.name_object(_list_copies(group)[0])}
        yield replace(
            group,
            title=_unquote(title),
            others=tuple(map(_unquote, others)),
            patch=patch if is_one_object else _remove_names(patch, group),
            target_names=(),
        )


def _list_copies(group: DiffGroup) -> list[ResourceChange]:
    return [variant.change for shared in group.changes for variant in shared.variants.values()]


def _list_objects(group: DiffGroup, destinations: Destinations) -> list[NameGroup]:
    return destinations.group_by_scopes(
        (destinations.name_object(shared.variants[rollup.target.id].change), rollup)
        for shared in group.changes
        for rollup in shared.targets
    )


def _name_first_object(
    group: DiffGroup, first: NameGroup, destinations: Destinations
) -> tuple[str, set[str]]:
    """Return a title such as "Deployment shop/web", and the `first.names` that it stands for."""
    change = group.changes[0].change
    name = first.names[0]
    if not change.is_object:
        return "Helm values" if change.result_kind == VALUES else change.name, {name}

    namesakes = _list_namesakes(group)
    is_pattern = name != destinations.name_object(change)  # such as `web-<env>`
    if is_pattern:
        return name, {name}
    if all(copy.key == change.key for copy, _ in namesakes):
        return name_object(change, with_namespace=has_own_namespace(change.key)), {name}

    namesakes = [pair for pair in namesakes if destinations.name_object(pair[0]) in first.names]
    names = {destinations.name_object(copy) for copy, _ in namesakes}
    if len(names) < 2:
        return name, {name}
    if len(names) > MAX_NAMESPACES:  # the others follow in "The same in"
        production = (copy for copy, _ in namesakes if is_production(copy.namespace))
        name = next(map(destinations.name_object, production), name)
        return name, {name}
    where = destinations.locate_namespaces((copy.key, rollup) for copy, rollup in namesakes)
    return name_object(change) + where, names


def _list_namesakes(group: DiffGroup) -> list[tuple[ResourceChange, TargetRollup]]:
    """Return the copies of the first object, in all namespaces and on all targets."""
    key = group.changes[0].change.key.short
    return [
        (shared.variants[rollup.target.id].change, rollup)
        for shared in group.changes
        for rollup in shared.targets
        if shared.change.key.short == key
    ]


def _add_tags(name: str, group: DiffGroup, first: NameGroup, destinations: Destinations) -> str:
    """Return a title such as "Deployment shop/web (new)" or "values.yaml (changed input)"."""
    change = group.changes[0].change
    copies = [copy for copy, _ in _list_namesakes(group)]
    tags = ["new"] if change.effect is Effect.CREATED and "new target" not in change.tags else []
    tags += list_brief_tags(change)
    # A hub's clusters are named here, unless the destinations already tell them apart.
    clusters = sorted({copy.cluster for copy in copies} - {""})
    is_only_one = len(clusters) == 1 and all(copy.cluster for copy in copies)
    if is_only_one or len(clusters) > len(destinations.list_names(first.targets)):
        tags.append(f"cluster {join_names(clusters)}")
    return f"{name} ({', '.join(tags)})" if tags else name


def _remove_names(patch: Patch, group: DiffGroup) -> Patch:
    """Remove the first object's name from the headers, and its container's if others differ."""
    paths = {tuple(field.path for field in copy.fields) for copy in _list_copies(group)}
    hunks = patch.hunks
    if len(paths) > 1:
        hunks = tuple(Hunk.read(_CONTAINER_IN_HEADING.sub(r"\1", hunk.text)) for hunk in hunks)
    return Patch("--- current\n+++ proposed\n", hunks)


def _unquote(text: str) -> str:
    """A diff isn't Markdown, so keep backticks only to delimit a name with spaces."""
    return re.sub(r"`([^`]*+)`", lambda match: match[0] if " " in match[1] else match[1], text)


def _shorten_ciphertext(patch: Patch) -> Patch:
    """Cut each ciphertext to its start, unless another one has the same start."""
    ciphertexts_by_start = defaultdict[str, set[str]](set)
    for match in _CIPHERTEXT.finditer(str(patch)):
        ciphertexts_by_start[match[1] or match[2]].add(match[0])

    def shorten(match: re.Match[str]) -> str:
        start = match[1] or match[2]
        return f"{start}…" if len(ciphertexts_by_start[start]) == 1 else match[0]

    hunks = (hunk._replace(text=_CIPHERTEXT.sub(shorten, hunk.text)) for hunk in patch.hunks)
    return patch.with_hunks(hunks)
