"""Render a Helm release: load its chart and values, run `helm template`, and parse the output.

Each post-renderer of a HelmRelease is a run of kustomize, whose input is the same release without
that post-renderer. So `render` is reentered until none is left, and only then runs helm.

A CI job may pass more values than git has, as in `--set image.tag=$SHA`. Their paths are the *CI
keys*. If the chart fails without one, `placeholders.py` substitutes a value.
"""

import os
from collections.abc import Iterator, Mapping, Sequence

from foretell.errors import AgentRejected, AmbiguousYaml, NotRenderable
from foretell.frozen import replace
from foretell.kubernetes.ci_scripts.ci_commands import (
    CiSettings,
    find_ci_settings,
    read_ci_commands,
)
from foretell.kubernetes.deployers.chart_versions import ChartVersion
from foretell.kubernetes.diff.randomness.release_revisions import mark_revision
from foretell.kubernetes.diff.randomness.stable_text import digest_stable_text
from foretell.kubernetes.helm.chart import Chart, ChartLoader
from foretell.kubernetes.helm.chart_version import describe_chart
from foretell.kubernetes.helm.config import CONFIG, HelmConfig, PulledChart
from foretell.kubernetes.helm.files.archives import read_chart_files
from foretell.kubernetes.helm.files.data_files import select_readable_files
from foretell.kubernetes.helm.files.values_schema import REFUSED_SCHEMA_NOTE, SKIPPED_SCHEMA_NOTE
from foretell.kubernetes.helm.input_files import find_chart_inputs
from foretell.kubernetes.helm.pointer_readers import find_placeholder_keys, find_pointer_readers
from foretell.kubernetes.helm.render import FIRST_UPGRADE_NOTE, ChartError, HelmOutput
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.kubernetes.helm.templates.value_reads import ValuePath
from foretell.kubernetes.helm.value_uses import read_switches
from foretell.kubernetes.inputs import GIT_CRYPT_HEADER, Inputs
from foretell.kubernetes.kustomize.prepare import prepare_post_renderer
from foretell.kubernetes.kustomize.renderer import run_build
from foretell.kubernetes.releases.equal_inputs import identify_output
from foretell.kubernetes.releases.flux_versions import find_flux_version, set_metadata
from foretell.kubernetes.releases.helm_inputs import build_chart, read_artifact, read_inputs
from foretell.kubernetes.releases.objects import read_release_output
from foretell.kubernetes.releases.placeholders import (
    ChartRender,
    PlaceholderSearch,
    list_stated_placeholders,
)
from foretell.kubernetes.sources.inspection import SourceInspector
from foretell.kubernetes.sources.objects import RenderResult, YamlDocument, join_documents
from foretell.kubernetes.sources.pointers import blame_placeholders, make_pointer_problem
from foretell.kubernetes.sources.problems import MissingValue, ProblemScope, RenderProblem
from foretell.kubernetes.sources.remotes import to_chart_reference
from foretell.kubernetes.sources.renderer import Renderer
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.set_values import set_text
from foretell.kubernetes.sources.specs import EncryptedValues, GitPath, Release, RemoteChart
from foretell.model.diagnostic import Diagnostic
from foretell.model.digest import digest
from foretell.prose import compose
from foretell.reasons import Reason
from foretell.system.checkout_provider import CheckoutTree
from foretell.system.tree import safe_join
from foretell.text.nested import get_field
from foretell.text.paths import join

_MAX_POST_RENDERERS = 20
_OUTDATED_DEPENDENCY = RenderProblem(
    "a chart has an outdated dependency, which `helm dependency build` would replace",
    Reason.OUTDATED_DEPENDENCY,
    lacks_objects=False,
)


