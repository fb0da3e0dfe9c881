"""Checks for objects that are applied before their prerequisites, so the deployment gets stuck.

An object's `release` describes its deployer, and is shared by the objects that are deployed
together.

The order is that of pkg/action/install.go and hooks.go (Helm 4.2.0), and of sync-waves.md and
sync-options.md in docs/user-guide (Argo CD 3.5.13).
"""

import re
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import NamedTuple

from foretell.kubernetes.deployers.releases import DeployTool, ReleaseObjects
from foretell.kubernetes.deployers.source_comments import split_crds_directory
from foretell.kubernetes.findings import operators
from foretell.kubernetes.findings.cluster import ClusterObject, RawFinding
from foretell.kubernetes.findings.custom_kinds import guess_chart_names, is_gitops_object
from foretell.kubernetes.findings.links import (
    Link,
    LinkVerb,
    list_checkable_links,
    list_links,
    list_parts,
)
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.objects.identity import CRD, GroupKind, KubeObject, read_crd_scopes
from foretell.model.finding import Check, Severity
from foretell.prose import compose
from foretell.text.nested import get_field

_NEEDED_TO_START = ("ConfigMap", "Secret", "ServiceAccount", "PersistentVolumeClaim")
_INTEGER = re.compile(r"[-+]?\d{1,9}")
_HELM_HOOK = "helm.sh/hook"
_HELM_WEIGHT = "helm.sh/hook-weight"
_NO_HOOK = ""
_MAIN_HOOKS = (_NO_HOOK, "Sync")
"""An object without a hook annotation is applied in the same phase as Argo CD's `Sync` hooks."""


class _Phase(IntEnum):
    PRE = 0
    MAIN = 1
    POST = 2


class _Step(NamedTuple):
    """When an object is applied. Smaller steps come first."""

    phase: _Phase
    weight: int  # Helm's hook weight, or Argo CD's sync wave


def check_early_workloads(cluster: Transition) -> Iterator[RawFinding]:
    """Find hooks and early waves whose pods need an object that the same deployment adds later.

        annotations: {helm.sh/hook: pre-upgrade}  # a Job
        serviceAccountName: migrate               # its new ServiceAccount, which isn't a hook

    Helm waits for the Job before it creates the ServiceAccount, so the Job's pod never starts.
    """
    # A provider is the manifest behind a needed object: the object itself, or a Secret's generator.
    # If a Secret has both, the new generator wins.
    providers = {
        new.address: new
        for _, new in cluster.list_written()
        if new.address.kind in _NEEDED_TO_START
    }
    providers |= operators.map_secret_generators(cluster.added)
    if not providers:
        return

    for workload in cluster.head.objects.values():
        # A CronJob's pods start later. An object without an application isn't part of the change.
        starts_pods = workload.pod and not workload.is_idle and workload.identity.kind != "CronJob"
        if not starts_pods or workload.application is None:
            continue

        for link in _list_new_requirements(cluster, workload):
            provider = providers.get(link.target)
            if provider is None or provider.release is not workload.release:
                continue

            if _is_added(cluster, link, provider) and _is_applied_before(workload, provider):
                key = compose(t"key `{link.part}` of ") if link.part else ""
                message = compose(
                    t"{workload} {link.verb} {key}{link.target}, which is created only after it. "
                    t"Create that in an earlier hook or sync wave"
                )
                yield workload.report(
                    Severity.BREAKS, Check.WRONG_ORDER, link.path, message, cause=provider
                )


def _list_new_requirements(cluster: Transition, workload: ClusterObject) -> Iterator[Link]:
    """Yield the references that pods need to start. A missing pull secret alone doesn't stop them.

    If the old version had the same reference, the cluster must have that object from elsewhere.
    """
    old = cluster.base.objects.get(workload.identity)
    already_needed = {(link.target, link.part) for link in list_links(old)} if old else set()
    for link in list_checkable_links(workload):
        if link.verb is not LinkVerb.PULLS_WITH and (link.target, link.part) not in already_needed:
            yield link


def _is_added(cluster: Transition, link: Link, provider: ClusterObject) -> bool:
    """Return whether a link leads to a new object, or to a new key of an existing object.

    The keys of a new object don't count, because there is also a link to that object as a whole.
    """
    old_target = cluster.base.find(link.target)
    if not link.part:
        return old_target is None
    return old_target is not None and link.part in list_parts(provider) - list_parts(old_target)


def _is_applied_before(workload: ClusterObject, provider: ClusterObject) -> bool:
    """Return whether their common deployer applies the workload in an earlier step."""
    release = workload.release
    tool = release.deployer_rules.tool if release else DeployTool.UNKNOWN
    if tool in (DeployTool.FLUX, DeployTool.FLUX_OPERATOR):
        return False  # they have neither hooks nor waves

    if release and tool is DeployTool.HELM:
        assert workload.application
        old_releases = workload.application.old_releases
        is_upgrade = any(old.deployer == release.deployer for old in old_releases)
        rules = release.deployer_rules
        runs_hooks = rules.runs_upgrade_hooks if is_upgrade else rules.runs_install_hooks
        if not runs_hooks:
            return False

        workload_step = _read_helm_step(workload.annotations, is_upgrade=is_upgrade)
        provider_step = _read_helm_step(provider.annotations, is_upgrade=is_upgrade)
    else:
        # An unknown tool gets Argo CD's rules too, which cover the annotations of both tools.
        workload_step = _read_argo_step(workload.annotations)
        provider_step = _read_argo_step(provider.annotations)

    return workload_step is not None and provider_step is not None and workload_step < provider_step


