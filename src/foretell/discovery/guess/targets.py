"""Choose the Kubernetes paths to plan without a list, and build their targets.

These are the *roots*, which nothing else in the repository includes or deploys. Plain manifests are
grouped by directory:

    k8s/web.yaml, k8s/db/pvc.yaml    the target k8s
    k8s/prod/web.yaml                the target k8s/prod, because it names an environment
"""

import posixpath
from collections.abc import Collection, Iterable, Iterator, Mapping, Set

from foretell.discovery.ambiguities import Ambiguity
from foretell.discovery.guess.ci_targets import add_ci_releases
from foretell.discovery.guess.clusters import ManifestCluster, assign_clusters
from foretell.discovery.guess.environments import PathTargetBuilder
from foretell.discovery.guess.manifest_directories import ManifestDirectories
from foretell.discovery.guess.roots import Roots
from foretell.discovery.names import read_names
from foretell.discovery.path_targets import make_target
from foretell.discovery.scan.aliases import FLUX_SYSTEM
from foretell.discovery.scan.layout import RepositoryLayout
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.frozen import Frozen, replace
from foretell.kubernetes.renderers import find_file_renderer
from foretell.kubernetes.sources.files.both_revisions import is_within
from foretell.text.paths import list_parents


class GuessedTargets(Frozen):
    """Targets with the names from their paths, and the notes about them."""

    targets: list[DiscoveredTarget]
    ambiguities: list[Ambiguity]


def build_guessed_targets(builder: PathTargetBuilder, roots: Roots) -> GuessedTargets:
    """Return the targets, including the releases that CI installs."""
    layout = builder.layout
    root_paths = {path for path in roots.paths if not builder.is_excluded(path)}
    helmfiles = [path for path in layout.helmfiles.roots if not builder.is_excluded(path)]

    loose_manifests = set()
    separate_paths = []
    for path in sorted(root_paths):
        if path in layout.files.files and path not in layout.programs:
            loose_manifests.add(path)
        else:
            separate_paths.append(path)

    paths = _choose_target_paths(builder, loose_manifests)
    for path in list(separate_paths):
        if joined := _join_flux_system(builder, path, paths):
            paths |= joined
            separate_paths.remove(path)

    clusters = assign_clusters(builder.graph, paths)
    targets = list(_build_manifest_targets(builder, roots, paths, clusters))
    ambiguities = list(_list_new_clusters(layout, clusters))
    for path in dict.fromkeys([*separate_paths, *helmfiles]):
        targets += builder.build(path)
    return GuessedTargets(add_ci_releases(builder, targets), ambiguities)


def _build_manifest_targets(
    builder: PathTargetBuilder,
    roots: Roots,
    paths: Mapping[str, str],
    clusters: Mapping[ManifestCluster, list[str]],
) -> Iterator[DiscoveredTarget]:
    layout = builder.layout
    planned_separately = {*paths, *paths.values(), *roots.parts, *layout.programs}
    for program in layout.programs:
        if renderer := find_file_renderer(program):
            planned_separately.add(renderer.get_target_path(program))
    directories = ManifestDirectories(builder, planned_separately)

    for cluster, group in clusters.items():
        # If the change moves a deployer, the target covers its old and its new directory.
        own_paths = sorted({paths[file] for file in group})
        path = posixpath.commonpath(own_paths)
        needed_files = {*group, *_find_git_repository_files(layout, group, paths)}
        exclude = directories.list_exclusions(path, keep=needed_files, within=own_paths)
        revisions = {revision for file in group for revision in layout.files.list_revisions(file)}
        for revision in revisions:
            target = make_target(revision, Tool.MANIFESTS, path, cluster.names)
            yield replace(target, exclude=exclude, original_path=cluster.path)


def _join_flux_system(
    builder: PathTargetBuilder, root: str, paths: Mapping[str, str]
) -> dict[str, str]:
    """Give `k8s/flux-system` and the Flux objects that are applied by hand in `k8s` one path.

    They are in one cluster, so one can read the other's variables and sources.
    """
    layout = builder.layout
    parent, name = posixpath.split(root)
    if name != FLUX_SYSTEM:
        return {}

    joined = set()
    for file, path in paths.items():
        uses_flux = any(obj.source for obj in layout.gitops_objects.get(file, ()))
        has_same_environment = read_names(file).environment == read_names(parent).environment
        if uses_flux and has_same_environment and parent in list_parents(file):
            joined.add(path)

    files = [file for file, path in paths.items() if path in joined]
    return dict.fromkeys([*files, *layout.files.list_files(root)], parent) if files else {}


def _list_new_clusters(
    layout: RepositoryLayout, clusters: Mapping[ManifestCluster, list[str]]
) -> Iterator[Ambiguity]:
    """Yield a note for each cluster that may only be a copied file with an unchanged name."""
    for cluster, group in clusters.items():
        files = [
            file for file in group if any(obj.paths for obj in layout.gitops_objects.get(file, ()))
        ]
        if cluster.label and files and layout.files.sides.base_or_head.files.isdisjoint(files):
            text = (
                f"{files[0]} is planned as a cluster of its own, because another file has an "
                "object of the same name. In one cluster, they would overwrite each other."
            )
            yield Ambiguity(text, (files[0],))


def _choose_target_paths(builder: PathTargetBuilder, manifests: Set[str]) -> dict[str, str]:
    """Map each manifest to the path of its target."""
    # The repository root ("") also has unrelated files, so each manifest there gets its own target.
    parents = set(map(posixpath.dirname, manifests)) - {""}
    directories = {parent for parent in parents if not is_within(parent, builder.gitops_paths)}
    return {file: find_directory(file, directories) or file for file in sorted(manifests)}


def find_directory(file: str, directories: Set[str]) -> str | None:
    """Return the outermost of `directories` that contains the file and names its environment.

    >>> find_directory("k8s/db/pvc.yaml", {"k8s", "k8s/db"})
    'k8s'
    >>> find_directory("k8s/prod/pvc.yaml", {"k8s", "k8s/prod"})
    'k8s/prod'
    """
    environment = read_names(file).environment
    for directory in reversed(list(list_parents(file))):
        if directory in directories and read_names(directory).environment == environment:
            return directory
    return None


def _find_git_repository_files(
    layout: RepositoryLayout, manifests: Iterable[str], assigned: Collection[str]
) -> Iterator[str]:
    """Yield the sibling files that define the GitRepository of a Flux object in the manifests.

    The object needs that file to be rendered, so it stays in the target even if Flux deploys it.
    An `assigned` file with a deployer is left out, because it may be another cluster's root.
    """
    objects = layout.gitops_objects
    for file in manifests:
        names = {deployer.source for deployer in objects.get(file, ()) if deployer.source}
        if not names:
            continue

        for sibling in layout.files.list_children(posixpath.dirname(file)):
            defined = objects.get(sibling, ())
            if sibling in assigned and any(obj.paths for obj in defined):
                continue
            if any(source.kind == "GitRepository" and source.name in names for source in defined):
                yield sibling
