"""Find the files and settings that a source reads, without fetching or rendering it.

A source (one app's files or charts) is skipped if none of these inputs has changed, so listing too
few causes a false "No changes". If its deployer (its Flux or Argo CD object) can't be read, the
inputs are therefore overestimated as everything below the paths that the deployer names.
"""

import re
from collections.abc import Iterator
from dataclasses import replace

from foretell.kubernetes.argocd import named_paths as argo
from foretell.kubernetes.flux import references as flux
from foretell.kubernetes.gitops.pairs import Render
from foretell.kubernetes.gitops.walk.selection import SourceEntry
from foretell.kubernetes.gitops.walk.side import WalkedSide
from foretell.kubernetes.inputs import InputFinder, Inputs, encode
from foretell.kubernetes.sources.inspection import SourceInspector, add_ignore_files
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import RenderProblem, UnreadableDeployers
from foretell.kubernetes.sources.specs import GitPath, Variables
from foretell.model.file_formats import is_renderer_code
from foretell.text.nested import get_field
from foretell.text.yaml import dump

_DATA_FILE = re.compile(r".*\.(?:ya?ml|json|tpl|env|properties|conf|toml|ini)")


async def find_source_inputs(finder: InputFinder, entry: SourceEntry) -> Inputs:
    """Return the inputs that are known before the source is rendered."""
    source = entry.source
    spec = entry.source.spec
    if isinstance(spec, RenderProblem):
        return await _estimate_unreadable_source(finder, entry)

    # `word_search.py` searches the settings. Leave out the fields that name referenced objects, or
    # a source that only uses `ConfigMap/vars` would seem to define it.
    variables = Variables(spec.variables.values) if spec.variables else None
    searchable_spec = replace(spec, variables=variables, placeholders=(), notes=())
    settings = encode((searchable_spec, {"namespace": spec.namespace or "default"}))

    inspector = SourceInspector(finder, entry.side.context)
    inputs = source.inputs | Inputs(settings=settings)
    for source_spec in spec.sources:
        inputs |= await inspector.find_inputs(source_spec)
    return inputs


async def find_hidden_inputs(finder: InputFinder, entry: SourceEntry, render: Render) -> Inputs:
    """Return the files that the deployers which are missing from an incomplete render may read.

    For example, an ApplicationSet whose generator fails has no Applications to follow. An edit
    below the path in its template must still affect it.
    """
    inputs = Inputs()
    for deployer in _list_unfollowed_deployers(render):
        inputs |= await _estimate_from_paths(finder, entry.side, deployer)

    # A remote chart that failed may have deployers too: see `deploying_charts.py`.
    chart = entry.deploying_chart
    if chart is None or not render.lacks_objects:
        return inputs
    if chart.may_deploy_any_file:
        return inputs | Inputs(frozenset(filter(_may_be_deployed, finder.changes.files)))
    inspector = SourceInspector(finder, entry.side.context)
    return inputs | await inspector.find_possible_inputs(map(GitPath, chart.directories))


def _may_be_deployed(path: str) -> bool:
    """Return whether a file can hold manifests or values, outside of places like `.github/`."""
    if path.startswith((".", "doc/", "docs/")):
        return False
    return bool(_DATA_FILE.fullmatch(path)) or is_renderer_code(path)


async def _estimate_unreadable_source(finder: InputFinder, entry: SourceEntry) -> Inputs:
    source = entry.source
    side = entry.side
    if not (source.deployer and source.has_manifest):
        return source.inputs

    inputs = await _estimate_from_paths(finder, side, source.deployer)
    # For a HelmRelease with `chartRef`, the chart's path is in the HelmChart.
    for chart in side.referable_objects:
        if chart.kind == "HelmChart" and flux.FluxReference.to(chart) in source.references:
            inputs |= await _estimate_from_paths(finder, side, chart)
    return inputs


async def _estimate_from_paths(
    finder: InputFinder, side: WalkedSide, manifest: RenderedObject
) -> Inputs:
    """Return all files that may be read through the paths in a deployer or HelmChart."""
    inspector = SourceInspector(finder, side.context)
    if manifest.group == "argoproj.io":
        paths = await finder.compute(manifest.text, argo.estimate_paths, manifest)
        return await inspector.find_possible_inputs(paths)

    # The groups are `source.toolkit.fluxcd.io` and `source.extensions.fluxcd.io`.
    flux_sources = [
        candidate
        for candidate in side.referable_objects
        if candidate.cluster == manifest.cluster and "source." in candidate.group
    ]
    locations = await finder.isolation.run(flux.list_paths, manifest, flux_sources)
    return add_ignore_files(await inspector.find_possible_inputs(locations))


def _list_unfollowed_deployers(render: Render) -> Iterator[RenderedObject]:
    """Yield a failed generator of deployers, and the deployers in ambiguous YAML."""
    deployer = render.source.deployer
    if deployer and deployer.kind in ("ApplicationSet", "ResourceSet") and render.lacks_objects:
        yield deployer

    for problem in render.problems:
        if not isinstance(problem.cause, UnreadableDeployers):
            continue
        for manifest in problem.cause.objects:
            yield RenderedObject(
                group=str(manifest["apiVersion"]).partition("/")[0],
                kind=str(manifest.get("kind")),
                namespace=str(get_field(manifest, "metadata", "namespace") or ""),
                name="",
                text=dump(manifest),
                value=dict(manifest),
                cluster=render.source.cluster,
            )