class ReleaseRenderer(Renderer[Release]):
    """Renders a chart from git or from a registry."""

    source_type = Release

    async def find_inputs(self, inspector: SourceInspector, source: Release) -> Inputs:
        finder = inspector.finder
        root = inspector.context.root
        chart = source.chart
        paths = [file.path for file in source.input_files if inspector.may_be_local(file)]
        inputs = await finder.find_files(root, paths)
        if isinstance(chart, RemoteChart) or not inspector.may_be_local(chart):
            return inputs | Inputs(has_remote_charts=True)

        if chart.artifact:  # Flux also reads ignore files and `valuesFiles`
            without_values = replace(source, values=(), post_renderers=())
            artifact_inputs, _ = await inspector.record(read_artifact, without_values)
            inputs |= artifact_inputs
            inputs |= await finder.find_files(root, source.default_values)
        return inputs | await find_chart_inputs(finder, root, chart.path)

    async def render(self, context: RenderContext, source: Release) -> RenderResult:
        run_isolated = context.tools.isolation.run
        if source.refusal:
            raise AgentRejected(source.refusal)
        if len(source.post_renderers) > _MAX_POST_RENDERERS:
            raise NotRenderable(
                f"the release has more than {_MAX_POST_RENDERERS} post-renderers", Reason.LIMIT
            )
        if source.post_renderers:
            return await run_build(context, await run_isolated(prepare_post_renderer, source))

        attempt = await _run_release(context, source)
        chart = attempt.inputs.chart
        pointers = _diagnose_pointers(attempt.inputs)
        if attempt.output is None:
            return RenderResult(problems=(*attempt.problems, *pointers))

        identified = await identify_output(context, attempt.inputs, attempt.output)
        with blame_placeholders(pointers):
            result = await _parse_output(context, source, chart, identified.output)
        if source.has_variants:
            result = replace(
                result, variants=await _render_variants(context, source, attempt.inputs)
            )

        problems = [
            *result.problems,
            *attempt.problems,
            *pointers,
            *await _list_encrypted_files(context, source),
        ]
        if chart.may_deploy_other_dependencies:
            problems.append(_OUTDATED_DEPENDENCY)
        description = replace(
            await _describe(context, source, attempt, result),
            merged_digest=identified.merged_digest,
            inputs_digest=identified.inputs_digest,
            pointer_readers=await _find_pointer_readers(context, attempt.inputs, attempt.output),
        )
        return replace(
            result,
            problems=tuple(problems),
            values=(*attempt.inputs.values_to_mask, *result.values),
            notes=tuple(_list_notes(source, attempt.inputs, attempt.output)),
            charts=(description,),
        )


async def _run_release(context: RenderContext, release: Release) -> ChartRender:
    """Run helm, with placeholders for the values that the chart needs. Raises AgentRejected."""
    inputs = await _load_chart_and_values(context, release)
    settings = await _find_ci_settings(context, release, inputs.chart)
    ci_keys = _list_ci_keys(release, settings)
    search = PlaceholderSearch(
        context, release, inputs, ci_keys=ci_keys, commands=settings.commands
    )
    with blame_placeholders(_diagnose_pointers(inputs)):
        try:
            return await search.run()
        except ChartError as error:
            if error.failure.has_binary_output:
                await context.tools.isolation.run(_reject_encrypted_files, inputs.chart)
            raise


def _diagnose_pointers(inputs: HelmInputs) -> list[RenderProblem]:
    problems = []
    for pointer in inputs.pointers:
        problem = make_pointer_problem(
            pointer.content, pointer.path, lacks_objects=pointer.has_crds
        )
        if pointer.has_crds:  # Helm evaluates no template in `crds/`, so values can't change them
            problem = replace(problem, scope=ProblemScope.FINGERPRINT)
        problems.append(problem)
    return problems


async def _find_pointer_readers(
    context: RenderContext, inputs: HelmInputs, output: HelmOutput
) -> frozenset[str]:
    keys = find_placeholder_keys(inputs.values)
    if not (keys or inputs.pointers):
        return frozenset()
    run_isolated = context.tools.isolation.run
    return await run_isolated(find_pointer_readers, inputs.chart.path, keys, output.text)


def _reject_encrypted_files(chart: Chart) -> None:
    """Raise NotRenderable if a template may read a file that the real deployment decrypts."""
    files = read_chart_files(chart.path)
    encrypted = {path for path, content in files.items() if content.startswith(GIT_CRYPT_HEADER)}
    if select_readable_files(encrypted, files):
        message = compose(t"the chart {chart.info.name} reads a file that git-crypt has encrypted")
        raise NotRenderable(message, Reason.ENCRYPTED)


async def _describe(
    context: RenderContext, release: Release, render: ChartRender, result: RenderResult
) -> ChartVersion:
    inputs = render.inputs
    description = describe_chart(inputs)
    ci_settings = await _find_ci_settings(context, release, inputs.chart)
    placeholders = list_stated_placeholders(release)
    keys = [key for key in render.ci_keys if key in ci_settings.own_keys or key in placeholders]
    causes = (problem.cause for problem in render.problems)
    borrowed = [one.path for one in causes if isinstance(one, MissingValue) and one.is_borrowed]
    switches = await _find_switches(
        context, inputs.chart, [*keys, *borrowed, *release.stated_placeholders]
    )

    location = release.chart
    directory = None
    if isinstance(location, GitPath) and context.is_local(location):
        directory = join(location.path)
    values_files = (file.path for file in release.input_files if context.is_local(file))
    return replace(
        description,
        # Editing the list of `valuesFiles` gives the chart a new version: see `VersionMetadata` in
        # helmchart_controller.go (source-controller 1.10.3).
        version="+".join((description.version, *release.default_values)),
        assumed_version=set_metadata(description.version, release.version_stand_in),
        is_random=_is_random(result),
        overridden_values=_hash_values(inputs, keys),
        missing_keys=tuple(sorted(map(".".join, set(keys) - placeholders))),
        missing_switches=tuple(sorted(map(".".join, switches))),
        always_set_keys=tuple(filter(ci_settings.always_sets, render.ci_keys)),
        directory=directory,
        values_files=tuple(map(join, (*release.default_values, *values_files))),
        outputs={} if directory is None else _digest_templates(result),
        assumed_names=_find_assumed_names(inputs, ci_settings),
        is_never_pruned=ci_settings.never_prunes,
    )


