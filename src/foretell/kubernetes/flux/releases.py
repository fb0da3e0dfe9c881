"""Translate a HelmRelease into the chart, values and options to render it with.

Upstream describes the fields in docs/spec/v2/helmreleases.md (helm-controller 1.7.3).
"""

from collections.abc import Sequence

from foretell.errors import AgentRejected
from foretell.frozen import Frozen, replace
from foretell.kubernetes.deployers.releases import CrdPolicy
from foretell.kubernetes.flux.deployer import read_crd_policies, read_release_name
from foretell.kubernetes.flux.fields import read_spec
from foretell.kubernetes.flux.references import DIGEST_GATE, is_gate_changed
from foretell.kubernetes.flux.resolver import ReferenceResolver, read_oci_repository
from foretell.kubernetes.flux.translate import make_deploy_spec, reject_unknown_paths
from foretell.kubernetes.flux.values import read_values
from foretell.kubernetes.helm.integers import select_integers
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import DeploySpec, GitPath, Release, RemoteChart

# Both sides get these in place of the 12 digits of a commit or digest, and of a HelmChart's
# generation. So only a suffix that comes or goes is a change. Neither can be a real value.
_ANY_REVISION = "000000000000"
_ANY_GENERATION = "0"
_REFUSED_BY_KIND = {
    "HelmChart": ("url",),
    "OCIRepository": (
        "chart", "version", "sourceRef", "reconcileStrategy", "valuesFiles",
        "ignoreMissingValuesFiles",
    ),
}  # fmt: skip


class _ChartSource(Frozen):
    """The chart of a HelmRelease.

    Attributes:
        spec: The spec of the HelmChart (inline or referenced) or OCIRepository, if there is one.
        values_files: Files that replace the chart's values.yaml. Their paths start at the top of
            the git repository, or else of the downloaded chart.
        version_stand_in: Replaces the build metadata that Flux gives the chart's version.
    """

    location: GitPath | RemoteChart
    spec: Fields
    values_files: tuple[str, ...] = ()
    version_stand_in: str = ""
    is_oci_repository: bool = False


def read_helm_release(deployer: RenderedObject, objects: Sequence[RenderedObject]) -> DeploySpec:
    """Return what a HelmRelease deploys. `objects` are those that it may refer to."""
    spec = read_spec(deployer)
    resolver = ReferenceResolver(objects, deployer.namespace)
    chart = _read_chart(deployer, spec, resolver)
    values = read_values(spec, resolver)

    actions = spec.get_map("install"), spec.get_map("upgrade")
    post_renderers = [entry.get_map("kustomize").value for entry in spec.get_maps("postRenderers")]
    strategy = spec.get_choice("postRenderStrategy", "nohooks", "combined", "separate")
    deployer_rules = read_crd_policies(spec.value)
    crd_policies = {deployer_rules.install_crds, deployer_rules.upgrade_crds}

    release = Release(
        chart=chart.location,
        name=read_release_name(deployer, spec.value),
        namespace=spec.get_str("targetNamespace") or deployer.namespace,
        values=(values.values,),
        integers=select_integers(values.values, values.integers),
        default_values=chart.values_files,
        ignores_missing_files=chart.spec.get_bool("ignoreMissingValuesFiles"),
        includes_crds=crd_policies != {CrdPolicy.SKIP},
        skips_tests=not spec.get_map("test").get_bool("enable"),
        skips_schema_validation=any(
            action.get_bool("disableSchemaValidation") for action in actions
        ),
        deployer_rules=deployer_rules,
        post_renderers=tuple(filter(None, post_renderers)),
        post_renders_hooks=strategy != "nohooks",
        version_stand_in=chart.version_stand_in,
        is_from_oci_repository=chart.is_oci_repository,
        tracks_digest=chart.is_oci_repository and _tracks_digests(resolver),
        reuses_values=spec.get_map("upgrade").get_bool("preserveValues"),
    )
    return replace(
        make_deploy_spec(release, spec, release.namespace),
        placeholders=tuple(values.placeholders),
        lacks_references=values.lacks_references,
        problems=tuple(values.problems),
        notes=tuple(values.notes),
    )


