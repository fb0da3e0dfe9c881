"""Read the annotations and labels that control how a single object is applied and deleted.

The meaning of an annotation depends on the deployer's tool: `helm.sh/resource-policy: keep` stops
Helm from pruning an object, but not Flux's kustomize-controller. `read_object_rules` translates
each tool's annotations to the same `ObjectRules`, which diff/deployment/effects.py evaluates.
"""

from collections.abc import Sequence
from functools import partial

from foretell.frozen import Frozen, replace
from foretell.kubernetes.deployers.releases import CrdPolicy, DeployerRules, DeployTool
from foretell.kubernetes.objects.identity import (
    CRD,
    NAMESPACE,
    GroupKind,
    KubeObject,
    read_group_kind,
)
from foretell.model.results.change import INSTALL_ONLY
from foretell.text.nested import find_strings, get_map

_HELM_HOOK = "helm.sh/hook"
_RESOURCE_POLICY = "helm.sh/resource-policy"
_SYNC_OPTIONS = "argocd.argoproj.io/sync-options"
_KEEP = "resource-policy: keep"
# `coreExcludedResources` in util/settings/resources_filter.go (Argo CD 3.6.7).
_EXCLUDED_GROUPS = ("events.k8s.io", "metrics.k8s.io")
_EXCLUDED_KINDS = (("", "Event"), ("coordination.k8s.io", "Lease"))


class ObjectRules(Frozen):
    """The rules for one object.

    A string is "" if the rule is off, and otherwise the explanation that reports show.

    Attributes:
        no_apply: The object is neither created nor updated.
        no_update: It's created, but never updated.
        no_prune: It stays in the cluster when it's no longer rendered.
        no_cascade: It stays in the cluster when its deployer is deleted.
        prune_delay, cascade_delay: That deletion happens later, such as "after confirmation".
        force: It's recreated if an immutable field changes.
        has_force_option, has_replace_option: Argo CD's `Force=true` and `Replace=true`. With both,
            it's recreated whenever it's applied.
        is_sync_hook: Argo CD creates it in each sync, but doesn't compare it.
    """

    no_apply: str = ""
    no_update: str = ""
    no_prune: str = ""
    no_cascade: str = ""
    prune_delay: str = ""
    cascade_delay: str = ""
    force: str = ""
    has_force_option: bool = False
    has_replace_option: bool = False
    is_sync_hook: bool = False


def keeps_external_resource(manifest: KubeObject) -> bool:
    """Return whether a volume, or a Config Connector, ACK or Crossplane resource, is retained."""
    if manifest.get("kind") == "PersistentVolume":
        policy = get_map(manifest, "spec").get("persistentVolumeReclaimPolicy")
        return not policy or policy == "Retain"  # the API server's default

    group = str(manifest.get("apiVersion")).partition("/")[0]
    annotations = get_map(manifest, "metadata", "annotations")
    if group.endswith(".cnrm.cloud.google.com"):
        return annotations.get("cnrm.cloud.google.com/deletion-policy") == "abandon"
    if group.endswith(".services.k8s.aws"):
        return annotations.get("services.k8s.aws/deletion-policy") == "retain"

    # Crossplane's providers use any group, but their managed resources have `forProvider`.
    # An explicit `Delete` overrides `Orphan`: see `ShouldDelete` in crossplane-runtime.
    spec = get_map(manifest, "spec")
    is_orphaned = "forProvider" in spec and spec.get("deletionPolicy") == "Orphan"
    return is_orphaned and "Delete" not in find_strings(spec.get("managementPolicies"))


def read_object_rules(
    deployer_rules: DeployerRules,
    manifest: KubeObject,
    *,
    is_install: bool = False,
    is_in_crds: bool = False,
) -> ObjectRules:
    """Return the rules for an object. Its annotations add to those of its deployer.

    Args:
        is_install: Helm installs the release, instead of upgrading it.
        is_in_crds: The object is in a chart's `crds/` directory. Only Helm treats it differently.
    """
    match deployer_rules.tool:
        case DeployTool.HELM if is_in_crds:
            rules = _read_crd_rules(
                deployer_rules.install_crds if is_install else deployer_rules.upgrade_crds
            )
            if deployer_rules.applies_only_crds and read_group_kind(manifest) != CRD:
                rules = replace(rules, no_apply="Flux applies only the CRDs in crds/")
        case DeployTool.HELM:
            rules = _read_helm_rules(deployer_rules, manifest, is_install=is_install)
        case DeployTool.FLUX:
            rules = _read_flux_rules(manifest)
        case DeployTool.FLUX_OPERATOR:
            rules = _read_resource_set_rules(manifest)
        case DeployTool.ARGO_CD:
            rules = _read_argo_rules(deployer_rules, manifest)
        case DeployTool.APPLY | DeployTool.UNKNOWN:
            rules = _read_rules_of_any_tool(deployer_rules, manifest)
        case DeployTool.APPLICATION_SET:
            rules = ObjectRules()

    return replace(
        rules,
        no_update=rules.no_update or deployer_rules.no_update,
        no_prune=rules.no_prune or deployer_rules.no_prune,
        no_cascade=rules.no_cascade or deployer_rules.no_cascade,
        force=rules.force or deployer_rules.force,
    )


