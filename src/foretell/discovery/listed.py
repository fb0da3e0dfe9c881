"""Connect `discovery.apps` to the references between the repository's files.

`apps.py` builds each target from its entry alone. Two things depend on other files:

- A listed directory of manifests leaves out the paths that are planned in another way.
- A chart that seems to have several values files must state which ones it uses.

A wrong estimate here can leave a file uncovered, or ask for a needless `valuesFiles`. It can't
give a target other values.
"""

from collections.abc import Sequence

from foretell.discovery.apps import AppList
from foretell.discovery.guess.environments import PathTargetBuilder
from foretell.discovery.guess.manifest_directories import ManifestDirectories
from foretell.discovery.guess.values_files import list_other_values
from foretell.discovery.list_edits import ListProblems, classify_problems, pair_targets
from foretell.discovery.scan.graph import SourceGraph
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.discovery.terraform.prepared_sources import compare_sources
from foretell.frozen import replace
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files.both_revisions import BASE, HEAD, RevisionIndex
from foretell.text.globs import matches_any


def build_listed_targets(
    graph: SourceGraph, settings: DiscoveryModel, revision_settings: Sequence[DiscoveryModel]
) -> list[DiscoveredTarget]:
    """Return the targets of `settings.apps`. If the base has another list, that is the baseline."""
    files = graph.layout.files
    is_edited = bool(revision_settings) and differ_in_apps(revision_settings[BASE], settings)
    apps = read_app_list(graph, settings, HEAD if is_edited else BASE)
    assert apps is not None, "the caller has checked that there is a list"

    targets = apps.targets
    if len(files.revisions) > 1:
        old = read_app_list(graph, revision_settings[BASE], BASE) if is_edited else apps
        targets = list(pair_targets(old, apps, files))
    return _add_exclusions(targets, graph, settings)


def read_app_list(
    graph: SourceGraph, settings: DiscoveryModel, revision: RevisionIndex
) -> AppList | None:
    """Return the list in the inventory of a revision, if it has one.

    Only that revision's values files can make an entry invalid. Otherwise, a pull request could
    remove a target of the target branch by adding a values file.
    """
    if settings.app_list is None:
        return None

    layout = graph.layout
    by_chart = list_other_values(layout, graph.values_files, layout.files.revisions[revision])
    other_values = {
        chart: [file for file in files if not matches_any(file, settings.exclude)]
        for chart, files in by_chart.items()
    }
    return AppList(settings.app_list, layout, other_values)


def differ_in_apps(base: DiscoveryModel, head: DiscoveryModel) -> bool:
    """Compare the lists as they're written, because an explicit default overrides an option."""
    old = base.app_list and base.app_list.model_dump_json(exclude_unset=True)
    new = head.app_list and head.app_list.model_dump_json(exclude_unset=True)
    return old != new


def find_list_problems(
    graph: SourceGraph, revision_settings: Sequence[DiscoveryModel]
) -> ListProblems:
    """Return the mistakes in each revision's own list. Those of a single checkout count as new."""
    lists = [
        read_app_list(graph, settings, revision)
        for revision, settings in enumerate(revision_settings)
    ]
    if len(lists) > 1:
        old, new = (settings.prepared_files for settings in revision_settings)
        sources = compare_sources(old, new, graph.layout.files)
        return replace(classify_problems(lists[BASE], lists[HEAD]), sources=sources)

    (apps,) = lists
    return ListProblems(new=tuple(apps.find_problems(BASE).values()) if apps else ())


def _add_exclusions(
    targets: Sequence[DiscoveredTarget], graph: SourceGraph, settings: DiscoveryModel
) -> list[DiscoveredTarget]:
    layout = graph.layout
    plain = {
        target.path
        for target in targets
        if target.tool is Tool.MANIFESTS and not layout.is_package(target.path)
    }
    if not plain:
        return list(targets)

    listed = {target.path for target in targets}
    deployed = {other for path in listed for other in graph.find_reach(path).deployed}
    deployed.update(listed.intersection(graph.find_flux_clusters()))
    builder = PathTargetBuilder(graph, settings, gitops_paths=deployed)
    directories = ManifestDirectories(builder, listed, are_listed=True)

    # Flux and Argo CD apply all of a directory, including the kustomizations in it.
    exclusions = {path: directories.list_exclusions(path) for path in plain - deployed}
    return [replace(target, exclude=exclusions.get(target.path, ())) for target in targets]