def _read_chart(
    deployer: RenderedObject, spec: Fields, resolver: ReferenceResolver
) -> _ChartSource:
    chart_fields = [key for key in ("chart", "chartRef") if key in spec]
    if len(chart_fields) != 1:
        raise AgentRejected("either spec.chart or spec.chartRef must be set")
    if "chart" in spec:
        return _read_template(deployer, spec.get_map("chart"), resolver)

    reference = spec.get_map("chartRef")
    kind = reference.get_choice("kind", "OCIRepository", "HelmChart", "ExternalArtifact")
    if kind == "ExternalArtifact":
        stand_in = _ANY_REVISION if _tracks_digests(resolver) else ""
        location = resolver.resolve_path(reference, ".")
        return _ChartSource(location, Fields({}), version_stand_in=stand_in)

    source_spec = resolver.read_source(reference)
    if kind == "OCIRepository":
        return _ChartSource(read_oci_repository(source_spec), source_spec, is_oci_repository=True)
    return _read_chart_spec(deployer, source_spec, resolver.enter(reference))


def _read_template(
    deployer: RenderedObject, template: Fields, resolver: ReferenceResolver
) -> _ChartSource:
    """Read `spec.chart`. The CRD refuses the fields of the other kind: see `HelmChartTemplate`."""
    spec = template.get_map("spec")
    kind = template.get_choice("kind", "HelmChart", "OCIRepository") or "HelmChart"
    if refused := spec.pick(*_REFUSED_BY_KIND[kind]):
        raise AgentRejected(
            f"{spec.prefix}{next(iter(refused))} isn't a field of a chart of kind {kind}: "
            f"remove it, or change {template.prefix}kind"
        )
    if kind == "OCIRepository":
        return _ChartSource(read_oci_repository(spec), spec, is_oci_repository=True)
    return _read_chart_spec(deployer, spec, resolver)


def _tracks_digests(resolver: ReferenceResolver) -> bool:
    return not is_gate_changed(DIGEST_GATE, resolver.objects)


def _read_chart_spec(
    deployer: RenderedObject, spec: Fields, resolver: ReferenceResolver
) -> _ChartSource:
    """Read the spec of a HelmChart, which has the same fields as `spec.chart.spec`."""
    source = spec.get_map("sourceRef")
    values_files = spec.get_strs("valuesFiles")
    # A lone values.yaml means the chart's own file, wherever the chart is. Mirrors `GetValuesFiles`
    # in internal/helm/chart/builder.go (source-controller 1.10.3).
    if values_files in (["values.yaml"], ["./values.yaml"]):
        values_files = []

    # Mirrors `VersionMetadata` in helmchart_controller.go of source-controller, which ignores
    # `reconcileStrategy` for a HelmRepository.
    generation = _ANY_GENERATION if values_files else ""

    if source.get_str("kind") == "HelmRepository":
        url = resolver.read_source(source).get_str("url")
        version = spec.get_str("version")
        if "@" in version:
            raise AgentRejected(f"{spec.prefix}version: Flux expects a version or a range")
        chart = RemoteChart(url, spec.get_str("chart"), version)
        return _ChartSource(chart, spec, tuple(values_files), generation)

    chart_path = spec.get_str("chart")
    reject_unknown_paths(deployer, chart_path, *values_files)
    location = resolver.resolve_path(source, chart_path)
    values_paths = tuple(resolver.resolve_path(source, file).path for file in values_files)
    commit = _ANY_REVISION if spec.get_str("reconcileStrategy") == "Revision" else ""
    return _ChartSource(location, spec, values_paths, ".".join(filter(None, (commit, generation))))
