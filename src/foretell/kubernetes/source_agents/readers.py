"""Dispatch each deployer to the Flux or Argo CD code that reads its manifest.

A deployer's *spec* lists the directories or charts to render, and its *rules* describe how their
objects are applied and pruned. To support another kind, add it to `_SUPPORTED`.

A deployer that can't be read gets a `RenderProblem` as its spec, so the others are still planned.
"""

import re
from collections.abc import Callable, Mapping, Sequence

from foretell.errors import (
    AgentRejected,
    ForetellError,
    MissingPath,
    NotRenderable,
    VersionNotFound,
)
from foretell.frozen import Frozen, replace
from foretell.kubernetes.deployers.releases import APPLY, ReleaseObjects
from foretell.kubernetes.findings.custom_kinds import is_built_in_group
from foretell.kubernetes.flux import deployer as flux_rules
from foretell.kubernetes.flux.data import list_own_placeholders
from foretell.kubernetes.flux.references import FluxReference, list_references
from foretell.kubernetes.flux.releases import read_helm_release
from foretell.kubernetes.flux.resource_sets import read_resource_set
from foretell.kubernetes.flux.translate import read_kustomization
from foretell.kubernetes.helm.render import ChartError
from foretell.kubernetes.objects.identity import GroupKind
from foretell.kubernetes.source_agents import argo
from foretell.kubernetes.sources.allow_lists import UndeclaredField
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import FluxCheck, RaisedError, RenderProblem
from foretell.kubernetes.sources.specs import DeploySpec, find_placeholders
from foretell.reasons import Reason
from foretell.system.cache_keys import encode
from foretell.text.memo import remember_texts

_MAX_REFERENCED_BYTES = 100 * 1024**2
"""Limits all specs together, because each has its own copy of the values that it refers to."""
_UNSUPPORTED_DEPLOYERS = {
    "addons.cluster.x-k8s.io": ["ClusterResourceSet", "HelmChartProxy"],
    "config.projectsveltos.io": ["ClusterProfile", "Profile"],
    "fleet.cattle.io": ["Bundle", "GitRepo", "HelmOp"],
    "fluxcd.controlplane.io": ["FluxInstance"],
    "gitops.kluctl.io": ["KluctlDeployment"],
    "helm.cattle.io": ["HelmChart", "HelmChartConfig"],
    "helm.crossplane.io": ["Release"],
    "helm.fluxcd.io": ["HelmRelease"],
    "infra.contrib.fluxcd.io": ["Terraform"],
    "kappctrl.k14s.io": ["App"],
    "packaging.carvel.dev": ["PackageInstall"],
    "templates.weave.works": ["GitOpsSet"],
}
"""The kinds whose controllers deploy charts or files in ways that Foretell doesn't follow."""
# These match in YAML, and in JSON that may be escaped. A nested field doesn't start its line.
_SOURCE_FIELD = re.compile(r'(?:sourceRef|chartRef|repoURL)\\?"?:')
_NESTED_TYPE_FIELD = re.compile(r"""(?<=.)(?:apiVersion|kind)\\?"?: ?\\?["']?([\w.]++)""")

_SpecReader = Callable[[RenderedObject, Sequence[RenderedObject]], DeploySpec]
_RuleReader = Callable[[RenderedObject, Sequence[RenderedObject]], ReleaseObjects]
_SUPPORTED: Mapping[GroupKind, tuple[_SpecReader, _RuleReader]] = {
    ("kustomize.toolkit.fluxcd.io", "Kustomization"): (
        read_kustomization,
        flux_rules.read_kustomization_rules,
    ),
    ("helm.toolkit.fluxcd.io", "HelmRelease"): (
        read_helm_release,
        flux_rules.read_helm_release_rules,
    ),
    ("fluxcd.controlplane.io", "ResourceSet"): (
        read_resource_set,
        flux_rules.read_resource_set_rules,
    ),
    ("argoproj.io", "Application"): (
        lambda *args: argo.read_application(*args),
        lambda *args: argo.read_application_rules(*args),
    ),
    ("argoproj.io", "ApplicationSet"): (
        lambda *args: argo.read_application_set(*args),
        lambda *args: argo.read_application_set_rules(*args),
    ),
}
"""The lambdas keep Argo CD's package from being loaded before one of its objects is read."""
_RULE_READERS = {kind: read_rules for (_, kind), (_, read_rules) in _SUPPORTED.items()}
"""By kind alone, so the unsupported HelmRelease of `helm.fluxcd.io` gets Flux's rules too."""


class DeployerReading(Frozen):
    """The result of reading one deployer. `references` are the objects that it refers to."""

    spec: DeploySpec | RenderProblem
    rules: ReleaseObjects
    references: frozenset[FluxReference]


def is_deployer(manifest: RenderedObject) -> bool:
    """Return whether an object deploys charts or files, even if Foretell can't render them."""
    return (
        (manifest.group, manifest.kind) in _SUPPORTED
        or manifest.kind in _UNSUPPORTED_DEPLOYERS.get(manifest.group, ())
        or wraps_deployer(manifest)
    )


