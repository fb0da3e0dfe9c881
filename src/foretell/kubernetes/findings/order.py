"""Checks for objects that a deployer applies before what they need, so that it never finishes.

Sources: Helm's docs, "Chart Hooks" and "Custom Resource Definitions". Argo CD's docs, "Sync Phases
and Waves" and "Sync Options". Flux's FAQ on the order of CRDs.
"""

import re
from collections.abc import Iterator, Sequence

from foretell.kubernetes.diff.identity import CRD, read_crd_scopes
from foretell.kubernetes.diff.releases import DeployTool, split_crds_directory
from foretell.kubernetes.findings import operators
from foretell.kubernetes.findings.cluster import ClusterObject, RawFinding, Transition
from foretell.kubernetes.findings.links import PULLS, Link, list_links, list_parts
from foretell.kubernetes.findings.references import is_checkable
from foretell.model.finding import Check, Severity
from foretell.text.nested import get_field

_NEEDED_TO_START = ("ConfigMap", "Secret", "ServiceAccount", "PersistentVolumeClaim")
_INTEGER = re.compile(r"[-+]?\d{1,9}")
_PRE, _MAIN, _POST = range(3)


def check_early_workloads(cluster: Transition) -> Iterator[RawFinding]:
    """Find hooks and early waves whose pods need an object that the same deployment adds later."""
    written = {
        x.address: x for _, x in cluster.list_written() if x.address.kind in _NEEDED_TO_START
    }
    written |= {secret: x for x in cluster.added if (secret := operators.find_owned_secret(x))}
    for item in cluster.after.objects.values() if written else ():
        if not (item.pod and item.application) or item.is_idle or item.identity.kind == "CronJob":
            continue
        old = cluster.before.objects.get(item.identity)
        # If the current version needs it too, the cluster has it from elsewhere.
        used = {(link.target, link.part) for link in list_links(old)} if old else set()
        for link in filter(is_checkable, list_links(item)):
            target = written.get(link.target)
            if not target or target.release is not item.release or (link.target, link.part) in used:
                continue
            if link.verb == PULLS or not _is_added(cluster, link, target):
                continue
            step, later = _find_step(item, item), _find_step(target, item)
            if step and later and step < later:
                key = f"key `{link.part}` of " if link.part else ""
                message = f"{item} {link.verb} {key}{link.target}, which is created only after it"
                message += ". Create that in an earlier hook or sync wave"
                yield item.report(Severity.BREAKS, Check.WRONG_ORDER, link.path, message, target)


def _is_added(cluster: Transition, link: Link, target: ClusterObject) -> bool:
    """Return whether the change adds what a link needs: a key of an old object, or a new object.

    The keys of a new object don't count, because there is also a link to that object as a whole.
    """
    old_target = cluster.before.find(link.target)
    if not link.part:
        return old_target is None
    return old_target is not None and link.part in list_parts(target) - list_parts(old_target)


def _find_step(item: ClusterObject, workload: ClusterObject) -> tuple[int, int] | None:
    """Return an object's phase and its weight or wave, or None if the deployer has no order."""
    release, annotations = workload.release, item.annotations
    tool = release.deployer_rules.tool if release else DeployTool.UNKNOWN
    hooks = str(annotations.get("helm.sh/hook", ""))
    weight = annotations.get("helm.sh/hook-weight")
    if tool is DeployTool.HELM:
        assert release
        assert workload.application
        is_upgrade = any(
            old.deployer == release.deployer for old in workload.application.current_releases
        )
        deployer_rules = release.deployer_rules
        if not (
            deployer_rules.runs_upgrade_hooks if is_upgrade else deployer_rules.runs_install_hooks
        ):
            return None
        action = "upgrade" if is_upgrade else "install"
        pre, post = [f"pre-{action}"], [f"post-{action}"]
        if not hooks:
            weight = None  # Helm orders only hooks by weight
    elif tool in (DeployTool.FLUX, DeployTool.FLUX_OPERATOR):
        return None
    else:
        hooks = str(annotations.get("argocd.argoproj.io/hook", hooks))
        weight = annotations.get("argocd.argoproj.io/sync-wave", weight)
        pre, post = ["PreSync", "pre-install", "pre-upgrade"], ["PostSync", "post-install"]
    phases = {phase.strip() for phase in hooks.split(",")}
    number = int(str(weight)) if _INTEGER.fullmatch(str(weight)) else 0
    main = ["", "Sync"]  # an object that is no hook has the empty name
    for phase, names in ((_PRE, pre), (_MAIN, main), (_POST, post)):
        if phases.intersection(names):
            return phase, number
    return None


