"""Interpret a change that edits `discovery.apps`, or the files that its entries name.

The list describes what is deployed, but deploys nothing itself. So an edit of the list changes
objects only if it gives a path other options or environments:

    The change...                            The plan...
    adds a path with its entry               shows its objects as added
    adds an entry for an existing path       compares the path's files, as if it had been listed
    edits an entry                           compares the old options with the new ones
    removes a path with its entry            shows its objects as deleted
    removes only the entry                   names the target that is no longer planned

Each of an entry's `releases` is compared on its own. A new one of a listed chart shows its objects
as added, and a removed one shows them as deleted if the change also removes its values file.
"""

from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import product

from foretell.discovery.apps import AppList
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.discovery.terraform.prepared_sources import SourceProblems
from foretell.errors import ForetellError
from foretell.frozen import Frozen, replace
from foretell.kubernetes.sources.files.both_revisions import BASE, HEAD, RepositoryFiles
from foretell.kubernetes.sources.set_values import list_placeholders
from foretell.text.nested import get_field
from foretell.text.paths import join
from foretell.text.yaml import load_documents

_Slot = tuple[str, str, str, str]
"""A target's path, key in `releases`, environment and cluster."""
_LOCAL_CHARTS = {Tool.HELM, Tool.APP_OF_APPS}


class ListProblems(Frozen):
    """Messages about the mistakes in a list.

    Attributes:
        new: The change causes them.
        preexisting: Both revisions have them.
        repaired: The change removes them from the list, but they're still in the target branch's.
        sources: The mistakes in `discovery.stacks.prepared`.
    """

    new: tuple[str, ...] = ()
    preexisting: tuple[str, ...] = ()
    repaired: tuple[str, ...] = ()
    sources: SourceProblems = SourceProblems()


class ListReview(Frozen):
    """The mistakes in the list, and how a change's list differs from the target branch's.

    Attributes:
        is_edited: Whether the change adds, edits or removes the list.
        dropped: A line of the report for each target that is renamed or no longer planned.
        new_targets: The identifiers of the targets that the target branch doesn't plan.
    """

    problems: ListProblems = ListProblems()
    is_edited: bool = False
    dropped: tuple[str, ...] = ()
    new_targets: frozenset[str] = frozenset()


def classify_problems(old: AppList | None, new: AppList | None) -> ListProblems:
    """Compare the mistakes of the base's list in the base with those of the head's in the head."""
    in_base = old.find_problems(BASE) if old else {}
    in_head = new.find_problems(HEAD) if new else {}
    without_edit = old.find_problems(HEAD) if old and in_base else {}
    repaired = (in_base.keys() & without_edit.keys()) - in_head.keys()
    return ListProblems(
        new=tuple(in_head[key] for key in sorted(in_head.keys() - in_base.keys())),
        preexisting=tuple(in_head[key] for key in sorted(in_head.keys() & in_base.keys())),
        repaired=tuple(in_base[key] for key in sorted(repaired)),
    )


def pair_targets(
    old: AppList | None, new: AppList, files: RepositoryFiles
) -> Iterator[DiscoveredTarget]:
    """Yield the head's targets under the `new` list, and the base's targets to compare them with.

    Args:
        old: The base's list. It's `new` itself if the change doesn't edit the list.
    """
    head_targets = _index_targets(new, HEAD)
    as_if_listed = _index_targets(new, BASE)
    old_targets = _index_targets(old, BASE) if old else {}
    old_paths = {target.path for target in old_targets.values()}
    unmatched = {slot: target for slot, target in old_targets.items() if slot not in head_targets}
    added = {slot: target for slot, target in head_targets.items() if slot not in old_targets}
    baselines = old_targets | _pop_release_predecessors(unmatched, added)

    for slot, target in head_targets.items():
        yield target

        baseline = baselines.get(slot) or _pop_predecessor(unmatched, target)
        is_repaired = baseline is not None and not _has_its_files(baseline, files)
        was_invalid = old is not None and (target.path, target.release) in old.errors
        is_newly_listed = baseline is None and (was_invalid or target.path not in old_paths)
        # A remote chart without values files leaves no trace of having been deployed.
        has_files = target.tool is not Tool.REMOTE_CHART or bool(target.input_files)
        if is_repaired or (is_newly_listed and has_files):
            baseline = as_if_listed.get(slot)

        # If a values file is missing in both revisions, the error must show as pre-existing.
        if baseline and (_has_its_files(baseline, files) or not _has_its_files(target, files)):
            # A new values file can make a chart an app of apps, and a deployment has one tool.
            are_charts = {baseline.tool, target.tool} <= _LOCAL_CHARTS
            yield replace(
                baseline,
                tool=target.tool if are_charts else baseline.tool,
                deployment=target.deployment,
                environment=target.environment,
                resource=target.resource,
                cluster=target.cluster,
                has_declared_name=target.has_declared_name,
            )

    without_edit = _index_targets(old, HEAD) if old else {}
    for slot, target in unmatched.items():
        still_exists = slot in without_edit and _has_its_files(without_edit[slot], files)
        if _has_its_files(target, files) and not still_exists:
            yield target


