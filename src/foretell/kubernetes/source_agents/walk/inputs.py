"""Find the files and settings that a source reads, without fetching or rendering it.

A source is skipped if none of these inputs has changed, so listing too few causes a false
"No changes". If its deployer can't be read, the inputs are therefore overestimated as everything
below the paths that the deployer names.
"""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from foretell.errors import ForetellError
from foretell.frozen import replace
from foretell.kubernetes.file_search import read_input
from foretell.kubernetes.flux import references as flux
from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.source_agents import argo
from foretell.kubernetes.source_agents.name_references import is_original_name
from foretell.kubernetes.source_agents.pairs import ObjectSource, Render
from foretell.kubernetes.source_agents.readers import is_deployer, wraps_deployer
from foretell.kubernetes.source_agents.walk.unparsable_deployers import search_paths
from foretell.kubernetes.sources.inspection import SourceInspector, add_ignore_files
from foretell.kubernetes.sources.objects import OWN_CLUSTER, RenderedObject
from foretell.kubernetes.sources.problems import ProblemScope, RenderProblem, UnreadableDeployers
from foretell.kubernetes.sources.specs import GitPath, Variables
from foretell.reasons import Reason
from foretell.system.cache_keys import encode
from foretell.system.reads import Reads
from foretell.text.nested import get_field
from foretell.text.yaml import dump, load_documents

_GIT_SOURCE = re.compile(rb"""repoURL|kind"?: *+["']?GitRepository""")
_DEPLOYER_SUFFIXES = (".yaml", ".yml", ".json")


async def find_source_inputs(
    inspector: SourceInspector, source: ObjectSource, definitions: Sequence[RenderedObject]
) -> Inputs:
    """Return the inputs that are known before the source is rendered."""
    spec = source.spec
    if isinstance(spec, RenderProblem):
        estimate = await _estimate_unreadable_source(inspector, source, definitions)
        changed = await find_indirect_changes(inspector, Render(source, problems=(spec,)), estimate)
        return estimate | Inputs(watched=changed)

    # `word_search.py` searches the settings. Leave out the fields that name referenced objects, or
    # a source that only uses `ConfigMap/vars` would seem to define it.
    variables = Variables(spec.variables.values) if spec.variables else None
    searchable_spec = replace(spec, variables=variables, placeholders=(), notes=())
    settings = encode((searchable_spec, {"namespace": spec.namespace or "default"}))

    inputs = source.inputs | Inputs(settings=settings)
    for source_spec in spec.sources:
        inputs |= await inspector.find_inputs(source_spec)
    return inputs


async def find_hidden_inputs(
    inspector: SourceInspector, render: Render, definitions: Sequence[RenderedObject]
) -> Inputs:
    """Return the files that the deployers which are missing from an incomplete render may read.

    For example, an ApplicationSet whose generator fails has no Applications to follow. An edit
    below the path in its template must still affect it.
    """
    inputs = Inputs()
    for deployer in _list_unfollowed_deployers(render):
        inputs |= await _estimate_from_paths(inspector, deployer, definitions)
    return inputs


async def _estimate_unreadable_source(
    inspector: SourceInspector, source: ObjectSource, definitions: Sequence[RenderedObject]
) -> Inputs:
    if not (source.deployer and source.has_manifest):
        return source.inputs

    inputs = await _estimate_from_paths(inspector, source.deployer, definitions)
    # For a HelmRelease with `chartRef`, the chart's path is in the HelmChart.
    references = flux.list_references(source.deployer, definitions)
    for chart in definitions:
        if chart.kind == "HelmChart" and flux.FluxReference.to(chart) in references:
            inputs |= await _estimate_from_paths(inspector, chart, definitions)
    return inputs


async def _estimate_from_paths(
    inspector: SourceInspector, manifest: RenderedObject, definitions: Sequence[RenderedObject]
) -> Inputs:
    """Return all files that may be read through the paths in a deployer or HelmChart."""
    if manifest.group == "argoproj.io" or wraps_deployer(manifest):
        paths = await inspector.finder.compute(_list_named_paths, manifest)
        return await inspector.find_possible_inputs(paths)

    # The groups are `source.toolkit.fluxcd.io` and `source.extensions.fluxcd.io`.
    flux_sources = [
        candidate
        for candidate in definitions
        if candidate.cluster == manifest.cluster and "source." in candidate.group
    ]
    locations = await inspector.finder.isolation.run(flux.list_paths, manifest, flux_sources)
    return add_ignore_files(await inspector.find_possible_inputs(locations))


def _list_wrapped_paths(wrapper: RenderedObject) -> list[GitPath]:
    # Every repository has the path ".", so it's no evidence of a link to this one.
    in_text = (
        location for location in flux.list_template_paths(wrapper.text) if location.path != "."
    )
    return [*in_text, *argo.estimate_paths(wrapper)]