def check_early_custom_resources(cluster: Transition) -> Iterator[RawFinding]:
    """Find the first objects of a kind that are applied together with what installs their CRD."""
    known = {item.identity.group_kind for item in cluster.before.objects.values()}
    known |= read_crd_scopes(crd.value for crd in cluster.before.list_kind(CRD)).keys()
    crds = {kind: x for x in cluster.after.list_kind(CRD) for kind in read_crd_scopes([x.value])}
    installers = [item for _, item in cluster.list_written() if operators.is_deployer(item)]
    for item in cluster.added:
        kind, release = item.identity.group_kind, item.release
        if kind in known or not release or not _needs_crd_first(item):
            continue
        crd = crds.get(kind)
        own_installers = [
            installer
            for installer in installers
            if installer.release and installer.release.deployer == release.deployer
        ]
        cause = _find_crd_source(cluster, item, crd, own_installers)
        if cause:
            known.add(kind)  # its first object is enough
            source = "its CRD" if cause is crd else f"{cause}, which installs its CRD"
            message = (
                f"{item} is applied together with {source}. "
                "Unless the cluster has that CRD already, neither is deployed"
            )
            severity = Severity.BREAKS if crd else Severity.NOTE
            yield item.report(severity, Check.WRONG_ORDER, ("kind",), message)


def _find_crd_source(
    cluster: Transition,
    item: ClusterObject,
    crd: ClusterObject | None,
    installers: Sequence[ClusterObject],
) -> ClusterObject | None:
    """Return what brings an object's CRD in the same deployment: the CRD, or one of `installers`.

    `crd` is None if no render has it. The installer is then guessed from the API group.
    """
    if crd is None:
        group, _ = item.identity.group_kind
        return next((other for other in installers if _may_install(cluster, other, group)), None)
    if crd.release is None:
        return None
    if crd.release is item.release and crd.release.deployer_rules.runs_helm and _is_template(crd):
        return crd
    return next(
        (other for other in installers if other.identity.title == crd.release.deployer), None
    )


def _needs_crd_first(item: ClusterObject) -> bool:
    """Return whether the deployer applies nothing as long as the object's kind is unknown."""
    assert item.release
    deployer_rules = item.release.deployer_rules
    if deployer_rules.tool is DeployTool.ARGO_CD:
        return "SkipDryRunOnMissingResource=true" not in item.sync_options
    return deployer_rules.tool is DeployTool.FLUX or (deployer_rules.runs_helm and not item.is_hook)


def _is_template(crd: ClusterObject) -> bool:
    """Return whether Helm applies a CRD with the other objects, and not as a hook or in `crds/`."""
    assert crd.release
    directory = crd.release.crds_directory or split_crds_directory(crd.release.text)[1]
    return not crd.is_hook and crd.identity.name not in directory


def _may_install(cluster: Transition, deployer: ClusterObject, group: str) -> bool:
    """Return whether a new chart that isn't rendered has the name of a new API group."""
    spec = deployer.value.get("spec")
    chart = get_field(spec, "chart", "spec", "chart") or get_field(spec, "source", "chart")
    names = f"{deployer.identity.name} {chart}"
    return (
        deployer.identity.kind in ("HelmRelease", "Application")
        and deployer.identity not in cluster.before.objects
        and deployer.identity.title not in cluster.input.rendered_deployers
        and all(group != item.identity.group for item in cluster.before.objects.values())
        and any(name in names for name in operators.guess_chart_names(group))
    )
