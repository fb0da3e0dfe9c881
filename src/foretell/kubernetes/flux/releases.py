"""Translate a HelmRelease. Source: Flux's docs, "HelmRelease" and "HelmChart"."""

from collections.abc import Sequence
from dataclasses import replace

from foretell.errors import AgentRejected
from foretell.kubernetes.diff.releases import CrdPolicy
from foretell.kubernetes.flux.deployer import read_crd_policies, read_release_name
from foretell.kubernetes.flux.fields import read_spec
from foretell.kubernetes.flux.references import ReferenceResolver, read_oci_repository
from foretell.kubernetes.flux.translate import make_deploy_spec, reject_unknown_paths
from foretell.kubernetes.flux.values import ReleaseValues
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import DeploySpec, GitPath, Release, RemoteChart


def read_helm_release(deployer: RenderedObject, objects: Sequence[RenderedObject]) -> DeploySpec:
    """Return what a HelmRelease deploys. `objects` are those that it may refer to."""
    spec, resolver = read_spec(deployer), ReferenceResolver(objects, deployer.namespace)
    chart, chart_spec, files = _read_chart(deployer, spec, resolver)
    values = ReleaseValues.read(spec, resolver)
    actions = spec.get_map("install"), spec.get_map("upgrade")
    post_renderers = [entry.get_map("kustomize").value for entry in spec.get_maps("postRenderers")]
    strategy = spec.get_choice("postRenderStrategy", "nohooks", "combined", "separate")
    deployer_rules = read_crd_policies(spec.value)
    release = Release(
        chart=chart,
        name=read_release_name(deployer, spec.value),
        namespace=spec.get_str("targetNamespace") or deployer.namespace,
        values=(values.values,),
        default_values=files,
        ignores_missing_files=chart_spec.get_bool("ignoreMissingValuesFiles"),
        includes_crds={deployer_rules.install_crds, deployer_rules.upgrade_crds}
        != {CrdPolicy.SKIP},
        skips_tests=not spec.get_map("test").get_bool("enable"),
        skips_schema_validation=any(item.get_bool("disableSchemaValidation") for item in actions),
        deployer_rules=deployer_rules,
        post_renderers=tuple(filter(None, post_renderers)),
        post_renders_hooks=strategy != "nohooks",
    )
    return replace(
        make_deploy_spec(release, spec, release.namespace),
        placeholders=tuple(values.placeholders),
        lacks_references=bool(values.absent),
        problems=tuple(values.problems),
        notes=tuple(values.notes),
    )


def _read_chart(
    deployer: RenderedObject, spec: Fields, resolver: ReferenceResolver
) -> tuple[GitPath | RemoteChart, Fields, tuple[str, ...]]:
    """Return the chart, the spec of its HelmChart, and the files that replace its values."""
    if ("chart" in spec) == ("chartRef" in spec):
        raise AgentRejected("either spec.chart or spec.chartRef must be set")
    chart = spec.get_map("chart").get_map("spec")
    if "chartRef" in spec:
        reference = spec.get_map("chartRef")
        kind = reference.get_choice("kind", "OCIRepository", "HelmChart", "ExternalArtifact")
        if kind == "ExternalArtifact":
            return resolver.resolve_path(reference, "."), chart, ()
        chart, resolver = resolver.read_source(reference), resolver.enter(reference)
        if kind == "OCIRepository":
            return read_oci_repository(chart), chart, ()
    source, names = chart.get_map("sourceRef"), chart.get_strs("valuesFiles")
    if names in (["values.yaml"], ["./values.yaml"]):
        names = []  # Flux takes this for the chart's own file, wherever the chart is
    if source.get_str("kind") == "HelmRepository":
        url = resolver.read_source(source).get_str("url")
        if "@" in chart.get_str("version"):
            raise AgentRejected(f"{chart.prefix}version: Flux expects a version or a range")
        return RemoteChart(url, chart.get_str("chart"), chart.get_str("version")), chart, (*names,)
    paths = (chart.get_str("chart"), *names)
    reject_unknown_paths(deployer, *paths)
    location, *files = (resolver.resolve_path(source, path) for path in paths)
    return location, chart, tuple(file.path for file in files)