def _list_unfollowed_deployers(render: Render) -> Iterator[RenderedObject]:
    """Yield a failed generator of deployers, and the deployers in ambiguous YAML."""
    deployer = render.source.deployer
    if deployer and deployer.kind in ("ApplicationSet", "ResourceSet") and render.lacks_objects:
        yield deployer

    for problem in render.problems:
        if not isinstance(problem.cause, UnreadableDeployers):
            continue
        for manifest in problem.cause.objects:
            yield _make_object(manifest, render.source.cluster)


def _make_object(manifest: Mapping[str, Any], cluster: str = OWN_CLUSTER) -> RenderedObject:
    return RenderedObject(
        group=str(manifest.get("apiVersion")).partition("/")[0],
        kind=str(manifest.get("kind")),
        namespace=str(get_field(manifest, "metadata", "namespace") or ""),
        name=str(get_field(manifest, "metadata", "name") or ""),
        text=dump(manifest),
        value=dict(manifest),
        cluster=cluster,
    )


async def find_indirect_changes(
    inspector: SourceInspector, render: Render, inputs: Inputs, others: Iterable[ObjectSource] = ()
) -> frozenset[str]:
    """Return the changed files that an incomplete render may deploy, although it doesn't read them.

    For example, a kustomization doesn't build without a private base. The Application among its
    files still deploys a directory, which may have further Applications.

    Args:
        others: The sources that the walk follows anyway. For example, Flux's own chart names the
            directory of the cluster that installs it.
    """
    reasons = {problem.reason for problem in render.problems if problem.lacks_objects}
    if not (inputs.paths and reasons - {Reason.OTHER_REVISION}):
        return frozenset()

    deployers = [*filter(is_deployer, render.objects), *(source.deployer for source in others)]
    followed = list(filter(None, deployers))
    # A chart's templates never parse. If it has objects, they show the deployers of its templates.
    working = inputs.paths - {problem.file for problem in render.problems} if render.objects else ()
    deployed, _ = await inspector.record(
        _record_deployed_files, sorted(inputs.paths), followed, sorted(working)
    )
    paths = deployed.paths - inputs.paths

    # A skipped file may deploy the source's own inputs too, which its narrow scope would ignore.
    skipped = {problem.file for problem in render.problems if problem.scope is ProblemScope.FILE}
    if skipped:
        deployed, _ = await inspector.record(_record_deployed_files, sorted(skipped), followed, [])
        paths |= deployed.paths - skipped
    return paths & inspector.finder.changes.files


def _record_deployed_files(
    reads: Reads, files: Sequence[str], followed: Sequence[RenderedObject], working: Sequence[str]
) -> None:
    """Record the files, and all that their deployers may deploy, except for the `followed` ones.

    Args:
        working: The files that hide no deployer by being invalid YAML.
    """
    for file in files:
        reads.add(file)

    searched = set[str]()
    while pending := reads.paths - searched:
        searched |= pending
        for file in pending:
            content = read_input(reads.root, file) if file.endswith(_DEPLOYER_SUFFIXES) else b""
            if not _GIT_SOURCE.search(content):
                continue
            try:
                paths = list(_list_unfollowed_paths(content, file, followed))
            except ForetellError:
                paths = [] if file in working else search_paths(content.decode())
            for path in paths:
                if posixpath.normpath(path) != ".":
                    reads.add_possible_inputs(path)


def _is_rendered_as(in_file: RenderedObject, rendered: RenderedObject) -> bool:
    """Return whether both are the same deployer, before and after kustomize."""
    if in_file.kind != rendered.kind or not is_original_name(in_file.name, rendered):
        return False

    if not in_file.namespace:
        return _list_named_paths(in_file) == _list_named_paths(rendered)
    # A kustomization can also replace the namespace.
    has_same_spec = in_file.value.get("spec") == rendered.value.get("spec")
    return in_file.namespace == rendered.namespace or has_same_spec


def _list_unfollowed_paths(
    content: bytes, file: str, followed: Sequence[RenderedObject]
) -> Iterator[str]:
    """Yield the paths that the deployers in a file name. Raises ForetellError if it's not YAML."""
    values = (document.value for document in load_documents(content, source=file))
    objects = (_make_object(value) for value in values if isinstance(value, dict))
    for deployer in filter(is_deployer, objects):
        if not any(_is_rendered_as(deployer, rendered) for rendered in followed):
            yield from (location.path for location in _list_named_paths(deployer))


def _list_named_paths(deployer: RenderedObject) -> list[GitPath]:
    if wraps_deployer(deployer):
        return _list_wrapped_paths(deployer)
    if deployer.group == "argoproj.io":
        return argo.estimate_paths(deployer)
    return flux.list_paths(deployer, objects=())
