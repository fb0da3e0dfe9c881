"""Describe discovered targets as the items of an inventory.

Each target is a resource, whose `config` has its paths. The job agents read them from there.
"""

import json
from collections import defaultdict
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from typing import Any

from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.engine.targets.authority import has_own_credentials
from foretell.inventory.load import DiscoveredItems
from foretell.inventory.load.schema import DiscoveryModel
from foretell.model.context import merge_config
from foretell.model.inventory import NO_GUESSES, Guesses

DEPLOYMENT_KEY = "deployment"
"""A resource's metadata key for the slug of the only deployment that it belongs to."""

_PATH, _FILES = "{{ resource.config.path }}", "{{ resource.config.files }}"
_RELEASE = {
    "releaseName": "{{ resource.config.releaseName }}",
    "valuesFiles": _FILES,
    "values": "{{ resource.config.helmValues }}",
}
_AGENT_CONFIGS: dict[Tool, dict[str, Any]] = {
    Tool.HELM: {"chart": _PATH, **_RELEASE},
    Tool.APP_OF_APPS: {"path": _PATH, "helm": _RELEASE},
    Tool.KUSTOMIZE: {"path": _PATH},
    Tool.MANIFESTS: {"path": _PATH, "exclude": "{{ resource.config.exclude }}"},
    Tool.HELMFILE: {"path": _PATH, "environment": "{{ resource.config.environment }}"},
    Tool.JSONNET: {"path": _PATH},
    Tool.TERRAFORM: {
        "repository": {"url": ".", "path": _PATH},
        "varFiles": _FILES,
        **{
            key: f"{{{{ resource.config.{key} }}}}"
            for key in ("workspace", "vars", "backendFiles", "backendConfig")
        },
    },
}


def describe_targets(
    targets: Sequence[DiscoveredTarget], settings: DiscoveryModel, assumed_aliases: Sequence[str]
) -> DiscoveredItems:
    """Return the inventory items for the targets of one revision."""
    targets_by_slug = defaultdict(list)
    for target in targets:
        targets_by_slug[target.deployment].append(target)

    content = {
        "jobAgents": [
            _describe_agent(tool, targets, settings)
            for tool in sorted({target.tool for target in targets})
        ],
        "environments": [
            {"name": name, "resourceSelector": _select("resource.metadata.environment", name)}
            for name in sorted({target.environment for target in targets})
        ],
        "resources": [_describe_resource(target) for target in targets],
        "deployments": [
            {
                "name": slug,
                "resourceSelector": _select(f"resource.metadata.{DEPLOYMENT_KEY}", slug),
                "jobAgentSelector": _select("jobAgent.name", group[0].tool),
                **_merge_overrides(group[0], settings),
            }
            for slug, group in sorted(targets_by_slug.items())
        ],
    }
    guesses = {
        target.identifier: _collect_guesses(target, settings, assumed_aliases) for target in targets
    }
    return DiscoveredItems(content, guesses)


def _collect_guesses(
    target: DiscoveredTarget, settings: DiscoveryModel, assumed_aliases: Sequence[str]
) -> Guesses:
    match target.tool:
        case Tool.TERRAFORM:
            return Guesses(
                ambiguity=next(list_stack_ambiguities(target, settings), ""),
                ambiguity_if_no_state=_ask_if_stack_exists(target, settings),
            )
        case Tool.HELM:
            return NO_GUESSES
        case _:
            return Guesses(assumed_aliases=tuple(assumed_aliases))


def is_enabled(target: DiscoveredTarget, settings: DiscoveryModel) -> bool:
    """Return whether to plan a target. Terraform is opt-in, because a plan runs code."""
    return target.tool is not Tool.TERRAFORM or read_enabled(target, settings) is True


def read_enabled(target: DiscoveredTarget, settings: DiscoveryModel) -> object:
    """Return the target's `plan.enabled`, or None if the inventory doesn't say."""
    return _merge_overrides(target, settings).get("plan", {}).get("enabled")


def has_only_defaults(target: DiscoveredTarget, settings: DiscoveryModel) -> bool:
    """Return whether a target is a chart for which neither a file nor the inventory has values."""
    if target.tool is not Tool.HELM or target.files or target.is_declared:
        return False
    config = _merge_overrides(target, settings).get("jobAgentConfig", {})
    return {"values", "valuesFiles"}.isdisjoint(config)


def matches_override(target: DiscoveredTarget, pattern: str) -> bool:
    """Return whether a key of `discovery.overrides` is for a target."""
    return fnmatchcase(target.deployment, pattern) or pattern == f"agent:{target.tool}"


