"""Find the *roots*: the deployed charts, directories and files that no other path deploys.

    clusters/prod/      root: a Flux cluster, which deploys apps/web
    apps/web/           not a root: it's planned through clusters/prod, with the right values
    apps/draft/         not a root: Flux deploys its neighbors, so it's probably disabled
    charts/tool/        root: nothing refers to it, so it's probably deployed by hand or by CI

The first step handles *deployers*: paths whose Flux, Argo CD or helmfile objects point to other
paths, in any revision. The second step handles the remaining *leaves*, which point to nothing.
"""

import posixpath
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import NamedTuple

from foretell.discovery.guess.overlays import (
    is_base_of_other_environment,
    is_disabled_part,
    is_included_overlay,
)
from foretell.discovery.scan.graph import Reach, SourceGraph
from foretell.discovery.scan.layout import RepositoryLayout, is_skipped
from foretell.frozen import Frozen
from foretell.kubernetes.sources.files.both_revisions import is_within
from foretell.text.paths import list_parents


class Roots(Frozen):
    """The roots of a repository.

    Attributes:
        paths: The roots, except for helmfiles, which are in `layout.helmfiles.roots`.
        deployed: The paths that Flux, Argo CD and helmfile objects point to.
        parts: The bases, patches and dependencies that are rendered as a part of another path.
    """

    paths: list[str]
    deployed: set[str]
    parts: set[str]


def find_roots(graph: SourceGraph, exports: Set[str]) -> Roots:
    """Select the roots among the deployers, and then among the leaves. No export is a root."""
    parts = graph.layout.find_included_paths()
    clusters = graph.find_flux_clusters()
    paths = _list_candidates(graph, set(clusters), parts)
    candidates = (path for path in paths if path not in exports)
    reach_by_path = {path: graph.find_reach(path) for path in (*clusters, *candidates)}

    deployers = _select_deployers(graph, clusters, reach_by_path, parts)
    leaves = []
    for path, reach in reach_by_path.items():
        is_deployer = reach.deployed or path in clusters
        if is_deployer or is_within(path, deployers.deployed):
            continue
        if path not in parts or not _has_deployed_reader(graph, path, deployers):
            leaves.append(path)
    leaf_roots = _select_leaves(graph, leaves, deployers)

    return Roots(
        paths=deployers.roots + leaf_roots,
        deployed=deployers.deployed,
        parts=parts,
    )


@dataclass(slots=True)
class _Deployers:
    """The result of the first step.

    Attributes:
        clusters: The directories that Flux is bootstrapped with.
        claims: The paths that each deployer deploys, whether or not the deployer is a root.
        deployed: The union of `claims`.
        flux_directories: The outermost directories that Flux roots deploy from, such as `apps`.
    """

    clusters: Sequence[str]
    roots: list[str] = field(default_factory=list)
    claims: dict[str, frozenset[str]] = field(default_factory=dict)
    deployed: set[str] = field(default_factory=set)
    flux_directories: set[str] = field(default_factory=set)


def _list_candidates(graph: SourceGraph, clusters: set[str], parts: set[str]) -> Iterator[str]:
    """Yield the renderable paths that are neither in a Flux cluster nor a part of another path."""
    if "" in clusters:
        return  # the whole repository is one cluster

    layout = graph.layout
    main_files = {chart: posixpath.join(chart, "Chart.yaml") for chart in graph.values_files}
    for directory, file in layout.kustomizations.items():
        if directory not in layout.components and layout.find_chart(directory) is None:
            main_files[directory] = file
    for file in (*layout.manifests, *layout.helmfiles.paths, *layout.programs):
        main_files[file] = file

    # Including a directory without a kustomization, such as `charts`, includes its contents.
    included_with_contents = parts - layout.kustomizations.keys()
    for path, file in sorted(main_files.items()):
        if is_skipped(file) or is_within(path, clusters):
            continue
        if path in parts:
            if is_included_overlay(graph, path):  # `production`, which `staging` builds on
                yield path
        elif path in layout.kustomizations or included_with_contents.isdisjoint(list_parents(path)):
            yield path


def _select_deployers(
    graph: SourceGraph, clusters: Sequence[str], reaches: Mapping[str, Reach], parts: set[str]
) -> _Deployers:
    """Make roots of the Flux clusters, and of the deployers that no other one deploys."""
    # An app of apps reaches all that its children reach, so this order puts parents first.
    others = [path for path, reach in reaches.items() if reach.deployed and path not in clusters]
    others.sort(key=lambda path: (-len(reaches[path].paths), path.count("/")))

    deployers = _Deployers(clusters)
    for path in (*clusters, *others):
        reach = reaches[path]
        role = _classify_deployer(graph, path, reach, parts=parts, earlier=deployers)
        if role.claims_paths:
            deployers.claims[path] = reach.deployed
            deployers.deployed |= reach.deployed
        if not role.is_root:
            continue

        if path not in graph.layout.helmfiles.paths:
            # For a `live/root.yaml` that deploys `./live`, the root is that directory.
            deployers.roots.append(graph.find_self_deployed_directory(path) or path)
        if path in clusters or any(obj.kind == "Kustomization" for obj in graph.list_objects(path)):
            deployers.flux_directories.update(_map_top_directories(path, reach.deployed).values())
    return deployers