def _read_helm_step(annotations: KubeObject, *, is_upgrade: bool) -> _Step | None:
    action = "upgrade" if is_upgrade else "install"
    hooks = str(annotations.get(_HELM_HOOK, _NO_HOOK))
    weight = annotations.get(_HELM_WEIGHT) if hooks else None  # Helm orders only hooks by weight
    return _parse_step(hooks, weight, pre=[f"pre-{action}"], post=[f"post-{action}"])


def _read_argo_step(annotations: KubeObject) -> _Step | None:
    """Mirrors the table of Helm hooks in docs/user-guide/helm.md (Argo CD 3.5.13)."""
    return _parse_step(
        hooks=str(
            annotations.get("argocd.argoproj.io/hook", annotations.get(_HELM_HOOK, _NO_HOOK))
        ),
        weight=annotations.get("argocd.argoproj.io/sync-wave", annotations.get(_HELM_WEIGHT)),
        pre=["PreSync", "pre-install", "pre-upgrade"],
        post=["PostSync", "post-install", "post-upgrade"],
    )


def _parse_step(
    hooks: str, weight: object, *, pre: Sequence[str], post: Sequence[str]
) -> _Step | None:
    """Return the earliest step of comma-separated hooks, or None for others, like `pre-delete`."""
    hook_names = {name.strip() for name in hooks.split(",")}
    number = int(str(weight)) if _INTEGER.fullmatch(str(weight)) else 0
    for phase, names in ((_Phase.PRE, pre), (_Phase.MAIN, _MAIN_HOOKS), (_Phase.POST, post)):
        if hook_names.intersection(names):
            return _Step(phase, number)
    return None


def check_early_custom_resources(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects of a new kind that are applied together with the installer of their CRD.

    Example: add HelmRelease/zoo-operator, whose chart has the CRD for Cage, and Cage/lions to one
    Flux Kustomization. The unknown kind fails the whole apply, so the CRD is never installed.
    """
    existing_kinds = {identity.group_kind for identity in cluster.base.objects}
    existing_kinds |= read_crd_scopes(crd.value for crd in cluster.base.list_kind(CRD)).keys()
    crd_by_kind = {
        kind: crd for crd in cluster.head.list_kind(CRD) for kind in read_crd_scopes([crd.value])
    }
    changed_deployers = [new for _, new in cluster.list_written() if is_gitops_object(new)]

    reported_kinds = set[GroupKind]()
    for resource in cluster.added:
        kind = resource.identity.group_kind
        if kind in existing_kinds or kind in reported_kinds:
            continue
        release = resource.release
        if release is None or not _needs_crd_first(resource, release):
            continue

        applied_together = [
            deployer
            for deployer in changed_deployers
            if deployer.release and deployer.release.deployer == release.deployer
        ]
        crd = crd_by_kind.get(kind)
        if crd is None:
            installer = _guess_installer(cluster, resource.identity.group, applied_together)
        elif _is_helm_template(crd, release):
            installer = crd  # Helm applies it directly
        elif crd.release and crd.release.deployer == release.deployer:
            continue  # CRDs go first, also if the deployer deploys itself, as `flux-system` does
        else:
            installer = _find_installer(crd, applied_together)
        if installer is None:
            continue

        reported_kinds.add(kind)
        description = (
            "its CRD" if installer is crd else compose(t"{installer}, which installs its CRD")
        )
        message = compose(
            t"{resource} is applied together with {description}. Unless the cluster has that CRD "
            t"already, neither is deployed"
        )
        severity = Severity.BREAKS if crd else Severity.NOTE
        yield resource.report(severity, Check.WRONG_ORDER, ("kind",), message)


def _needs_crd_first(resource: ClusterObject, release: ReleaseObjects) -> bool:
    """Return whether the deployer applies nothing as long as the resource's kind is unknown."""
    rules = release.deployer_rules
    if rules.tool is DeployTool.ARGO_CD:
        return not resource.has_sync_option("SkipDryRunOnMissingResource=true")
    return rules.tool is DeployTool.FLUX or (rules.runs_helm and not resource.is_hook)


def _is_helm_template(crd: ClusterObject, release: ReleaseObjects) -> bool:
    """Return whether Helm applies a CRD with the release's objects, unlike hooks and `crds/`."""
    if crd.release is not release or not release.deployer_rules.runs_helm:
        return False
    crds_text = release.crds_directory
    if not crds_text:
        _, crds_text = split_crds_directory(release.text)
    return not crd.is_hook and crd.identity.name not in crds_text


def _find_installer(crd: ClusterObject, deployers: Sequence[ClusterObject]) -> ClusterObject | None:
    for deployer in deployers:
        if crd.release and deployer.identity.key == crd.release.deployer:
            return deployer
    return None


def _guess_installer(
    cluster: Transition, group: str, deployers: Sequence[ClusterObject]
) -> ClusterObject | None:
    """Find a new, unrendered chart that is named like a new API group: zoo-operator for zoo.io."""
    for deployer in deployers:
        identity = deployer.identity
        if identity.kind not in ("HelmRelease", "Application"):
            continue
        is_rendered = identity.key in cluster.input.rendered_deployers
        if identity in cluster.base.objects or is_rendered:
            continue

        spec = deployer.value.get("spec")
        chart = get_field(spec, "chart", "spec", "chart") or get_field(spec, "source", "chart")
        if any(word in f"{identity.name} {chart}" for word in guess_chart_names(group)):
            is_new_group = all(old.group != group for old in cluster.base.objects)
            return deployer if is_new_group else None
    return None