def list_stack_ambiguities(target: DiscoveredTarget, settings: DiscoveryModel) -> Iterator[str]:
    """Yield the reasons not to plan a Terraform target, each with what to do about it."""
    config = _merge_overrides(target, settings).get("jobAgentConfig", {})
    directory = target.path or "the top directory"
    for ambiguity in target.variant.ambiguities:
        if config.keys().isdisjoint(ambiguity.keys):
            suggestion = _explain_how_to_resolve(target, settings)
            yield f"Foretell can't tell how to plan {directory}. {ambiguity.text} {suggestion}"
    if is_denied_credentials(target, settings):
        yield (
            f"{directory} would get the credentials of {target.environment}, but the target branch "
            "doesn't have this directory in that environment. So it's planned only after the "
            "merge. To allow it now, first add a glob for it to `discovery.stacks.paths` there."
        )


def is_denied_credentials(target: DiscoveredTarget, settings: DiscoveryModel) -> bool:
    """Return whether a stack is new to an environment that has credentials of its own."""
    if not target.is_newcomer:
        return False
    config = _merge_overrides(target, settings).get("jobAgentConfig", {})
    return has_own_credentials(config, target.environment)


def _ask_if_stack_exists(target: DiscoveredTarget, settings: DiscoveryModel) -> str:
    if not target.variant.is_guess:
        return ""
    name = target.variant.name or target.variant.workspace
    stack = f"{target.path or 'the top directory'}{f' ({name})' if name else ''}"
    return (
        f"Does the stack {stack} exist? Foretell guessed so, but found no state for it, and a "
        f"guess never creates anything. {_explain_how_to_resolve(target, settings)}"
    )


def _explain_how_to_resolve(target: DiscoveredTarget, settings: DiscoveryModel) -> str:
    if settings.stacks:
        return "To resolve this, correct its line in `discovery.stacks.paths`."
    return (
        "To resolve this, add the list that `foretell inventory discover` prints to the "
        f"inventory, and correct this line: `{target.list_line}`"
    )


def _merge_overrides(target: DiscoveredTarget, settings: DiscoveryModel) -> dict[str, Any]:
    """Return the settings of a target's deployment. Overrides win over the list of stacks."""
    layers: list[dict[str, Any]] = []
    if target.tool is Tool.TERRAFORM and settings.stacks:
        if settings.stacks.enabled:
            layers.append({"plan": {"enabled": True}})
        if settings.stacks.env:
            layers.append({"jobAgentConfig": {"env": settings.stacks.env}})
    for pattern, override in settings.overrides.items():
        if matches_override(target, pattern):
            layers.append(override.model_dump(mode="json", by_alias=True, exclude_unset=True))
    return merge_config(*layers)


def _select(field: str, value: str) -> str:
    return f"{field} == {json.dumps(value, ensure_ascii=False)}"


def _describe_agent(
    tool: Tool, targets: Sequence[DiscoveredTarget], settings: DiscoveryModel
) -> dict[str, Any]:
    config = dict(_AGENT_CONFIGS[tool])
    if tool is not Tool.TERRAFORM:
        config["namespace"] = "{{ resource.config.namespace }}"
    if tool not in (Tool.HELM, Tool.TERRAFORM):
        config["applicationRows"] = True
        keys = {"repo_aliases", "branch", "allowed_sources", "clusters", "plugins"}
        config |= settings.model_dump(include=keys, by_alias=True, exclude_defaults=True)
        if any(target.cluster_secrets for target in targets):
            config["clusterSecrets"] = "{{ resource.config.clusterSecrets | default([]) }}"
    agent_type = Tool.MANIFESTS if tool is Tool.APP_OF_APPS else tool
    return {"name": tool.value, "type": agent_type.value, "config": config}


def _describe_resource(target: DiscoveredTarget) -> dict[str, Any]:
    config: dict[str, Any] = {"path": target.path or "."}
    match target.tool:
        case Tool.HELM | Tool.APP_OF_APPS:
            config |= {
                "releaseName": target.release_name,
                "files": list(target.files),
                "helmValues": dict(target.values),
            }
        case Tool.TERRAFORM:
            config |= target.variant.describe(target.path)
        case Tool.HELMFILE:
            config["environment"] = target.helmfile_environment
        case Tool.MANIFESTS:
            config["exclude"] = list(target.exclude)
        case Tool.KUSTOMIZE | Tool.JSONNET:
            pass
    if target.tool is not Tool.TERRAFORM:
        config["namespace"] = target.namespace
    names = target.report_names.to_metadata() if target.report_names else {}
    if target.cluster_secrets:
        config["clusterSecrets"] = list(target.cluster_secrets)
    return {
        "identifier": target.identifier,
        "name": target.resource,
        "metadata": {DEPLOYMENT_KEY: target.deployment, "environment": target.environment, **names},
        "config": config,
    }
