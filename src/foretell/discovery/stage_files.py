"""Find the directories that have a file for each stage, where each stage is a cluster (ADR 61).

    argocd/web-dev.yaml     Application `web-dev` for charts/web, in the namespace `shop`
    argocd/web-prod.yaml    Application `web-prod` for the same path and namespace

Names alone prove nothing, because stages often share a cluster. But these two would overwrite each
other. Only the base is evidence, so a conflict that a change introduces is still reported.
"""

import posixpath
import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress

from foretell.discovery.graph import SourceGraph
from foretell.discovery.names import is_stage, read_names
from foretell.errors import InvalidRequest
from foretell.kubernetes.sources.files import RevisionTree
from foretell.text.nested import get_field, get_map, get_maps
from foretell.text.yaml import load_documents

_WORD = re.compile(r"(?:(?:pre|non)-)?[a-z\d]++")


def find_stage_clusters(graph: SourceGraph, homes: Mapping[str, str]) -> dict[str, set[str]]:
    """Return the stages of each such directory. `homes` has the directory of each manifest."""
    # The files of a *family* have the same name, except for the stage.
    families = defaultdict[tuple[str, ...], dict[str, str]](dict)
    for file, home in homes.items():
        words = _WORD.findall(posixpath.splitext(posixpath.basename(file))[0].lower())
        stages = [word for word in words if is_stage(word.rpartition("-")[2])]
        if len(stages) == 1 and posixpath.dirname(file) == home:
            words.remove(stages[0])
            families[home, *words][file] = stages[0]

    base = graph.layout.files.sides.earliest
    old_words = defaultdict[str, set[str]](set)
    for file in homes.keys() & base.files:
        old_words[homes[file]].update(_WORD.findall(file.lower()))

    stages_by_home = defaultdict[str, set[str]](set)
    divided = set()
    for (home, *_), family in families.items():
        if len(set(family.values())) == 1 or read_names(home).environment:
            continue
        # A change can add a stage, unless that would take existing files out of their clusters.
        stages_by_home[home].update(set(family.values()) - old_words[home])
        old_stages = {stage for file, stage in family.items() if file in base.files}
        if len(old_stages) > 1:
            stages_by_home[home].update(old_stages)

        undeployed = [file for file in family if not graph.find_deployers(file)]
        if home not in divided and _have_conflict(base, undeployed):
            divided.add(home)
    return {home: stages_by_home[home] for home in divided}


def read_manifests(revision: RevisionTree, file: str) -> Iterator[object]:
    """Yield the objects in a file, including the items of a list."""
    with suppress(InvalidRequest):  # the plan reports an invalid file
        for document in load_documents(revision.read(file) or b"", source=file):
            yield from get_maps(document.value, "items") or [document.value]


def _have_conflict(base: RevisionTree, files: Collection[str]) -> bool:
    first_definitions: dict[str, tuple[str, object]] = {}
    for file in files:
        for manifest in read_manifests(base, file):
            for key in map(repr, _list_exclusive_keys(manifest)):
                other_file, other = first_definitions.setdefault(key, (file, manifest))
                if other_file != file and other != manifest:
                    return True
    return False


def _list_exclusive_keys(manifest: object) -> Iterator[tuple[object, ...]]:
    """Yield the keys that two different objects of one cluster can't share."""
    kind = get_field(manifest, "kind")
    if name := get_field(manifest, "metadata", "name"):
        yield kind, get_field(manifest, "metadata", "namespace"), name
    if kind != "Application":
        return

    spec = get_map(manifest, "spec")
    destination = get_map(spec, "destination")
    server = destination.get("server") or destination.get("name")
    for source in get_maps(spec, "sources") or [get_map(spec, "source")]:
        if source.get("path"):
            path = posixpath.normpath(str(source["path"]))
            namespace = destination.get("namespace")
            yield server, namespace, source.get("repoURL"), path, source.get("directory")
