"""Render a Helm release, with its post-renderers."""

from dataclasses import replace

from foretell.errors import NotRenderable
from foretell.kubernetes.helm.apis import APIS_NOTE
from foretell.kubernetes.helm.chart import Chart, ChartLoader
from foretell.kubernetes.helm.config import CONFIG, HelmConfig
from foretell.kubernetes.helm.inputs import find_chart_inputs
from foretell.kubernetes.helm.schema import SKIPPED_SCHEMA_NOTE
from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.kustomize.kustomization import prepare_post_renderer
from foretell.kubernetes.kustomize.renderer import run_build
from foretell.kubernetes.releases.flux_charts import build_chart, read_artifact
from foretell.kubernetes.releases.objects import read_inputs, read_release_output
from foretell.kubernetes.sources.objects import RenderResult
from foretell.kubernetes.sources.remotes import to_chart_reference
from foretell.kubernetes.sources.rendering import RenderContext, Renderer, SourceInspector
from foretell.kubernetes.sources.specs import GitPath, Release, RemoteChart, RenderGap
from foretell.system.sources import SourceTree

_MAX_POST_RENDERERS = 20
_OUTDATED_DEPENDENCY = RenderGap(
    "a chart has an outdated dependency, which `helm dependency build` would replace",
    lacks_objects=False,
)


class ReleaseRenderer(Renderer[Release]):
    """Renders a chart from git or from a registry."""

    source_type = Release

    async def find_inputs(self, inspector: SourceInspector, source: Release) -> Inputs:
        finder, root, chart = inspector.finder, inspector.context.root, source.chart
        files = [layer for layer in source.values if isinstance(layer, GitPath)]
        paths = [file.path for file in files if inspector.may_be_local(file)]
        inputs = await finder.find_files(root, paths)
        if isinstance(chart, RemoteChart) or not inspector.may_be_local(chart):
            return inputs | Inputs(has_remote_charts=True)
        if chart.artifact:
            without_values = replace(source, values=(), post_renderers=())
            inputs |= (await inspector.record(read_artifact, without_values))[0]
            inputs |= await finder.find_files(root, source.default_values)
        return inputs | await find_chart_inputs(finder, root, chart.path)

    async def render(self, context: RenderContext, source: Release) -> RenderResult:
        run_isolated = context.tools.isolation.run
        if len(source.post_renderers) > _MAX_POST_RENDERERS:
            raise NotRenderable(f"it has more than {_MAX_POST_RENDERERS} post-renderers")
        if source.post_renderers:
            return await run_build(context, await run_isolated(prepare_post_renderer, source))
        config = _make_helm_config(context, source)
        chart = await _find_chart(context, source)
        files = [layer for layer in source.values if isinstance(layer, GitPath)]
        checkouts = {file: await context.check_out(file) for file in files}
        inputs = await run_isolated(read_inputs, source, config, chart, checkouts)
        runs_helm = source.deployer.runs_helm
        apis = () if context.cluster_apis is None else (*inputs.known_apis, *context.cluster_apis)
        inputs = replace(inputs, is_upgrade=runs_helm and not source.is_install, known_apis=apis)
        rendered = await context.run_helm(inputs)
        notes = [*chart.warnings, *rendered.notes]
        if source.is_install:
            notes += inputs.list_install_notes()
        if chart.info.uses_lookup:
            notes.append("a chart calls `lookup`, which returns nothing in a plan")
        if chart.info.uses_capabilities and not inputs.api_versions:
            notes.append(APIS_NOTE)
        if chart.info.has_external_schema and not inputs.skips_schema_validation:
            notes.append(SKIPPED_SCHEMA_NOTE)
        documents = await run_isolated(read_release_output, rendered.text, source, chart)
        second_render = None
        if rendered.second_render not in (None, rendered.text):
            second_render = await run_isolated(
                read_release_output, rendered.second_render, source, chart
            )
        gaps = (_OUTDATED_DEPENDENCY,) if chart.may_deploy_other_dependencies else ()
        values = tuple(inputs.values_to_mask)
        version = replace(inputs.describe_chart(), is_random=second_render is not None)
        # Flux gives the chart another version if the list of its values files changes.
        version = replace(version, version="+".join((version.version, *source.default_values)))
        return RenderResult(
            documents, second_render, gaps, values, notes=tuple(notes), charts=(version,)
        )


def _make_helm_config(context: RenderContext, release: Release) -> HelmConfig:
    """Return the release's config for helm, after validating its command-line arguments."""
    arguments = {
        "chart": ".",
        "releaseName": release.name,
        "namespace": release.namespace or "default",
        "kubeVersion": context.config.kube_version,
        "apiVersions": context.config.api_versions,
        **release.capabilities,
    }
    return CONFIG.read(arguments).model_copy(update={"timeout": context.config.timeout})


async def _find_chart(context: RenderContext, release: Release) -> Chart:
    origin, cache = release.chart, context.tools.settings.cache_dir / "charts"
    if isinstance(origin, RemoteChart):
        reference = to_chart_reference(origin)
        chart = await context.open_chart(reference.name, await context.pull(reference))
    else:
        charts = ChartLoader(
            context.checkouts, cache, context.pull, context.tools.isolation, pulls_dependencies=True
        )
        chart = await charts.open(SourceTree(await context.check_out(origin), origin.path))
    if release.default_values or (isinstance(origin, GitPath) and origin.artifact):
        return await context.tools.isolation.run(build_chart, chart, release, cache)
    return chart