def _index_targets(apps: AppList, revision: int) -> dict[_Slot, DiscoveredTarget]:
    return {
        (target.path, target.release, target.environment, target.resource): target
        for target in apps.targets
        if target.revision == revision
    }


def _pop_release_predecessors(
    unmatched: dict[_Slot, DiscoveredTarget], added: dict[_Slot, DiscoveredTarget]
) -> dict[_Slot, DiscoveredTarget]:
    """Remove and return the old target of each added one, if either is in `releases`.

    Releases can share their chart and values files. So each key is tried for all targets before the
    next, or a new release could take the predecessor of another.
    """
    keys: list[Callable[[DiscoveredTarget], Hashable]] = [
        lambda one: (one.names, one.tool),  # the chart has moved
        lambda one: (one.path, one.cluster, one.release_name, one.namespace),  # another key
        lambda one: (one.path, one.files, one.release_name, one.namespace),  # another cluster
        lambda one: (one.path, one.files, one.deployment),  # that, and another namespace
    ]
    predecessors = {}
    for key, (slot, target) in product(keys, added.items()):
        if slot in predecessors:
            continue
        for old_slot, candidate in unmatched.items():
            if (target.release or candidate.release) and key(candidate) == key(target):
                predecessors[slot] = unmatched.pop(old_slot)
                break
    return predecessors


def _pop_predecessor(
    unmatched: dict[_Slot, DiscoveredTarget], target: DiscoveredTarget
) -> DiscoveredTarget | None:
    """Remove and return the old target that only differs in its path, or only in its names."""
    keys: list[Callable[[DiscoveredTarget], Hashable]] = [
        lambda other: (other.names, other.tool),
        _identify_source,
    ]
    for key in keys:
        for slot, candidate in unmatched.items():
            if key(candidate) == key(target):
                return unmatched.pop(slot)
    return None


def _identify_source(target: DiscoveredTarget) -> Hashable:
    return target.path, target.release, target.input_files, target.helmfile_environment


def _has_its_files(target: DiscoveredTarget, files: RepositoryFiles) -> bool:
    return files.revisions[target.revision].files.issuperset(target.input_files)


def follow_renames(
    original: Sequence[DiscoveredTarget],
    edited: Sequence[DiscoveredTarget],
    files: RepositoryFiles,
    *,
    has_rules: bool,
) -> Iterator[DiscoveredTarget]:
    """Yield the `original` list's targets, at the paths to which the `edited` one follows them.

    Otherwise, a change that renames a path or a values file would seem to delete it. Names and
    options stay those of the original entry, so that the edited one can't mask a change. It
    may only borrow a new placeholder.

    Args:
        has_rules: Whether policy rules may apply, from which a new values file could hide an edit.
    """
    new_by_identifier = {target.identifier: target for target in edited if target.revision == HEAD}
    new_by_old_source = {
        _identify_source(target): new_by_identifier.get(target.identifier)
        for target in edited
        if target.revision == BASE
    }
    in_head = {target.identifier for target in original if target.revision == HEAD}
    follow = partial(_follow_input_files, files=files, has_rules=has_rules)

    for old in original:
        new = new_by_identifier.get(old.identifier) or new_by_old_source.get(_identify_source(old))
        if not (old.is_listed and new and new.is_listed):
            yield old
            continue

        old = replace(old, borrowed_placeholders=_list_new_placeholders(old, new, files))
        if old.revision == HEAD:
            yield follow(old, new)
        else:
            yield old
            if old.identifier not in in_head and old.path != new.path and old.tool is new.tool:
                yield follow(_move(old, new), new)


