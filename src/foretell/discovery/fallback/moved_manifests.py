"""Group the plain manifests between which a change moves objects.

A fallback renders each manifest on its own. If `setup/a.yaml` is renamed to `setup/b.yaml`, its
objects would then show as added. So such files share one target, which both revisions have.
"""

import posixpath
from collections import defaultdict
from collections.abc import Collection, Sequence

from foretell.discovery.guess.clusters import read_manifests
from foretell.discovery.guess.environments import PathTargetBuilder
from foretell.discovery.guess.manifest_directories import ManifestDirectories
from foretell.discovery.guess.targets import find_directory
from foretell.discovery.target import DiscoveredTarget
from foretell.frozen import replace
from foretell.kubernetes.sources.files.both_revisions import RepositoryFiles, RevisionTree
from foretell.text.nested import get_field


def build_shared_targets(
    builder: PathTargetBuilder, changed_files: Collection[str]
) -> dict[str, list[DiscoveredTarget]]:
    """Map each manifest that an object leaves or enters to the targets of its directory."""
    manifests = [
        file
        for file in builder.layout.manifests
        if file in changed_files
        and not builder.graph.list_readers(file)
        and not builder.is_excluded(file)
    ]
    directories = set(map(posixpath.dirname, manifests))
    groups = defaultdict[str, list[str]](list)
    for file in manifests:
        if directory := find_directory(file, directories):
            groups[directory].append(file)

    targets_by_file: dict[str, list[DiscoveredTarget]] = {}
    for directory, group in groups.items():
        if moved := _select_moved(builder.layout.files, group):
            exclude = ManifestDirectories(builder, ()).list_exclusions(
                directory, keep=moved, within=moved
            )
            guesses = builder.build(directory)
            targets = [replace(guess, exclude=exclude) for guess in guesses]
            targets_by_file |= dict.fromkeys(moved, targets)
    return targets_by_file


def _select_moved(files: RepositoryFiles, manifests: Sequence[str]) -> set[str]:
    old = {file: _read_objects(files.sides.base_or_head, file) for file in manifests}
    new = {file: _read_objects(files.sides.head_or_base, file) for file in manifests}
    removed = {obj for file in manifests for obj in old[file] - new[file]}
    moved = removed.intersection(obj for file in manifests for obj in new[file] - old[file])
    return {file for file in manifests if moved & (old[file] ^ new[file])}


def _read_objects(revision: RevisionTree, file: str) -> set[tuple[str, str]]:
    """Return the kind and name of each object."""
    objects = set()
    for manifest in read_manifests(revision, file):
        if name := get_field(manifest, "metadata", "name"):
            objects.add((str(get_field(manifest, "kind")), str(name)))
    return objects
