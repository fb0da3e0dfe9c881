"""Flag an edit that the rendered targets override, if auto-detection may have missed another one.

    k8s/app/        replicas: 6 -> 0     taken for a base, but may be production
    k8s/staging/    replicas: 1          the only target, which doesn't change

"No changes" would rest on that guess, and so would `routine` beside a new image. So the edit of
such a *lower layer* needs review, unless a diff shows it. The same goes for a chart's defaults
below its values files. Files are compared by their fields, so comments and moves aren't edits.
"""

import posixpath
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence, Set
from typing import NamedTuple

from foretell.discovery.graph import SourceGraph
from foretell.discovery.layout import is_skipped
from foretell.discovery.overlays import is_included_overlay
from foretell.discovery.targets import build_graph
from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.kubernetes.sources.directories import KUSTOMIZATION_FILES
from foretell.kubernetes.sources.files import RepositoryFiles, RevisionTree, open_checkouts
from foretell.model.changed_file import ChangedFile
from foretell.model.rollup import TargetRollup
from foretell.planning.change import PlannedChange
from foretell.planning.fallback.draft import DraftReport
from foretell.planning.risk import is_routine_update
from foretell.system.isolation.sandbox import Isolation
from foretell.text.globs import matches_any
from foretell.text.nested import find_scalars, get_field
from foretell.text.paths import join
from foretell.text.yaml import load_documents

_WORD = re.compile(r"v?([\w.]++)")
_NOTE = (
    "no rendered object shows an edit of this file. It can still take effect if you also deploy "
    "the file in another way"
)


class _Readers(NamedTuple):
    """The targets that read a changed file."""

    sources: Set[tuple[str, ...]]  # a directory, followed by its values files
    are_guessed: bool


async def flag_overridden_files(
    change: PlannedChange, isolation: Isolation, draft: DraftReport
) -> tuple[ChangedFile, ...]:
    """Return the changed files, with a note on each lower layer whose edit no diff shows."""
    if change.lists_apps or not change.is_discovered:
        return draft.files

    # Any other change needs review anyway.
    changed = [rollup for rollup in draft.targets if rollup.has_changes is not False]
    if changed and not is_routine_update(changed):
        return draft.files

    targets_by_id = {rollup.target.id: rollup for rollup in draft.targets}
    readers_by_path = {}
    for file in draft.files:
        targets = [targets_by_id[id] for id in file.targets if id in targets_by_id]
        if targets and not matches_any(file.path, change.discovery.exclude):
            readers_by_path[file.path] = _summarize_readers(targets)
    if not readers_by_path:
        return draft.files

    resources = (resource for rollup in changed for resource in rollup.resources)
    fields = (field for resource in resources for field in resource.fields)
    shown = {word for field in fields for word in _WORD.findall(f"{field.old} {field.new}")}
    paths = await isolation.run(_find_overridden, change, readers_by_path, shown)
    return tuple(
        replace(file, is_overridden=True, is_only_input=False, note=file.note or _NOTE)
        if file.path in paths
        else file
        for file in draft.files
    )


def _summarize_readers(targets: Sequence[TargetRollup]) -> _Readers:
    uses = [use for rollup in targets for use in rollup.uses if use.paths]
    return _Readers(
        sources={tuple(map(join, use.paths)) for use in uses},
        are_guessed=not any(use.deployer for use in uses),
    )


def _find_overridden(
    change: PlannedChange, readers_by_path: dict[str, _Readers], shown_words: Set[str]
) -> set[str]:
    """Return the layers with an edited word that no diff has. Run this in the sandbox."""
    files = open_checkouts(change.changes.base, change.changes.head)
    graph, _ = build_graph(files, change.origin.url, change.discovery)
    layers = [
        path for path, readers in readers_by_path.items() if _is_lower_layer(graph, path, readers)
    ]
    old, new = (
        {path: Counter(_list_fields(files, tree, path)) for path in layers}
        for tree in files.revisions
    )
    removed = sum(old.values(), Counter[_Field]()) - sum(new.values(), Counter[_Field]())
    added = sum(new.values(), Counter[_Field]()) - sum(old.values(), Counter[_Field]())

    overridden = set()
    for path in layers:
        edited_words = defaultdict[str, set[str]](set)
        for field in (old[path] & removed) + (new[path] & added):
            edited_words[field.location] ^= set(_WORD.findall(field.value))
        if not all(words and words <= shown_words for words in edited_words.values()):
            overridden.add(path)
    return overridden


def _is_lower_layer(graph: SourceGraph, file: str, readers: _Readers) -> bool:
    """Return whether a file could be deployed without whatever the plan has put on top of it."""
    if readers.are_guessed:
        for directory, *values_files in readers.sources:
            *lower_layers, _ = join(directory, "values.yaml"), *values_files
            if file in lower_layers:
                return True

    layout = graph.layout
    rendered = {source[0] for source in readers.sources}
    kustomizations = graph.find_all_readers(file) & layout.kustomizations.keys()
    for path in kustomizations - layout.components - rendered:
        # Flux and Argo CD state which overlay they deploy, so its bases are only bases.
        is_part = any(path in graph.list_parts(directory) for directory in rendered)
        may_be_deployed = readers.are_guessed or not is_part or is_included_overlay(graph, path)
        if may_be_deployed and not is_skipped(f"{path}/"):
            return True
    return False


class _Field(NamedTuple):
    location: str  # the object and the path in it, but not the file
    value: str


def _list_fields(files: RepositoryFiles, tree: RevisionTree, path: str) -> Iterator[_Field]:
    """Yield the scalars of a YAML file, or the lines of any other."""
    content = tree.read(path) or b""
    directory, name = posixpath.split(path)
    try:
        documents = [document.value for document in load_documents(content, source=path)]
    except InvalidRequest:
        documents = [content.decode(errors="replace").splitlines()]

    for document in documents:
        identity = get_field(document, "kind"), get_field(document, "metadata", "name")
        for keys, value in find_scalars(document):
            if name in KUSTOMIZATION_FILES and keys[:1] == ("resources",):
                keys = keys[:1]  # their order doesn't matter
                if len(files.list_revisions(join(directory, str(value)))) == 1:
                    continue  # an added or removed file has fields of its own
            yield _Field(repr((identity, keys)), str(value))
