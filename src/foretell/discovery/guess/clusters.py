"""Assign plain manifests to clusters, by the Flux and Argo CD objects among them.

A directory of manifests is usually applied to one cluster. But a cluster can't have two different
objects of the same name, so such *rivals* belong to different clusters:

    argocd/root-dev.yaml     Application `root` for apps/dev      the cluster `dev`
    argocd/root-prod.yaml    Application `root` for apps/prod     the cluster `prod`
    argocd/jobs-prod.yaml    Application `jobs`                   `prod`, by its file name
    argocd/tools.yaml        Application `tools`                  a target without a cluster name
    argocd/project.yaml      AppProject                           all three, as each may need it

Policies select targets by name, so only the base decides where its files belong. A file that the
change edits or moves keeps its cluster.
"""

import posixpath
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import pairwise, product
from typing import NamedTuple

from foretell.discovery.names import PathNames, is_stage, read_names
from foretell.discovery.scan.graph import SourceGraph
from foretell.errors import InvalidRequest
from foretell.frozen import Frozen
from foretell.kubernetes.sources.files.both_revisions import RevisionTree
from foretell.model.plan import JsonObject
from foretell.text.nested import get_field, get_map, get_maps
from foretell.text.stages import rank_stage
from foretell.text.yaml import load_documents

_INPUT_FIELDS = {
    "Application": ("source", "sources"),
    "ApplicationSet": ("generators", "template"),
    "HelmRelease": ("chart", "values", "valuesFrom"),
    "Kustomization": ("path", "postBuild", "patches", "components", "images"),
    "ResourceSet": ("inputs", "resources", "resourcesTemplate"),
}
"""The fields of each deployer's `spec` that have its paths and values."""
_WORD = re.compile(r"[a-z\d]++")

_Identity = tuple[str, ...]  # the kind, namespace and name
_Deployers = dict[_Identity, JsonObject]
"""The paths and values of each deployer in one file."""


class ManifestCluster(NamedTuple):
    """The target of some manifests.

    Attributes:
        path: Their directory or file before the change.
        label: Distinguishes the clusters of one directory, as `prod` does, or is "".
    """

    path: str
    label: str = ""

    @property
    def names(self) -> PathNames:
        names = read_names(self.path)
        if self.label in ("", names.environment):
            return names
        if not names.environment:
            return PathNames(names.deployment, self.label)
        cluster = f"{names.cluster or names.environment}-{self.label}"
        return PathNames(names.deployment, names.environment, cluster)


def assign_clusters(
    graph: SourceGraph, paths: Mapping[str, str]
) -> dict[ManifestCluster, list[str]]:
    """Return the manifests of each cluster.

    Args:
        paths: For each manifest, the directory or file that it's planned with.
    """
    revisions = graph.layout.files.sides
    files = [file for file in paths if file in graph.layout.gitops_objects]
    base = _read_deployers(revisions.base_or_head, files)
    head = _read_deployers(revisions.head_or_base, files)
    clusters = _assign_deployers(graph, base, paths, known={})

    # A file's *home* is its `ManifestCluster.path`. A directory that only the head has, and that a
    # deployer moves into, continues the deployer's old directory.
    origins = _MoveFinder(graph, base, head, paths, clusters).find_origins()
    old_paths = {path for file, path in paths.items() if file in revisions.base_or_head.files}
    renamed = {
        paths[new]: paths[old] for new, old in origins.items() if paths[new] not in old_paths
    }
    homes = {file: renamed.get(path, path) for file, path in paths.items()}
    for new, old in origins.items():
        homes[new] = paths[old]
        clusters[new] = clusters[old]
    clusters = _assign_deployers(graph, head, homes, known=clusters)

    clusters_by_path = defaultdict[str, set[ManifestCluster]](set)
    for cluster in clusters.values():
        clusters_by_path[cluster.path].add(cluster)

    manifests = defaultdict(list)
    for file, home in homes.items():
        neighbors = sorted(clusters_by_path[home]) or [ManifestCluster(home)]
        named = clusters.get(file) or _find_named_cluster(file, neighbors)
        for cluster in [named] if named else neighbors:
            manifests[cluster].append(file)
    return manifests


def read_manifests(revision: RevisionTree, file: str) -> Iterator[object]:
    """Yield the objects in a file, including the items of a list."""
    with suppress(InvalidRequest):  # the plan reports an invalid file
        for document in load_documents(revision.read(file) or b"", source=file):
            yield from get_maps(document.value, "items") or [document.value]


def _read_deployers(revision: RevisionTree, files: Sequence[str]) -> dict[str, _Deployers]:
    deployers = defaultdict[str, _Deployers](dict)
    for file in files:
        for manifest in read_manifests(revision, file):
            kind = str(get_field(manifest, "kind"))
            metadata = get_map(manifest, "metadata")
            identity = kind, str(metadata.get("namespace")), str(metadata.get("name"))
            spec = get_map(manifest, "spec")
            if keys := _INPUT_FIELDS.get(kind):
                deployers[file][identity] = {key: spec.get(key) for key in keys}
    return dict(deployers)