def _read_crd_rules(policy: CrdPolicy) -> ObjectRules:
    """See `applyCRDs` in internal/action/crds.go (helm-controller 1.7.3) for the policies."""
    no_delete = "Helm never deletes objects of crds/"
    return ObjectRules(
        no_apply="Helm skips crds/" if policy is CrdPolicy.SKIP else "",
        no_update="Helm doesn't update objects of crds/" if policy is CrdPolicy.CREATE else "",
        no_prune=no_delete,
        no_cascade=no_delete,
    )


def _read_helm_rules(
    deployer_rules: DeployerRules, manifest: KubeObject, *, is_install: bool
) -> ObjectRules:
    """Read `helm.sh/resource-policy` and `helm.sh/hook`.

    Mirrors `update` in pkg/kube/client.go, and `filterManifestsToKeep` and the calls of
    `execHook` in pkg/action (Helm 3.19.0).
    """
    if _HELM_HOOK not in get_map(manifest, "metadata", "annotations"):
        # `helm upgrade` needs exactly `keep`. `helm uninstall` ignores case and spaces. It even
        # leaves an object with any other policy, for which this still predicts a deletion.
        policy = _get_annotation(manifest, _RESOURCE_POLICY)
        return ObjectRules(
            no_prune=_KEEP if policy == "keep" else "",
            no_cascade=_KEEP if policy.strip().lower() == "keep" else "",
        )

    phases = _split_annotation(manifest, _HELM_HOOK)
    actions = {phase.lower().rpartition("-")[2] for phase in phases}  # pre-install -> install
    if is_install:
        is_disabled = "install" in actions and not deployer_rules.runs_install_hooks
    else:
        is_disabled = "upgrade" in actions and not deployer_rules.runs_upgrade_hooks

    no_apply = ""
    if is_disabled:
        no_apply = "hooks are disabled"
    elif actions == {"install"} and not is_install:
        no_apply = INSTALL_ONLY
    no_delete = "Helm doesn't track hooks"
    return ObjectRules(no_apply=no_apply, no_prune=no_delete, no_cascade=no_delete)


def _read_flux_rules(manifest: KubeObject) -> ObjectRules:
    """Read markers such as `kustomize.toolkit.fluxcd.io/prune: disabled`.

    Mirrors `apply` and `deleteObjects` in internal/controller/kustomization_controller.go
    (kustomize-controller 1.9.6).
    """
    find_marker = partial(_find_marker, manifest, "kustomize.toolkit.fluxcd.io")
    no_apply = find_marker("reconcile", "disabled") or find_marker("ssa", "Ignore")
    no_delete = find_marker("prune", "disabled") or no_apply
    return ObjectRules(
        no_apply=no_apply,
        no_update=find_marker("ssa", "IfNotPresent"),
        no_prune=no_delete,
        no_cascade=no_delete,
        force=find_marker("force", "enabled"),
    )


def _read_resource_set_rules(manifest: KubeObject) -> ObjectRules:
    """Read markers such as `fluxcd.controlplane.io/prune: disabled`.

    Mirrors `apply` and `uninstall` in resourceset_controller.go (Flux Operator 0.59.0).
    """
    find_marker = partial(_find_marker, manifest, "fluxcd.controlplane.io")
    no_delete = find_marker("prune", "disabled")
    return ObjectRules(
        # Only a label or another letter case matches here. The exact annotation removes the
        # object from the render (flux/resource_sets.py), so it's pruned.
        no_apply=find_marker("reconcile", "disabled"),
        no_prune=no_delete,
        no_cascade=no_delete,
        force=find_marker("force", "enabled"),
    )


def _find_marker(manifest: KubeObject, prefix: str, key: str, value: str) -> str:
    """Return `key: value` if it's set, or "". Mirrors `AnyInMetadata` (fluxcd/pkg/ssa 0.76.2)."""
    for section in ("labels", "annotations"):
        actual = get_map(manifest, "metadata", section).get(f"{prefix}/{key}")
        if str(actual).lower() == value.lower():
            return f"{key}: {value}"
    return ""


class _SyncOptions(Frozen):
    """Argo CD's sync options, such as `Prune=false`."""

    of_object: Sequence[str]
    of_application: Sequence[str]

    @property
    def has_force(self) -> bool:
        return "Force=true" in self.of_object  # the Application's options can't force

    @property
    def has_replace(self) -> bool:
        return "Replace=true" in self.of_object or "Replace=true" in self.of_application

    @property
    def forces_apply(self) -> bool:
        is_client_side_apply = not (self.has_replace or self.find("ServerSideApply", "true"))
        return self.has_force and is_client_side_apply

    def find(self, name: str, value: str) -> str:
        """Return an explanation if the option has this value, or "". The object's value wins."""
        option = f"{name}={value}"
        if any(entry.startswith(f"{name}=") for entry in self.of_object):
            return option if option in self.of_object else ""
        # Older versions ignore `Prune` and `Delete` on an Application, and the version is unknown.
        return f"{option}, since Argo CD 3.4" if option in self.of_application else ""


