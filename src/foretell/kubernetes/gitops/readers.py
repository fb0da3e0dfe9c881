"""Read what each Flux or Argo CD object deploys, and by which rules."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from foretell.errors import (
    AgentRejected,
    ForetellError,
    MissingPath,
    NotRenderable,
    VersionNotFound,
)
from foretell.kubernetes.argocd import deployer as argo_rules
from foretell.kubernetes.argocd import translate as argo
from foretell.kubernetes.diff.chart_updates import APIS_SUGGESTION
from foretell.kubernetes.diff.identity import GroupKind
from foretell.kubernetes.diff.releases import APPLY, ReleaseObjects
from foretell.kubernetes.flux import deployer as flux_rules
from foretell.kubernetes.flux.data import list_own_placeholders
from foretell.kubernetes.flux.references import FluxReference, list_references
from foretell.kubernetes.flux.releases import read_helm_release
from foretell.kubernetes.flux.resource_sets import read_resource_set
from foretell.kubernetes.flux.translate import read_kustomization
from foretell.kubernetes.helm.render import ChartError
from foretell.kubernetes.inputs import encode
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import FluxCheck, RaisedError, RenderProblem
from foretell.kubernetes.sources.specs import DeploySpec, UndeclaredField, find_placeholders
from foretell.reasons import Reason

_MAX_REFERENCED_BYTES = 100 * 1024**2
"""Each deployer gets its own copy of the variables and values that it refers to."""
_OTHER_DEPLOYERS = {
    "addons.cluster.x-k8s.io": "ClusterResourceSet HelmChartProxy",
    "config.projectsveltos.io": "ClusterProfile Profile",
    "fleet.cattle.io": "Bundle GitRepo HelmOp",
    "fluxcd.controlplane.io": "FluxInstance",
    "gitops.kluctl.io": "KluctlDeployment",
    "helm.cattle.io": "HelmChart HelmChartConfig",
    "helm.crossplane.io": "Release",
    "helm.fluxcd.io": "HelmRelease",
    "infra.contrib.fluxcd.io": "Terraform",
    "kappctrl.k14s.io": "App",
    "packaging.carvel.dev": "PackageInstall",
    "templates.weave.works": "GitOpsSet",
}
"""The kinds whose controllers deploy charts or files in ways that Foretell doesn't follow."""


def _reject_other_deployer(
    deployer: RenderedObject, objects: Sequence[RenderedObject]
) -> DeploySpec:
    raise NotRenderable("Foretell can't see what it deploys")


SPEC_READERS: Mapping[
    GroupKind, Callable[[RenderedObject, Sequence[RenderedObject]], DeploySpec]
] = {
    ("kustomize.toolkit.fluxcd.io", "Kustomization"): read_kustomization,
    ("helm.toolkit.fluxcd.io", "HelmRelease"): read_helm_release,
    ("fluxcd.controlplane.io", "ResourceSet"): read_resource_set,
    ("argoproj.io", "Application"): argo.read_application,
    ("argoproj.io", "ApplicationSet"): argo.read_application_set,
    **{
        (group, kind): _reject_other_deployer
        for group, kinds in _OTHER_DEPLOYERS.items()
        for kind in kinds.split()
    },
}
_RULE_READERS = {
    "Kustomization": flux_rules.read_kustomization_rules,
    "HelmRelease": flux_rules.read_helm_release_rules,
    "ResourceSet": flux_rules.read_resource_set_rules,
    "Application": argo_rules.read_application_rules,
    "ApplicationSet": argo_rules.read_application_set_rules,
}


@dataclass(frozen=True, slots=True)
class DeployerReading:
    """`references` are the objects that the deployer names, if some of them couldn't be read."""

    spec: DeploySpec | RenderProblem
    release: ReleaseObjects
    references: Sequence[FluxReference] = ()


def read_deployers(
    deployers: Sequence[RenderedObject], objects: Sequence[RenderedObject]
) -> list[DeployerReading]:
    """Read each deployer. Raises AgentRejected if their specs are too large together."""
    readings, size_bytes = [], 0
    for deployer in deployers:
        reading = _read_deployer(
            deployer, [item for item in objects if item.cluster == deployer.cluster]
        )
        readings.append(reading)
        size_bytes += len(encode(reading.spec))
        if size_bytes > _MAX_REFERENCED_BYTES:
            raise AgentRejected(
                f"the variables and values exceed {_MAX_REFERENCED_BYTES // 1024**2} MB together: "
                "plan a smaller directory"
            )
    return readings


def _read_deployer(deployer: RenderedObject, objects: Sequence[RenderedObject]) -> DeployerReading:
    release = ReleaseObjects(APPLY, deployer=deployer.title)
    is_argo = deployer.group == "argoproj.io"
    own = deployer.placeholders if is_argo else tuple(list_own_placeholders(deployer))
    try:
        if deployer.kind in _RULE_READERS:
            release = _RULE_READERS[deployer.kind](deployer, objects)
        spec = SPEC_READERS[deployer.group, deployer.kind](deployer, objects)
    except ForetellError as error:
        problem = make_problem(deployer, error, may_fail=bool(own))
        return DeployerReading(problem, release, list_references(deployer, objects))
    if own:
        used = find_placeholders(own, encode((spec.sources, spec.namespace, spec.metadata)))
        spec = replace(spec, placeholders=(*spec.placeholders, *used))
    spec = replace(spec, may_fail=bool(spec.placeholders))
    references = list_references(deployer, objects) if spec.lacks_references else ()
    return DeployerReading(spec, release, references)


def make_problem(
    deployer: RenderedObject | None, error: ForetellError, *, may_fail: bool
) -> RenderProblem:
    """Record why the sources of a deployer couldn't be rendered. `may_fail` is as in DeploySpec."""
    if isinstance(error, NotRenderable):
        return RenderProblem.from_error(error)
    if isinstance(error, UndeclaredField):
        return RenderProblem(str(error), Reason.OLD_ERROR, is_error=True, cause=FluxCheck.SCHEMA)
    # A Kustomization outside of git may apply the configured path, and substitute its variables.
    may_have_variables = (
        deployer is not None and deployer.deployers == ("",) and "${" in deployer.text
    )
    # Flux and Argo CD read git, but a job may generate an ignored file before it deploys.
    may_be_generated = deployer is None and isinstance(error, MissingPath) and error.is_ignored
    may_succeed = may_fail or may_have_variables or may_be_generated
    lacks_apis = isinstance(error, ChartError) and error.lacks_apis
    return RenderProblem(
        str(error),
        Reason.OLD_ERROR,
        suggestion=APIS_SUGGESTION if lacks_apis else "",
        is_error=isinstance(error, VersionNotFound) or not may_succeed,
        cause=RaisedError(error, lacks_apis=lacks_apis),
    )
