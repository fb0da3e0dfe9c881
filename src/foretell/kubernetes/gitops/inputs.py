"""Find the inputs of what a Flux or Argo CD object deploys, without fetching or rendering."""

import re
from collections.abc import Sequence
from dataclasses import replace

from foretell.kubernetes.argocd import translate as argo
from foretell.kubernetes.flux import references as flux
from foretell.kubernetes.gitops.pairs import ObjectSource
from foretell.kubernetes.inputs import Inputs, encode
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.rendering import SourceInspector, add_ignore_files
from foretell.kubernetes.sources.specs import GitPath, Variables

_DEPLOYABLE_FILE = re.compile(
    r"(?!\.|docs?/).*\.(?:ya?ml|json|tpl|env|properties|conf|toml|ini|(?:j|lib)sonnet)"
)


async def find_source_inputs(
    inspector: SourceInspector, source: ObjectSource, candidates: Sequence[RenderedObject]
) -> Inputs:
    """Return the inputs of a source. Its deployer may refer to the `candidates`."""
    spec = source.spec
    if isinstance(spec, RenderProblem):
        if not (source.deployer and source.has_manifest):
            return source.inputs
        inputs = await find_deployer_inputs(inspector, source.deployer, candidates)
        for item in candidates:
            if item.kind == "HelmChart" and flux.FluxReference.to(item) in source.references:
                inputs |= await find_deployer_inputs(inspector, item, candidates)
        return inputs
    # The names of the objects that it refers to would make it look like their source.
    variables = spec.variables and Variables(spec.variables.values)
    own = replace(spec, variables=variables, placeholders=(), notes=())
    inputs = source.inputs | Inputs(
        settings=encode((own, {"namespace": spec.namespace or "default"}))
    )
    for part in spec.sources:
        inputs |= await inspector.find_inputs(part)
    return inputs


async def find_deployer_inputs(
    inspector: SourceInspector, deployer: RenderedObject, candidates: Sequence[RenderedObject] = ()
) -> Inputs:
    """Return what the sources of a deployer may read, if Foretell can't render all of them."""
    finder = inspector.finder
    if deployer.group == "argoproj.io":
        paths = await finder.compute(deployer.text, argo.list_paths, deployer)
        return await inspector.find_possible_inputs(paths)
    in_cluster = [item for item in candidates if item.cluster == deployer.cluster]
    sources = [item for item in in_cluster if "source." in item.group]
    locations = await finder.isolation.run(flux.list_paths, deployer, sources)
    return add_ignore_files(await inspector.find_possible_inputs(locations))


async def find_deployed_inputs(inspector: SourceInspector, directories: Sequence[str]) -> Inputs:
    """Return what an unknown deployer of these directories may read.

    Without directories, that is every changed file that can hold manifests or values.
    """
    if directories:
        return await inspector.find_possible_inputs(map(GitPath, directories))
    return Inputs(frozenset(filter(_DEPLOYABLE_FILE.fullmatch, inspector.finder.changes.files)))
