"""List the objects and the charts of each source in the head."""

from collections.abc import Iterator

from foretell.kubernetes.deployers.chart_references import list_chart_references
from foretell.kubernetes.source_agents.compare.applications import ApplicationObjects
from foretell.kubernetes.source_agents.pairs import Render
from foretell.kubernetes.sources.specs import DeploySpec, RemoteChart
from foretell.model.results.round_facts import SourceContents
from foretell.prose import Mask


def list_contents(application: ApplicationObjects, mask: Mask) -> Iterator[SourceContents]:
    """Yield an entry for each source. A HelmRelease counts as one of its own objects."""
    for render in filter(None, (pair.head for pair in application.pairs)):
        source = render.source
        release = source.deployed_by
        if release and release.kind != "HelmRelease" and source.has_manifest:
            release = None

        objects = (*(obj.object_key for obj in render.objects), *filter(None, [release]))
        charts = ((mask(name), mask(version)) for name, version in _find_charts(render).items())
        keys = {key for chart in render.charts for key in chart.missing_keys}
        yield SourceContents(
            release and release.masked(mask),
            objects,
            tuple(charts),
            keys_from_ci=tuple(sorted(map(mask, keys))),
            lacks_objects=render.lacks_objects,
        )


def _find_charts(render: Render) -> dict[str, str]:
    """Prefer the version or range in git, which is known even if the download fails."""
    charts = {chart.name: chart.version.partition("+")[0] for chart in render.charts if chart.name}
    for chart in render.charts:
        charts.update(chart.dependencies)
    charts.update(problem.chart for problem in render.problems if problem.chart)

    source = render.source
    if isinstance(source.spec, DeploySpec):
        locations = (spec.location for spec in source.spec.sources)
        remote = (location for location in locations if isinstance(location, RemoteChart))
        charts.update((chart.name, chart.version) for chart in remote)
    elif source.deployer:
        references = list_chart_references(source.deployer.value)
        charts.update((name, str(version or "")) for name, version in references)
    return {name.rpartition("/")[2]: version or "*" for name, version in charts.items()}