class _Role(NamedTuple):
    is_root: bool = False
    claims_paths: bool = True  # the paths that it deploys don't become roots


def _classify_deployer(
    graph: SourceGraph, path: str, reach: Reach, *, parts: set[str], earlier: _Deployers
) -> _Role:
    """Return the role from the first matching rule.

    The bootstrap rule must be the first guess, since it leaves its paths free to become roots.
    """
    if path in earlier.clusters:
        return _Role(is_root=True)
    if path in parts and _has_deployed_reader(graph, path, earlier):
        return _Role(claims_paths=False)
    if _is_deployed_in_all_revisions(graph, path, earlier):
        return _Role(is_root=False)

    if not reach.paths.isdisjoint(earlier.clusters) or _only_installs_app_of_apps(graph, path):
        return _Role(claims_paths=False)
    # For example `apps/draft/sync.yaml`, which no cluster lists.
    if is_within(path, earlier.flux_directories) and path not in graph.layout.helmfiles.paths:
        return _Role(is_root=False)
    if graph.is_flux_template(path):
        return _Role(is_root=False)
    return _Role(is_root=True)


def _has_deployed_reader(graph: SourceGraph, path: str, deployers: _Deployers) -> bool:
    """Return whether a path, or a *reader* (an overlay that builds on it), is already deployed."""
    # Deploying `envs/staging` doesn't deploy production, even if it includes `envs/prod`.
    if is_base_of_other_environment(graph, path):
        return False
    deployed = deployers.deployed.union(deployers.clusters)
    return any(is_within(reader, deployed) for reader in graph.find_all_readers(path))


def _is_deployed_in_all_revisions(graph: SourceGraph, path: str, deployers: _Deployers) -> bool:
    """Return whether a path has a deployer in every revision that has the path.

    If a pull request adds a `root.yaml` that deploys `argocd/`, the latter must stay a root.
    Otherwise, the base revision would have nothing to plan.
    """
    if not is_within(path, deployers.deployed):
        return False
    files = graph.layout.files
    unclaimed = files.list_revisions(path)
    for deployer, claimed in deployers.claims.items():
        if is_within(path, claimed):
            unclaimed -= files.list_revisions(deployer)
    return not unclaimed


def _only_installs_app_of_apps(graph: SourceGraph, path: str) -> bool:
    """Return whether a chart without environments only deploys app-of-apps charts that have some.

    If `charts/install` deploys `charts/apps`, which has a `values-prod.yaml`, the installer gets
    the environment's name from outside the repository. So only `charts/apps` can be planned.
    """
    if path not in graph.layout.charts or graph.values_files.get(path):
        return False
    directories = graph.list_deployed(path) - graph.layout.files.files
    return bool(directories) and all(
        graph.values_files.get(directory) and graph.list_deployed(directory)
        for directory in directories
    )


def _select_leaves(graph: SourceGraph, leaves: Sequence[str], deployers: _Deployers) -> list[str]:
    """Return the leaves that nothing deploys, except for those that seem unused.

    These are only rendered if their own files change. As targets, they would make each edit of a
    shared base incomplete for mandatory rules.
    """
    layout = graph.layout
    managed = deployers.flux_directories | _find_mostly_deployed(layout, leaves, deployers)
    overlays = {path for path in (*leaves, *deployers.roots) if path in layout.kustomizations}

    roots = []
    for path in leaves:
        if path in layout.helmfiles.paths:
            continue
        is_unused = is_within(path, managed) or (
            path in overlays and is_disabled_part(graph, path, overlays)
        )
        if not is_unused or is_base_of_other_environment(graph, path):
            roots.append(path)
    return roots


def _find_mostly_deployed(
    layout: RepositoryLayout, leaves: Sequence[str], deployers: _Deployers
) -> set[str]:
    """Return the directories with more deployed subdirectories than undeployed ones.

    If Argo CD deploys five directories in `apps/` and not the sixth, that one is probably disabled,
    and not deployed by hand.
    """
    files = layout.files.files
    top_directories: dict[str, str] = {}
    for deployer, claimed in deployers.claims.items():
        top_directories |= _map_top_directories(deployer, claimed - files)
    deployed_counts = Counter(top_directories.values())

    undeployed = {posixpath.dirname(path) if path in files else path for path in leaves}
    undeployed_counts = Counter(parent for path in undeployed for parent in list_parents(path))
    return {path for path, count in deployed_counts.items() if count > undeployed_counts[path]}


def _map_top_directories(root: str, paths: Iterable[str]) -> dict[str, str]:
    """Map each path to its outermost directory that doesn't contain `root`.

    >>> _map_top_directories("k8s/clusters/prod", ["k8s/apps/web/base"])
    {'k8s/apps/web/base': 'k8s/apps'}
    """
    root_and_parents = {root, *list_parents(root)}
    top_directories = {}
    for path in paths:
        for directory in (path, *list_parents(path)):
            if directory not in root_and_parents:
                top_directories[path] = directory  # the outermost one comes last
    return top_directories
