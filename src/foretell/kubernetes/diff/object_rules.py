"""Combine a deployer's rules with the annotations and labels of one of its objects."""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any

from foretell.kubernetes.diff.identity import CRD, NAMESPACE, KubeObject, read_group_kind
from foretell.kubernetes.diff.options import IgnoreRule
from foretell.kubernetes.diff.releases import CrdPolicy, DeployerRules, DeployTool, IgnoredFields
from foretell.text.nested import get_map
from foretell.text.patterns import has_match

JqFilters = Mapping[str, Callable[[KubeObject], KubeObject]]
"""For each jq path expression, a function that returns an object without the selected fields."""

_HELM_HOOK = "helm.sh/hook"
_RESOURCE_POLICY = "helm.sh/resource-policy"
_KEEP = "resource-policy: keep"
_SELECTOR_TERM = re.compile(r"(?>[^,(]|\([^()]*+\))++")
_REQUIREMENT = re.compile(r"(!?)\s*+([\w./-]++)\s*+(?:(==?|!=|in\b|notin\b)(.*))?", re.DOTALL)


@dataclass(frozen=True, slots=True)
class ObjectRules:
    """The rules for one object. The texts are reasons, as in `DeployerRules`."""

    no_apply: str = ""
    no_update: str = ""
    no_prune: str = ""
    no_cascade: str = ""
    prune_delay: str = ""
    cascade_delay: str = ""
    force: str = ""
    replacement: str = ""
    """Why each sync deletes the object and creates it again."""
    is_sync_hook: bool = False
    """Argo CD creates it in each sync, but doesn't compare it."""


def read_object_rules(
    deployer_rules: DeployerRules,
    manifest: KubeObject,
    *,
    is_install: bool = False,
    is_in_crds: bool = False,
) -> ObjectRules:
    """Return the rules for an object. Its annotations add to those of its deployer.

    `is_install` and `is_in_crds` matter only for Helm.
    """
    match deployer_rules.tool:
        case DeployTool.HELM if is_in_crds:
            rules = _read_crd_rules(
                deployer_rules.install_crds if is_install else deployer_rules.upgrade_crds
            )
        case DeployTool.HELM:
            rules = _read_helm_rules(deployer_rules, manifest, is_install=is_install)
        case DeployTool.FLUX | DeployTool.FLUX_OPERATOR:
            rules = _read_flux_rules(deployer_rules.tool, manifest)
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


def _get_annotation(manifest: KubeObject, key: str) -> str:
    return str(get_map(manifest, "metadata", "annotations").get(key) or "")


def _split_annotation(manifest: KubeObject, key: str) -> list[str]:
    return [item.strip() for item in _get_annotation(manifest, key).split(",") if item.strip()]


def _read_crd_rules(policy: CrdPolicy) -> ObjectRules:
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
    """Read hooks and the resource policy (Helm's docs, "Chart Hooks")."""
    if _HELM_HOOK not in get_map(manifest, "metadata", "annotations"):
        # `helm upgrade` needs exactly `keep`. `helm uninstall` ignores case and spaces.
        policy = _get_annotation(manifest, _RESOURCE_POLICY)
        return ObjectRules(
            no_prune=_KEEP if policy == "keep" else "",
            no_cascade=_KEEP if policy.strip().lower() == "keep" else "",
        )
    actions = {
        phase.lower().rpartition("-")[2] for phase in _split_annotation(manifest, _HELM_HOOK)
    }
    action = "install" if is_install else "upgrade"
    runs_hooks = (
        deployer_rules.runs_install_hooks if is_install else deployer_rules.runs_upgrade_hooks
    )
    no_apply = ""
    if action in actions and not runs_hooks:
        no_apply = "hooks are disabled"
    elif actions == {"install"} and not is_install:
        no_apply = "the release is already installed"
    no_delete = "Helm doesn't track hooks"
    return ObjectRules(no_apply=no_apply, no_prune=no_delete, no_cascade=no_delete)


def _read_flux_rules(prefix: str, manifest: KubeObject) -> ObjectRules:
    """Read the markers in Flux's docs, "Controlling the apply behavior of resources".

    Each may be a label or an annotation, and the case of its value doesn't matter.
    """

    def find(key: str, value: str) -> str:
        maps = (get_map(manifest, "metadata", name) for name in ("labels", "annotations"))
        texts = (str(item.get(f"{prefix}/{key}")).lower() for item in maps)
        return f"{key}: {value}" if value.lower() in texts else ""

    no_apply = find("reconcile", "disabled") or find("ssa", "Ignore")
    no_delete = find("prune", "disabled") or no_apply
    return ObjectRules(
        no_apply=no_apply,
        no_update=find("ssa", "IfNotPresent"),
        no_prune=no_delete,
        no_cascade=no_delete,
        force=find("force", "enabled"),
    )