def _explain_kept_hook(manifest: KubeObject) -> str:
    argo_policies = _split_annotation(manifest, "argocd.argoproj.io/hook-delete-policy")
    helm_policies = _split_annotation(manifest, "helm.sh/hook-delete-policy")
    if "HookSucceeded" in argo_policies or "hook-succeeded" in helm_policies:
        return "unless its hook-delete-policy has removed it"
    return "Argo CD doesn't prune hooks"


def _read_argo_rules(deployer_rules: DeployerRules, manifest: KubeObject) -> ObjectRules:
    """Read Argo CD's hooks, sync options and compare options.

    Mirrors `IsHook`, `pruneObject` and `applyObject` in pkg/sync (gitops-engine c9c369e), and
    `shouldBeDeleted` in controller/appcontroller.go (Argo CD 3.5.13). See also `CompareAppState`
    for `IgnoreExtraneous`, and docs/user-guide/sync-options.md for `confirm`.
    """
    kind = read_group_kind(manifest)
    if reason := _find_exclusion(deployer_rules, kind):
        return ObjectRules(no_apply=reason, no_prune=reason, no_cascade=reason)

    hook_types = _split_annotation(manifest, "argocd.argoproj.io/hook")
    if hook_types == ["Skip"]:
        return ObjectRules(no_apply="hook: Skip", no_prune="hook: Skip", no_cascade="hook: Skip")

    # Argo CD also runs Helm's hooks, except for `crd-install`.
    is_hook = bool(hook_types) or _get_annotation(manifest, _HELM_HOOK) not in ("", "crd-install")
    options = _SyncOptions(_split_annotation(manifest, _SYNC_OPTIONS), deployer_rules.sync_options)

    if kind == CRD:  # reposerver/repository/repository.go gives it no tracking annotation
        no_prune = no_cascade = "Argo CD doesn't delete CRDs"
    else:
        no_prune = _explain_kept_hook(manifest) if is_hook else options.find("Prune", "false")
        has_keep_policy = "keep" in _split_annotation(manifest, _RESOURCE_POLICY)
        no_cascade = _KEEP if has_keep_policy else options.find("Delete", "false")

    prune_delay = ""
    if options.find("Prune", "confirm"):
        prune_delay = "after confirmation"
    elif "IgnoreExtraneous" in _split_annotation(manifest, "argocd.argoproj.io/compare-options"):
        prune_delay = "at the next sync"  # the leftover object doesn't start a sync itself

    return ObjectRules(
        no_prune=no_prune,
        no_cascade=no_cascade,
        prune_delay=prune_delay,
        cascade_delay="after confirmation" if options.find("Delete", "confirm") else "",
        force="Force=true" if options.forces_apply else "",
        has_force_option=options.has_force,
        # CRDs and Namespaces are updated in place, as deleting one deletes its objects.
        has_replace_option=options.has_replace and kind not in (CRD, NAMESPACE) and not is_hook,
        is_sync_hook=is_hook,
    )


def _find_exclusion(deployer_rules: DeployerRules, kind: GroupKind) -> str:
    """Return why Argo CD ignores a kind, or "". `argocd/exclusions.py` reads the settings."""
    group, name = kind
    if group in _EXCLUDED_GROUPS or kind in _EXCLUDED_KINDS:
        return "Argo CD ignores this kind"
    if any(pattern.matches(group, name) for pattern in deployer_rules.excluded):
        return "argocd-cm has its kind in resource.exclusions"
    included = deployer_rules.included
    if included and not any(pattern.matches(group, name) for pattern in included):
        return "argocd-cm lacks its kind in resource.inclusions"
    return ""


def _read_rules_of_any_tool(deployer_rules: DeployerRules, manifest: KubeObject) -> ObjectRules:
    """Keep an object if it has the annotation of any tool that may deploy it."""
    if "Prune=false" in _split_annotation(manifest, _SYNC_OPTIONS):
        return ObjectRules(no_prune="Prune=false", no_cascade="Prune=false")
    if reason := _read_flux_rules(manifest).no_prune:
        return ObjectRules(no_prune=reason, no_cascade=reason)
    if _get_annotation(manifest, _RESOURCE_POLICY).strip().lower() == "keep":
        # Only Helm honors the policy when it prunes. Argo CD does when an Application is deleted.
        may_be_helm = deployer_rules.tool is DeployTool.UNKNOWN
        return ObjectRules(no_prune=_KEEP if may_be_helm else "", no_cascade=_KEEP)
    return ObjectRules()


def _get_annotation(manifest: KubeObject, key: str) -> str:
    return str(get_map(manifest, "metadata", "annotations").get(key) or "")


def _split_annotation(manifest: KubeObject, key: str) -> list[str]:
    return [word.strip() for word in _get_annotation(manifest, key).split(",") if word.strip()]