async def _find_switches(
    context: RenderContext, chart: Chart, keys: Sequence[ValuePath]
) -> set[ValuePath]:
    if not keys:
        return set()
    tools = context.tools
    return await tools.derived.call(tools.isolation.run, read_switches, chart.files, keys)


def _is_random(result: RenderResult) -> bool:
    if result.second_render is None:
        return False
    first, second = mark_revision(
        join_documents(result.documents), join_documents(result.second_render)
    )
    return first != second


def _digest_templates(result: RenderResult) -> dict[str, str]:
    first, second = (
        [(join(document.file), document.text) for document in documents]
        for documents in (result.documents, result.second_render or result.documents)
    )
    return digest_stable_text(first, second)


def _hash_values(inputs: HelmInputs, keys: Sequence[ValuePath]) -> dict[str, str]:
    values = inputs.computed_values if keys else {}
    return {".".join(key): digest("value", get_field(values, *key)) for key in keys}


async def _parse_output(
    context: RenderContext, release: Release, chart: Chart, output: HelmOutput
) -> RenderResult:
    """Parse helm's output. Keep its second render only if random values make the objects differ."""
    first = await _parse_text(context, release, chart, output.text)
    if output.second_render in (None, output.text):
        return first

    second = await _parse_text(context, release, chart, output.second_render)
    if second.documents == first.documents:  # often, only a skipped test is random
        return first
    return replace(first, second_render=second.documents)


async def _parse_text(
    context: RenderContext, release: Release, chart: Chart, text: str
) -> RenderResult:
    """Parse one render only once. Most charts repeat it when the cluster's APIs change."""
    # The parser also reads the templates in `chart.root`, so the result is valid for one run.
    return await context.services.run_once(read_release_output, text, release, chart)


async def _load_chart_and_values(context: RenderContext, release: Release) -> HelmInputs:
    config = _make_helm_config(context, release)
    chart, pulled = await _fetch_and_build_chart(context, release)
    checkouts = {file: await context.check_out(file) for file in release.input_files}
    names = context.settings.secret_names
    inputs = await context.tools.isolation.run(
        read_inputs, release, config, chart, checkouts, names=names
    )

    apis: tuple[str, ...] = ()
    if context.options.cluster_apis is not None:  # None for `helmCharts`, except under Argo CD
        apis = (*inputs.known_apis, *inputs.select_asked_apis(context.options.cluster_apis))
    is_upgrade = release.deployer_rules.runs_helm and not release.is_install

    version = find_flux_version(release, chart.info.version, pulled)
    if version and inputs.reads_chart_version():  # otherwise, a copy of the chart has no effect
        inputs = replace(inputs, chart_version=version)
    return replace(inputs, is_upgrade=is_upgrade, known_apis=apis)


async def _find_ci_settings(context: RenderContext, release: Release, chart: Chart) -> CiSettings:
    origin = release.chart
    if not (release.is_installed_by_ci and context.access.allows_placeholders):
        return CiSettings()

    commands = await context.services.run_once(read_ci_commands, context.root)
    name = chart.info.name
    if isinstance(origin, GitPath):
        return find_ci_settings(commands.select(origin.path, name), release)
    return CiSettings(commands=find_ci_settings(commands.select(name, name), release).commands)


def _find_assumed_names(inputs: HelmInputs, settings: CiSettings) -> dict[str, str]:
    """Return the names that are discovery's fallbacks, although CI passes its own."""
    names = {}
    if settings.passes_namespace and inputs.namespace == "default":
        names["namespace"] = inputs.namespace
    if settings.has_unknown_release and inputs.release_name == inputs.chart.info.name:
        names["release name"] = inputs.release_name
    return names