def _read_argo_rules(deployer_rules: DeployerRules, manifest: KubeObject) -> ObjectRules:
    """Read the annotations in Argo CD's docs, "Sync Options", "Compare Options" and "Hooks"."""
    options = _split_annotation(manifest, "argocd.argoproj.io/sync-options")

    def find(name: str, value: str) -> str:
        option = f"{name}={value}"
        if any(item.startswith(f"{name}=") for item in options):
            return option if option in options else ""
        return f"{option}, since Argo CD 3.4" if option in deployer_rules.sync_options else ""

    hook_types = _split_annotation(manifest, "argocd.argoproj.io/hook")
    if hook_types == ["Skip"]:
        return ObjectRules(no_apply="hook: Skip", no_prune="hook: Skip", no_cascade="hook: Skip")
    is_hook = bool(hook_types) or _get_annotation(manifest, _HELM_HOOK) not in ("", "crd-install")
    kind = read_group_kind(manifest)
    no_prune = "Argo CD doesn't prune hooks" if is_hook else find("Prune", "false")
    no_cascade = find("Delete", "false")
    if kind == CRD:  # it gets no tracking annotation, so no Application owns it
        no_prune = no_cascade = "Argo CD doesn't delete CRDs"
    elif "keep" in _split_annotation(manifest, _RESOURCE_POLICY):
        no_cascade = _KEEP
    prune_delay = "after confirmation" if find("Prune", "confirm") else ""
    if "IgnoreExtraneous" in _split_annotation(manifest, "argocd.argoproj.io/compare-options"):
        prune_delay = prune_delay or "at the next sync"
    # Only the annotation can force. Server-side apply refuses to, unless the object is replaced.
    forces, replaces = (
        "Force=true" in options,
        "Replace=true" in (*options, *deployer_rules.sync_options),
    )
    is_server_side = bool(find("ServerSideApply", "true"))
    is_replaced = forces and replaces and kind not in (CRD, NAMESPACE)
    return ObjectRules(
        no_prune=no_prune,
        no_cascade=no_cascade,
        prune_delay=prune_delay,
        cascade_delay="after confirmation" if find("Delete", "confirm") else "",
        force="Force=true" if forces and not (replaces or is_server_side) else "",
        replacement="Force=true and Replace=true" if is_replaced and not is_hook else "",
        is_sync_hook=is_hook,
    )


def _read_rules_of_any_tool(deployer_rules: DeployerRules, manifest: KubeObject) -> ObjectRules:
    """Keep an object if it has the annotation of a tool that may deploy it."""
    options = _split_annotation(manifest, "argocd.argoproj.io/sync-options")
    no_prune = "Prune=false" if "Prune=false" in options else ""
    no_prune = no_prune or _read_flux_rules(DeployTool.FLUX, manifest).no_prune
    is_kept_by_helm = _get_annotation(manifest, _RESOURCE_POLICY).strip().lower() == "keep"
    no_cascade = no_prune or (_KEEP if is_kept_by_helm else "")
    is_unknown = deployer_rules.tool is DeployTool.UNKNOWN
    return ObjectRules(no_prune=no_cascade if is_unknown else no_prune, no_cascade=no_cascade)


def list_ignore_rules(
    deployer_rules: DeployerRules, manifest: KubeObject, jq_filters: JqFilters
) -> Iterator[IgnoreRule]:
    """Yield the rules for the fields that the deployer ignores in an object.

    A jq expression that `jq_filters` lacks ignores nothing.
    """
    for entry in deployer_rules.ignored:
        if _is_selected(entry, manifest):
            # For Flux and Argo CD, `*` in a pointer is an ordinary key.
            yield IgnoreRule(tuple(item for item in entry.pointers if "*" not in item.split("/")))
            yield from (IgnoreRule(transform=jq_filters[jq]) for jq in entry.jq if jq in jq_filters)


def _is_selected(entry: IgnoredFields, manifest: KubeObject) -> bool:
    group, _, version = str(manifest["apiVersion"]).rpartition("/")
    metadata = manifest["metadata"]
    values = {**metadata, "group": group, "version": version, "kind": manifest["kind"]}
    try:
        is_match = all(
            has_match(str(values.get(key) or ""), f"^(?:{pattern})$")
            for key, pattern in entry.patterns.items()
        )
    except ValueError:
        return False
    return (
        is_match
        and _matches_selector(entry.labels, get_map(metadata, "labels"))
        and _matches_selector(entry.annotations, get_map(metadata, "annotations"))
    )


def _matches_selector(selector: str, labels: Mapping[str, Any]) -> bool:
    """Evaluate a selector such as `a=b,c notin (d,e),!f` (Kubernetes' docs, "Label selectors")."""
    for term in _SELECTOR_TERM.findall(selector):
        requirement = _REQUIREMENT.fullmatch(term.strip())
        if requirement is None:
            return False
        negation, key, operator, operand = requirement.groups("")
        values = [value.strip() for value in operand.strip(" ()").split(",")]
        is_met = key in labels and (not operator or labels[key] in values)
        if is_met == bool(negation or operator in ("!=", "notin")):
            return False
    return True
