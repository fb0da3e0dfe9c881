"""Read the sync policy of an Application or ApplicationSet.

The policy decides whether a change in git reaches the cluster. For example, without
`automated.prune`, an object stays after its manifest is deleted. In `DeployerRules`, `delay` and
each `no_*` field hold the explanation for the report, or "" if that restriction doesn't apply.

The `read_*_rules` functions share their signature with the Flux readers in
`source_agents/readers.py`. So they take `objects`, which they ignore, and wrap the rules in a
`ReleaseObjects` that has no rendered objects yet. A field of the wrong type counts as unset.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from foretell.kubernetes.argocd.application import has_cascade_finalizer
from foretell.kubernetes.argocd.application_sets.policies import read_set_policies
from foretell.kubernetes.deployers.releases import (
    MANUAL_SYNC,
    DeployerRules,
    DeployTool,
    IgnoredFields,
    ReleaseObjects,
)
from foretell.kubernetes.objects.identity import KubeObject
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.text.nested import find_strings, get_field, get_map, get_maps

JsonMap = Mapping[str, Any]


def read_application_rules(
    deployer: RenderedObject, objects: Sequence[RenderedObject]
) -> ReleaseObjects:
    """Return an Application's key and `DeployerRules`."""
    manifest = deployer.value
    deployer_rules = make_application_rules(get_map(manifest, "spec"), _list_finalizers(manifest))
    return ReleaseObjects(deployer_rules, deployer=deployer.object_key)


def make_application_rules(spec: JsonMap, finalizers: Iterable[str]) -> DeployerRules:
    """Return the rules of an Application with this spec and these finalizers.

    Mirrors `autoSync` in controller/appcontroller.go (Argo CD 3.5.13).
    """
    automated = get_field(spec, "syncPolicy", "automated")
    is_automated = isinstance(automated, dict) and automated.get("enabled") is not False
    prunes = is_automated and automated.get("prune") is True
    refuses_emptying = prunes and automated.get("allowEmpty") is not True
    cascades = has_cascade_finalizer(finalizers)
    options = tuple(find_strings(get_field(spec, "syncPolicy", "syncOptions")))
    creates_namespace = "CreateNamespace=true" in options

    return DeployerRules(
        DeployTool.ARGO_CD,
        delay=MANUAL_SYNC if not is_automated else "",
        no_prune="until a manual sync prunes it" if not prunes else "",
        no_cascade="its Application has no finalizer" if not cascades else "",
        no_emptying="nothing would be left, and allowEmpty is off" if refuses_emptying else "",
        creates_namespace=creates_namespace,
        managed_namespace=_read_managed_namespace(spec) if creates_namespace else None,
        ignored=tuple(map(_read_ignore_rule, get_maps(spec, "ignoreDifferences"))),
        sync_options=options,
        undoes_edits=is_automated and automated.get("selfHeal") is True,
    )


def _read_managed_namespace(spec: JsonMap) -> KubeObject | None:
    """Return the Namespace that `syncNamespace` in controller/sync_namespace.go applies."""
    name = get_field(spec, "destination", "namespace")
    managed = get_field(spec, "syncPolicy", "managedNamespaceMetadata")
    if not (name and isinstance(name, str) and isinstance(managed, dict)):
        return None
    sections = {key: managed[key] for key in ("labels", "annotations") if get_map(managed, key)}
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, **sections}}


def read_application_set_rules(
    deployer: RenderedObject, objects: Sequence[RenderedObject]
) -> ReleaseObjects:
    """Return an ApplicationSet's key and `DeployerRules`."""
    return ReleaseObjects(make_application_set_rules(deployer.value), deployer=deployer.object_key)


def make_application_set_rules(manifest: JsonMap) -> DeployerRules:
    """Return the rules by which an ApplicationSet deploys its Applications."""
    policies = read_set_policies(manifest)
    return DeployerRules(
        DeployTool.APPLICATION_SET,
        no_update=policies.no_update,
        no_prune=policies.no_prune,
        no_cascade=policies.no_cascade,
        syncs_applications=get_field(manifest, "spec", "strategy", "type") == "RollingSync",
        ignored=tuple(
            _read_ignore_rule({**rule, "group": "*", "kind": "*"}) for rule in policies.ignored
        ),
    )


def _read_ignore_rule(rule: JsonMap) -> IgnoredFields:
    """Read an entry of `ignoreDifferences`. Skip `managedFieldsManagers`, which needs a cluster.

    Selects objects like `Normalize` in util/argo/normalizers/diff_normalizer.go (Argo CD 3.5.13).
    """
    patterns = {key: re.escape(str(rule[key])) for key in ("namespace", "name") if rule.get(key)}
    for key in ("group", "kind"):  # globs, in which "" is the core group
        patterns[key] = _glob_to_regex(str(rule.get(key) or ""))
    return IgnoredFields(
        pointers=tuple(find_strings(rule.get("jsonPointers"))),
        jq=tuple(find_strings(rule.get("jqPathExpressions"))),
        patterns=patterns,
    )


def _glob_to_regex(glob: str) -> str:
    wildcards = {"*": ".*", "?": "."}
    return "".join(wildcards.get(character) or re.escape(character) for character in glob)


def _list_finalizers(manifest: JsonMap) -> list[str]:
    return list(find_strings(get_field(manifest, "metadata", "finalizers")))