def _list_ci_keys(release: Release, settings: CiSettings) -> list[ValuePath]:
    """Return the values that this revision's CI passes with `--set`, and the inventory doesn't."""
    configured = [layer for layer in release.values if isinstance(layer, Mapping)]
    configured += (set_text({}, key, "") for key in release.set_files)
    missing = {
        key for key in settings.keys if all(get_field(layer, *key) is None for layer in configured)
    }
    if release.is_installed_by_ci:
        missing |= list_stated_placeholders(release)
    return sorted(missing)


async def _render_variants(
    context: RenderContext, release: Release, inputs: HelmInputs
) -> tuple[YamlDocument, ...]:
    """Render the release with the opposite `.Release.IsUpgrade`, for the policy rules.

    A new release may have an object that only upgrades deploy. Later plans have it in both the base
    and the head, so it never appears as a change, and rules can evaluate it only now.
    """
    inputs = replace(inputs, is_upgrade=not inputs.is_upgrade)
    try:
        rendered = await context.run_helm(inputs)
    except ChartError:
        return ()  # then it deploys nothing
    other = (await identify_output(context, inputs, rendered)).output

    documents: list[YamlDocument] = []
    for text in filter(None, (other.text, other.second_render)):
        output = await _parse_text(context, release, inputs.chart, text)
        if output.problems:
            raise AmbiguousYaml(output.problems[0].message)
        documents += output.documents
    return tuple(documents)


async def _list_encrypted_files(context: RenderContext, release: Release) -> list[RenderProblem]:
    """Return a problem for each encrypted values file. Symbolic links are resolved."""
    problems = []
    for layer in release.values:
        if isinstance(layer, EncryptedValues):
            root = await context.check_out(layer.file)
            path = os.path.relpath(safe_join(root, layer.file.path).resolve(), root.resolve())
            problem = RenderProblem(
                f"{path} is encrypted",
                Reason.ENCRYPTED,
                lacks_objects=False,
                has_placeholder=True,
                scope=ProblemScope.FILE,
                file=path,
            )
            problems.append(problem)
    return problems


def _list_notes(release: Release, inputs: HelmInputs, rendered: HelmOutput) -> Iterator[Diagnostic]:
    info = inputs.chart.info
    for text in (*inputs.chart.warnings, *rendered.notes):
        yield Diagnostic(Reason.NOTE, text)
    if release.is_install and inputs.tells_install_from_upgrade():
        yield Diagnostic(Reason.NOTE, FIRST_UPGRADE_NOTE)
    if info.uses_lookup:
        detail = f"a file of the chart {info.name} has `lookup`, which returns nothing in a plan"
        yield Diagnostic(Reason.ASKS_CLUSTER, detail, is_preexisting=True)
    if info.uses_capabilities and not inputs.api_versions:
        detail = (
            f"a file of the chart {info.name} has `.Capabilities`. To give it your cluster's APIs, "
            "set `apiVersions`"
        )
        yield Diagnostic(Reason.ASKS_CLUSTER, detail, is_preexisting=True)
    if info.has_external_schema and not inputs.skips_schema_validation:
        yield Diagnostic(Reason.NOT_CHECKED, SKIPPED_SCHEMA_NOTE, is_preexisting=True)
        yield Diagnostic(Reason.NOTE, REFUSED_SCHEMA_NOTE)


def _make_helm_config(context: RenderContext, release: Release) -> HelmConfig:
    """Return the release's config for helm, after validating its command-line arguments."""
    arguments = {
        "chart": ".",
        "releaseName": release.name,
        "namespace": release.namespace or "default",
        "kubeVersion": context.settings.kube_version,
        "apiVersions": list(context.settings.api_versions),
        **release.capabilities,
    }
    return CONFIG.read(arguments).model_copy(update={"timeout": context.settings.timeout})


async def _fetch_and_build_chart(
    context: RenderContext, release: Release
) -> tuple[Chart, PulledChart | None]:
    """Return the chart, and its download unless it's in git."""
    origin = release.chart
    pulled = None
    cache = context.tools.settings.cache_dir / "charts"
    if isinstance(origin, RemoteChart):
        reference = to_chart_reference(origin)
        pulled = await context.pull_with_details(reference)
        chart = await context.open_chart(reference.name, pulled.path)
    else:
        charts = ChartLoader(
            checkouts=context.services.checkouts,
            cache=cache,
            pull=context.pull,
            isolation=context.tools.isolation,
            results=context.tools.run_cache,
            plan_id=context.services.plan_id,
            pulls_dependencies=release.pulls_dependencies,
        )
        chart = await charts.open(CheckoutTree(await context.check_out(origin), origin.path))

    is_in_flux_artifact = isinstance(origin, GitPath) and origin.artifact is not None
    if release.default_values or is_in_flux_artifact:
        chart = await context.tools.isolation.run(build_chart, chart, release, cache)
    return chart, pulled
