"""Read the options that decide how Flux applies and deletes objects, such as `prune`.

Most of a deployer's rules hold the reason that a report shows, such as "its Kustomization is
suspended", or "" if the rule doesn't apply. The readers return a `ReleaseObjects` without objects
yet. A field of the wrong type counts as unset here, because translating the spec reports it.
"""

from collections.abc import Mapping, Sequence
from hashlib import sha256
from typing import Any

from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.kubernetes.deployers.releases import (
    CrdPolicy,
    DeployerRules,
    DeployTool,
    IgnoredFields,
    ReleaseObjects,
    ReleaseSetting,
)
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.text.nested import find_strings, get_field, get_map, get_maps

_MAX_RELEASE_NAME = 53
_NAME_HASH_LENGTH = 12
_MAX_SOURCE_HOPS = 2  # HelmRelease -> HelmChart -> repository
_SELECTOR_FIELDS = ("group", "version", "kind", "namespace", "name")

Spec = Mapping[str, Any]


def read_kustomization_rules(
    deployer: RenderedObject, objects: Sequence[RenderedObject]
) -> ReleaseObjects:
    """Return the rules of a Kustomization. `objects` are those that it may refer to."""
    spec = get_map(deployer.value, "spec")
    suspension = "its Kustomization is suspended" if spec.get("suspend") is True else ""
    no_prune_reason = "its Kustomization has prune: false" if spec.get("prune") is False else ""

    # Do the objects outlive the Kustomization?
    # Mirrors `finalizerShouldDeleteResources` (kustomize-controller 1.9.6).
    policy = spec.get("deletionPolicy")
    if suspension:
        orphan_reason = suspension
    elif policy == "Orphan":
        orphan_reason = "its Kustomization has deletionPolicy: Orphan"
    elif policy in ("Delete", "WaitForTermination"):
        orphan_reason = ""
    else:  # MirrorPrune, the default
        orphan_reason = no_prune_reason

    deployer_rules = DeployerRules(
        DeployTool.FLUX,
        suspension=suspension,
        source_suspension=_find_suspended_source(spec, deployer.namespace, objects),
        no_prune=no_prune_reason,
        no_cascade=orphan_reason,
        force="its Kustomization has force: true" if spec.get("force") is True else "",
        ignored=tuple(map(_read_ignore_rule, get_maps(spec, "ignore"))),
        undoes_edits=not suspension,
    )
    return ReleaseObjects(deployer_rules, deployer=deployer.object_key)


def _read_ignore_rule(rule: Spec) -> IgnoredFields:
    target = get_map(rule, "target")
    return IgnoredFields(
        pointers=tuple(find_strings(rule.get("paths"))),
        patterns={key: str(target[key]) for key in _SELECTOR_FIELDS if target.get(key)},
        labels=str(target.get("labelSelector") or ""),
        annotations=str(target.get("annotationSelector") or ""),
    )


def read_resource_set_rules(
    deployer: RenderedObject, objects: Sequence[RenderedObject]
) -> ReleaseObjects:
    """Return the rules of a ResourceSet.

    Mirrors `IsDisabled` and `IsForceEnabled` in api/v1/resourceset_types.go (Flux Operator 0.59.0).
    """
    annotations = get_map(deployer.value, "metadata", "annotations")
    is_disabled = (
        str(annotations.get(f"{DeployTool.FLUX_OPERATOR}/reconcile")).lower() == "disabled"
    )
    is_forced = str(annotations.get(f"{DeployTool.FLUX_OPERATOR}/force")).lower() == "enabled"
    force = "its ResourceSet has force: enabled" if is_forced else ""
    suspension = "its ResourceSet is suspended" if is_disabled else ""
    deployer_rules = DeployerRules(
        DeployTool.FLUX_OPERATOR, suspension=suspension, no_cascade=suspension, force=force
    )
    return ReleaseObjects(deployer_rules, deployer=deployer.object_key)