def _list_new_placeholders(
    old: DiscoveredTarget, new: DiscoveredTarget, files: RepositoryFiles
) -> tuple[str, ...]:
    """Return the keys that an entry adds to `placeholders`, and that its files don't set.

    A placeholder overrides the `new` entry's files, so no policy rule would see such a value.
    """
    paths = list_placeholders(new.values) - list_placeholders(old.values)
    adds_template = any(file.endswith(".gotmpl") for file in set(new.files) - set(old.files))
    if not paths or adds_template:  # a helmfile's template may set any key
        return ()

    for file in new.files:
        with suppress(ForetellError):  # the entry's own render reports an invalid file
            for document in load_documents(files.revisions[HEAD].read(file) or b"", source=file):
                paths = {path for path in paths if get_field(document.value, *path) in (None, "")}
    return tuple(sorted(set(map(".".join, paths)).difference(new.set_files)))


def _move(old: DiscoveredTarget, new: DiscoveredTarget) -> DiscoveredTarget:
    """Return the head's version of `old` at the path of `new`, with the values files inside it."""
    prefix = f"{old.path}/" if old.path else ""

    def move(file: str) -> str:
        return join(new.path, file.removeprefix(prefix)) if file.startswith(prefix) else file

    return replace(
        old,
        revision=HEAD,
        path=new.path,
        files=tuple(map(move, old.files)),
        set_files={key: move(file) for key, file in old.set_files.items()},
        exclude=new.exclude,
    )


def _follow_input_files(
    old: DiscoveredTarget, new: DiscoveredTarget, files: RepositoryFiles, *, has_rules: bool
) -> DiscoveredTarget:
    """Return `old`, with a file of `new` in the place of each renamed one."""
    base, head = files.revisions
    deleted = {file for file in old.input_files if file in base.files and file not in head.files}
    added = {file for file in new.input_files if file not in old.input_files}

    # A file with other content could undo an edit of the chart, or of another values file.
    inputs = {*old.input_files, *files.list_files(old.path)} - deleted - added
    needs_copy = has_rules and any(map(files.has_changed, inputs))

    def follow(old_files: Sequence[str], new_files: Sequence[str]) -> tuple[str, ...]:
        candidates = [file for file in new_files if file in added]
        successors = {}
        for file in filter(deleted.__contains__, old_files):
            copies = (copy for copy in candidates if head.read(copy) == base.read(file))
            successors[file] = next(copies, "")
        if not needs_copy:
            unmatched = (file for file in candidates if file not in successors.values())
            successors = {file: copy or next(unmatched, "") for file, copy in successors.items()}
        return tuple(filter(None, (successors.get(file, file) for file in old_files)))

    set_files = {
        key: successor
        for key, file in old.set_files.items()
        for successor in follow([file], [new.set_files.get(key, "")])
    }
    return replace(old, files=follow(old.files, new.files), set_files=set_files)


def compare_targets(
    original: Sequence[DiscoveredTarget], edited: Sequence[DiscoveredTarget]
) -> ListReview:
    """Compare the Kubernetes targets that the two inventories give for the same revisions."""
    old = {target.identifier: target for target in original}
    new = {target.identifier: target for target in edited}
    new_targets = {
        key for key, target in new.items() if key not in old or old[key].path != target.path
    }

    candidates = [new[key] for key in sorted(new_targets)]
    successors = {_identify_source(target): target for target in candidates}
    in_same_cluster = {(_identify_source(target), target.cluster): target for target in candidates}
    dropped = []
    for target in original:
        kept = new.get(target.identifier)
        if target.revision != HEAD or (kept and kept.path == target.path):
            continue
        identity = _identify_source(target)
        successor = successors.get(identity)
        if target.cluster is not None:
            successor = in_same_cluster.get((identity, target.cluster), successor)
        outcome = f"becomes {successor.title}" if successor else "is no longer planned"
        source = " with ".join((target.path or ".", *target.files[-1:]))
        dropped.append(f"the target {target.title} ({source}) {outcome}")

    return ListReview(
        is_edited=True, dropped=tuple(sorted(dropped)), new_targets=frozenset(new_targets)
    )