class _MoveFinder(Frozen):
    """Finds the deployers that move to a new file, but stay in their cluster.

    Attributes:
        paths: The directory or file that each manifest is planned with.
        clusters: Those of the base's files.
    """

    graph: SourceGraph
    base: Mapping[str, _Deployers]
    head: Mapping[str, _Deployers]
    paths: Mapping[str, str]
    clusters: Mapping[str, ManifestCluster]

    def find_origins(self) -> dict[str, str]:
        """Map each new file to the old file of its deployers. They may have been edited too."""
        removed = {file: self.base[file].keys() - self.head.get(file, {}) for file in self.base}
        moves = [
            (old, new)
            for old, new in product(self.base, sorted(self.head.keys() - self.base.keys()))
            if not removed[old].isdisjoint(self.head[new]) and self._keeps_cluster(old, new)
        ]

        origins = {}
        for old, new in sorted(moves, key=self._rate_similarity, reverse=True):
            if new not in origins and not removed[old].isdisjoint(self.head[new]):
                origins[new] = old
                removed[old].difference_update(self.head[new])
        return origins

    def _rate_similarity(self, move: tuple[str, str]) -> tuple[bool, int]:
        old, new = move
        shared_words = set(_split_words(old)).intersection(_split_words(new))
        return self.base[old] == self.head[new], len(shared_words)

    def _keeps_cluster(self, old: str, new: str) -> bool:
        """A wrong True would report a promotion to another cluster as "No changes"."""
        destinations = zip(_read_destination(old), _read_destination(new), strict=True)
        if any(before and after and before != after for before, after in destinations):
            return False
        if self.paths[old] == self.paths[new]:
            return True

        # It joins the deployers of its new directory, unless it has a rival among them.
        residents = [file for file in self.base if self.paths[file] == self.paths[new]]
        if residents:
            return any(self.head[new].keys() & self.base[file].keys() for file in residents)

        # An ordinary application that leaves the others behind may be going to a new cluster.
        is_app_of_apps = any(map(self.graph.list_deployed, self.graph.list_deployed(old)))
        leaves_others = any(self.clusters.get(file) == self.clusters[old] for file in self.head)
        return is_app_of_apps or not leaves_others


def _read_destination(file: str) -> tuple[object, ...]:
    """Return the parts of a path that name a cluster. Each is empty if the path lacks it."""
    stages = {rank_stage(word) for word in _split_words(file) if is_stage(word)}
    return read_names(file).environment, read_names(posixpath.dirname(file)).cluster, stages


def _assign_deployers(
    graph: SourceGraph,
    deployers: Mapping[str, _Deployers],
    homes: Mapping[str, str],
    known: Mapping[str, ManifestCluster],
) -> dict[str, ManifestCluster]:
    """Return `known`, with a cluster for each further file of one revision."""
    clusters = dict(known)
    for rivals in _find_rivals(graph, deployers, homes):
        for file, label in _label_rivals(rivals).items():
            cluster = ManifestCluster(homes[file], label)
            if any(clusters.get(rival) == cluster for rival in rivals):
                cluster = ManifestCluster(homes[file], file)
            clusters.setdefault(file, cluster)

    labeled = sorted({cluster for cluster in clusters.values() if cluster.label})
    for file in deployers:
        neighbors = [cluster for cluster in labeled if cluster.path == homes[file]]
        clusters.setdefault(
            file, _find_named_cluster(file, neighbors) or ManifestCluster(homes[file])
        )
    return clusters


def _find_rivals(
    graph: SourceGraph, deployers: Mapping[str, _Deployers], homes: Mapping[str, str]
) -> Iterator[dict[str, JsonObject]]:
    """Yield the differing paths and values of a deployer that one directory has several times."""
    definitions = defaultdict[tuple[str, _Identity], dict[str, JsonObject]](dict)
    for file, in_file in deployers.items():
        directory = homes[file] if "/" in file else ""  # top-level files are planned one by one
        for identity, inputs in in_file.items():
            definitions[directory, identity][file] = inputs

    for inputs_by_file in definitions.values():
        if len(inputs_by_file) == 1:
            continue
        # A bootstrap Application often deploys another version of itself, to the same cluster.
        deployed = set[str]()
        for file in inputs_by_file:
            deployed |= graph.find_reach(file).paths - {file}
        rivals = {file: inputs for file, inputs in inputs_by_file.items() if file not in deployed}
        if any(one != other for one, other in pairwise(rivals.values())):
            yield rivals


def _label_rivals(rivals: Mapping[str, JsonObject]) -> dict[str, str]:
    """Name each file's cluster after the words that distinguish the file, or else its paths.

    >>> _label_rivals({"root.yaml": {"path": "apps/dev"}, "root-2.yaml": {"path": "apps/qa"}})
    {'root.yaml': 'dev', 'root-2.yaml': 'qa'}
    """
    directory = posixpath.commonpath(list(rivals))
    stems = [posixpath.splitext(file.removeprefix(f"{directory}/"))[0] for file in rivals]
    # Values aren't candidates, because they may be secrets.
    paths = [str(get_field(spec.get("source") or spec, "path") or "") for spec in rivals.values()]

    candidates = [_remove_common_words(stems), _remove_common_words(paths), stems, list(rivals)]
    usable = [labels for labels in candidates if len(set(labels) - {""}) == len(rivals)]
    labels = next((labels for labels in usable if all(map(is_stage, labels))), usable[0])
    return dict(zip(rivals, labels, strict=True))


def _remove_common_words(texts: Sequence[str]) -> list[str]:
    """Return each text without the words that all have, except for a stage such as `prod`."""
    all_words = [_split_words(text) for text in texts]
    common = {word for word in set(all_words[0]).intersection(*all_words) if not is_stage(word)}
    return ["-".join(word for word in words if word not in common) for words in all_words]


def _find_named_cluster(file: str, clusters: Sequence[ManifestCluster]) -> ManifestCluster | None:
    """Return the cluster with the longest label that occurs in a file's path."""
    named = []
    for cluster in clusters:
        words = "-".join(_split_words(file.removeprefix(cluster.path)))
        if cluster.label and f"-{cluster.label}-" in f"-{words}-":
            named.append(cluster)
    return max(named, key=lambda cluster: len(cluster.label), default=None)


def _split_words(text: str) -> list[str]:
    return _WORD.findall(text.lower())