def wraps_deployer(manifest: RenderedObject) -> bool:
    """Return whether a custom resource has the template of a Flux or Argo CD object.

    Examples are Kluctl's ObjectTemplate and Crossplane's Object. Such a template can be a string
    in any language, so this searches the text. A mere reference to a deployer names no source.
    """
    text = manifest.text
    if is_built_in_group(manifest.group) or (manifest.group, manifest.kind) in _SUPPORTED:
        return False
    if manifest.kind == "FluxInstance":
        return False  # it only has patches for the Kustomization of the cluster's own directory
    if manifest.group.endswith("kyverno.io") and "generate:" not in text:
        return False  # the policy only validates or patches such objects
    return _has_deployer_template(text)


@remember_texts(8_000_000)  # each step of a walk asks again
def _has_deployer_template(text: str) -> bool:
    if not _SOURCE_FIELD.search(text):
        return False
    groups_and_kinds = set(_NESTED_TYPE_FIELD.findall(text))
    return any(map(groups_and_kinds.issuperset, _SUPPORTED))


def read_deployers(
    deployers: Sequence[RenderedObject], objects: Sequence[RenderedObject]
) -> list[DeployerReading]:
    """Read each deployer, and resolve references such as `valuesFrom` among `objects`.

    Raises:
        AgentRejected: The specs are too large together.
    """
    readings = []
    size_bytes = 0
    for deployer in deployers:
        in_cluster = [manifest for manifest in objects if manifest.cluster == deployer.cluster]
        reading = _read_deployer(deployer, in_cluster)
        readings.append(reading)
        size_bytes += len(encode(reading.spec))
        if size_bytes > _MAX_REFERENCED_BYTES:
            raise AgentRejected(
                f"the variables and values exceed {_MAX_REFERENCED_BYTES // 1024**2} MiB together: "
                "plan a smaller directory"
            )
    return readings


def _read_deployer(deployer: RenderedObject, objects: Sequence[RenderedObject]) -> DeployerReading:
    # Placeholders stand for unknown values in the deployer's YAML, such as a `${DOMAIN}` that its
    # parent substitutes from an encrypted Secret.
    is_argo = deployer.group == "argoproj.io"
    placeholders = deployer.placeholders if is_argo else tuple(list_own_placeholders(deployer))

    references = frozenset(() if is_argo else list_references(deployer, objects))
    rules = ReleaseObjects(APPLY, deployer=deployer.object_key)  # used if they're unreadable
    try:
        if deployer.kind in _RULE_READERS:
            rules = _RULE_READERS[deployer.kind](deployer, objects)
        spec = _read_spec(deployer, objects)
    except ForetellError as error:
        problem = make_problem(deployer, error, may_be_spurious=bool(placeholders))
        return DeployerReading(problem, rules, references)

    if placeholders:
        used = find_placeholders(
            placeholders, encode((spec.sources, spec.namespace, spec.metadata))
        )
        spec = replace(spec, placeholders=(*spec.placeholders, *used))
    spec = replace(spec, may_fail=bool(spec.placeholders))
    return DeployerReading(spec, rules, references)


def _read_spec(deployer: RenderedObject, objects: Sequence[RenderedObject]) -> DeploySpec:
    if (deployer.group, deployer.kind) not in _SUPPORTED:
        raise NotRenderable(f"Foretell can't render the objects that this {deployer.kind} deploys")
    read_spec, _ = _SUPPORTED[deployer.group, deployer.kind]
    return read_spec(deployer, objects)


def make_problem(
    deployer: RenderedObject | None, error: ForetellError, *, may_be_spurious: bool
) -> RenderProblem:
    """Convert an error into a render problem, and decide whether the real deployment fails too.

    `Reason.OLD_ERROR` is provisional: `diagnostics/` compares the revisions to see if it's new.

    Args:
        deployer: None for the path that the target's config names.
        may_be_spurious: The error may occur only in a plan, for example because of a placeholder.
    """
    if isinstance(error, NotRenderable):
        return RenderProblem.from_error(error)
    if isinstance(error, UndeclaredField):
        return RenderProblem(
            str(error),
            Reason.OLD_ERROR,
            is_error=True,
            cause=FluxCheck.SCHEMA,
            schema_path=error.schema_path,
        )

    # A Kustomization outside of git may apply the configured path, and substitute its variables.
    may_have_variables = (
        deployer is not None and deployer.deployed_by is None and "${" in deployer.text
    )
    # Flux and Argo CD read git, but a job may generate an ignored file before it deploys.
    may_be_generated = deployer is None and isinstance(error, MissingPath) and error.is_ignored
    may_succeed = may_be_spurious or may_have_variables or may_be_generated

    lacks_apis = isinstance(error, ChartError) and error.lacks_apis
    return RenderProblem(
        str(error),
        Reason.OLD_ERROR,
        is_error=isinstance(error, VersionNotFound) or not may_succeed,
        cause=RaisedError(error, lacks_apis=lacks_apis),
    )