def read_helm_release_rules(
    deployer: RenderedObject, objects: Sequence[RenderedObject]
) -> ReleaseObjects:
    """Return the rules of a HelmRelease. Raises AgentRejected for an unknown CRD policy.

    Two settings give no rule: `upgrade.force` replaces objects in place instead of recreating them,
    and nothing under `uninstall` keeps an object.
    """
    spec = get_map(deployer.value, "spec")
    install = get_map(spec, "install")
    upgrade = get_map(spec, "upgrade")
    suspension = "its HelmRelease is suspended" if spec.get("suspend") is True else ""

    # By default, Flux ignores edits to a chart in git until its version changes.
    inline_chart = get_map(spec, "chart", "spec")
    chart = inline_chart or _find_source(_get_source_reference(spec), deployer.namespace, objects)
    is_from_git = get_field(chart, "sourceRef", "kind") == "GitRepository"

    # Changing one of these uninstalls the old release. Mirrors `ReleaseTargetChanged`, and for
    # `InPlaceUpdate` its caller in helmrelease_controller.go (helm-controller 1.7.3).
    reinstalls_for: list[ReleaseSetting] = ["namespace", "name", "storage namespace"]
    if upgrade.get("chartNameChangeStrategy") != "InPlaceUpdate":
        reinstalls_for.append("chart")

    deployer_rules = replace(
        read_crd_policies(spec),
        suspension=suspension,
        source_suspension=_find_suspended_source(spec, deployer.namespace, objects),
        no_cascade=suspension,
        undoes_edits=not suspension and get_field(spec, "driftDetection", "mode") == "enabled",
        applies_only_crds=True,
        runs_install_hooks=install.get("disableHooks") is not True,
        runs_upgrade_hooks=upgrade.get("disableHooks") is not True,
        takes_ownership=upgrade.get("disableTakeOwnership") is not True,
        ownership_hint="remove spec.upgrade.disableTakeOwnership",
        reinstalls_for=tuple(reinstalls_for),
        needs_new_chart_version=is_from_git and chart.get("reconcileStrategy") != "Revision",
    )
    namespace = spec.get("targetNamespace") or deployer.namespace
    return ReleaseObjects(
        deployer_rules,
        helm_release=(str(namespace), read_release_name(deployer, spec)),
        deployer=deployer.object_key,
        storage_namespace=str(spec.get("storageNamespace") or deployer.namespace),
    )


def read_release_name(deployer: RenderedObject, spec: Spec) -> str:
    """Return the name of the Helm release. Mirrors `ShortenName` (helm-controller 1.7.3)."""
    namespace = spec.get("targetNamespace")
    default = f"{namespace}-{deployer.name}" if namespace else deployer.name
    name = str(spec.get("releaseName") or default)
    if len(name) <= _MAX_RELEASE_NAME:
        return name

    suffix = "-" + sha256(name.encode()).hexdigest()[:_NAME_HASH_LENGTH]
    return name[: _MAX_RELEASE_NAME - len(suffix)] + suffix


def read_crd_policies(spec: Spec) -> DeployerRules:
    """Return rules with only the CRD policies set. Raises AgentRejected for an unknown policy."""

    def read(action: str) -> CrdPolicy:
        # The CRD says that upgrades default to Skip, but `crdPolicyOrDefault` uses Create.
        # Known difference: we honor the deprecated `skipCRDs`, as the CRD describes it, but
        # helm-controller 1.7.3 ignores it and installs the CRDs.
        default = CrdPolicy.SKIP if get_field(spec, action, "skipCRDs") else CrdPolicy.CREATE
        try:
            return CrdPolicy(get_field(spec, action, "crds") or default)
        except ValueError:
            expected = ", ".join(CrdPolicy)
            raise AgentRejected(f"spec.{action}.crds: expected one of {expected}") from None

    return DeployerRules(install_crds=read("install"), upgrade_crds=read("upgrade"))


def _get_source_reference(spec: Spec) -> Spec:
    return (
        get_map(spec, "chartRef")
        or get_map(spec, "chart", "spec", "sourceRef")
        or get_map(spec, "sourceRef")
    )


def _find_source(reference: Spec, namespace: str, objects: Sequence[RenderedObject]) -> Spec:
    """Return the spec of the source that a reference names, or {} if `objects` lack it."""
    key = reference.get("kind"), reference.get("namespace") or namespace, reference.get("name")
    for source in objects:
        if (source.kind, source.namespace, source.name) == key:
            return get_map(source.value, "spec")
    return {}


def _find_suspended_source(spec: Spec, namespace: str, objects: Sequence[RenderedObject]) -> str:
    """Return a reason such as "its GitRepository is suspended", or ""."""
    reference = _get_source_reference(spec)
    for _ in range(_MAX_SOURCE_HOPS):
        source = _find_source(reference, namespace, objects)
        if not source:
            break
        # Flux reads an OCI registry without reconciling its HelmRepository.
        if source.get("suspend") is True and source.get("type") != "oci":
            return f"its {reference['kind']} is suspended"
        namespace = reference.get("namespace") or namespace
        reference = _get_source_reference(source)
    return ""
