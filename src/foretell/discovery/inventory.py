"""Convert discovered targets to an inventory, so that they are planned like hand-written ones.

Each target gets its own resource, whose `config` has its paths. Each tool becomes a job agent,
whose config is a template over the resource:

    resources:
      - identifier: web/prod/eu
        metadata: {deployment: web, environment: prod}
        config: {path: web/overlays/prod/eu}
    jobAgents:
      - name: kustomize
        config: {path: "{{ resource.config.path }}"}

`foretell inventory discover --output yaml` prints the full result.
"""

import json
from collections.abc import Sequence

from foretell.discovery.overrides import merge_overrides, read_agent_config
from foretell.discovery.stack_ambiguities import explain_missing_state, list_stack_ambiguities
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.frozen import replace
from foretell.inventory.load import DiscoveredItems
from foretell.inventory.load.schema import DiscoveryModel
from foretell.inventory.template import render_in_process
from foretell.kubernetes.sources.files.both_revisions import BASE, HEAD
from foretell.model.inputs.hints import ClusterMember, ListedPath
from foretell.model.inputs.inventory import Guesses
from foretell.text.nested import get_map

DEPLOYMENT_KEY = "deployment"
"""A resource's metadata key for the slug of the only deployment that it belongs to."""

# `_describe_resource` sets the `resource.config` keys that these templates read.
_PATH = "{{ resource.config.path }}"
_FILES = "{{ resource.config.files }}"
_RELEASE = {
    "releaseName": "{{ resource.config.releaseName }}",
    "valuesFiles": _FILES,
    "values": "{{ resource.config.helmValues }}",
    "setFiles": "{{ resource.config.setFiles }}",
}
_AGENT_CONFIGS: dict[Tool, dict[str, object]] = {
    Tool.HELM: {"chart": _PATH, **_RELEASE},
    Tool.APP_OF_APPS: {"path": _PATH, "helm": _RELEASE},
    Tool.REMOTE_CHART: {
        "path": _PATH,
        "helm": {
            "chart": "{{ resource.config.chart }}",
            "version": "{{ resource.config.version }}",
            **_RELEASE,
        },
    },
    Tool.MANIFESTS: {"path": _PATH, "exclude": "{{ resource.config.exclude }}"},
    Tool.HELMFILE: {
        "path": _PATH,
        "environment": "{{ resource.config.environment }}",
        "valuesFiles": _FILES,
        "values": "{{ resource.config.stateValues }}",
        "environmentVariables": "{{ resource.config.environmentVariables }}",
    },
    Tool.TERRAFORM: {
        "repository": {"url": ".", "path": _PATH},
        "varFiles": _FILES,
        "workspace": "{{ resource.config.workspace }}",
        "vars": "{{ resource.config.vars }}",
        "backendFiles": "{{ resource.config.backendFiles }}",
        "backendConfig": "{{ resource.config.backendConfig }}",
    },
}
_GITOPS_SETTINGS = {"repo_aliases", "branch", "allowed_sources", "clusters", "plugins"}


def describe_targets(
    targets: Sequence[DiscoveredTarget], settings: DiscoveryModel, assumed_aliases: Sequence[str]
) -> DiscoveredItems:
    """Return the inventory items for the targets of one revision.

    Args:
        assumed_aliases: URLs that seem to be this repository, but that nobody has confirmed.
    """
    # The targets of a deployment share their tool and overrides, so one can represent it.
    representatives: dict[str, DiscoveredTarget] = {}
    for target in targets:
        representatives.setdefault(target.deployment, target)

    tools = sorted({target.tool for target in targets})
    environments = sorted({target.environment for target in targets})
    content = {
        "jobAgents": [_describe_agent(tool, targets, settings) for tool in tools],
        "environments": [
            {
                "name": name,
                "resourceSelector": _make_selector("resource.metadata.environment", name),
            }
            for name in environments
        ],
        "resources": [_describe_resource(target) for target in targets],
        "deployments": [
            {
                "name": slug,
                "resourceSelector": _make_selector(f"resource.metadata.{DEPLOYMENT_KEY}", slug),
                "jobAgentSelector": _make_selector("jobAgent.name", target.tool),
                **merge_overrides(target, settings),
            }
            for slug, target in sorted(representatives.items())
        ],
    }
    guesses = {
        target.identifier: _collect_guesses(target, settings, assumed_aliases) for target in targets
    }
    return DiscoveredItems(content, guesses)


def describe_peers(
    targets: Sequence[DiscoveredTarget], settings: DiscoveryModel
) -> dict[str, ClusterMember]:
    """Return for each listed target, by identifier, the other paths and releases of its cluster."""
    clusters: dict[str, dict[str, list[DiscoveredTarget]]] = {}
    for target in targets:
        if target.cluster is not None:
            members = clusters.setdefault(target.cluster, {})
            members.setdefault(target.identifier, []).append(target)

    by_identifier = {}
    for members in clusters.values():
        if len(members) > 1:
            paths = tuple(_describe_path(versions, settings) for versions in members.values())
            for index, identifier in enumerate(members):
                peers = paths[:index] + paths[index + 1 :]
                by_identifier[identifier] = ClusterMember(paths[index], peers)
    return by_identifier


def _describe_path(versions: Sequence[DiscoveredTarget], settings: DiscoveryModel) -> ListedPath:
    """Describe a target, given its version in each revision that has it."""
    target = max(versions, key=lambda version: version.revision)
    if target.tool is Tool.HELM:  # so that every peer has the settings for Flux and Argo CD
        target = replace(target, tool=Tool.APP_OF_APPS)

    agent = _describe_agent(target.tool, [target], settings)
    config = render_in_process(agent["config"], {"resource": _describe_resource(target)})
    revisions = {version.revision for version in versions}
    path = target.path or "."
    return ListedPath(
        f"{path} ({target.release})" if target.release else path,
        str(agent["type"]),
        config,
        is_in_base=BASE in revisions,
        is_in_head=HEAD in revisions,
    )


def _collect_guesses(
    target: DiscoveredTarget, settings: DiscoveryModel, assumed_aliases: Sequence[str]
) -> Guesses:
    if target.tool is Tool.TERRAFORM:
        if_no_state = explain_missing_state(target, settings) if target.variant.is_guess else ""
        ambiguity = next(list_stack_ambiguities(target, settings), "")
        return Guesses(ambiguity=ambiguity, ambiguity_if_no_state=if_no_state)

    aliases = () if target.tool is Tool.HELM else tuple(assumed_aliases)
    overrides = read_agent_config(target, settings)
    overrides = get_map(overrides, "helm") or overrides
    has_declared_values = target.is_listed or "valuesFiles" in overrides
    return Guesses(
        aliases,
        has_guessed_values=target.is_chart and not has_declared_values,
        borrowed_placeholders=target.borrowed_placeholders,
    )


def _make_selector(field: str, value: str) -> str:
    return f"{field} == {json.dumps(value, ensure_ascii=False)}"


def _describe_agent(
    tool: Tool, targets: Sequence[DiscoveredTarget], settings: DiscoveryModel
) -> dict[str, object]:
    config = dict(_AGENT_CONFIGS.get(tool, {"path": _PATH}))
    if tool is not Tool.TERRAFORM:
        config["namespace"] = "{{ resource.config.namespace }}"
    if any(target.tool is tool and target.prune is not None for target in targets):
        config["prune"] = "{{ resource.config.prune | default(none) }}"

    # The other agents also follow the Flux and Argo CD objects that they render.
    if tool not in (Tool.HELM, Tool.TERRAFORM):
        config["applicationRows"] = True  # report each application separately
        config |= settings.model_dump(
            include=_GITOPS_SETTINGS, by_alias=True, exclude_defaults=True
        )
        if settings.branch:  # the config is a template, and git allows `{{` or `{#` in a name
            config["branch"] = settings.branch.replace("{", "{{ '{' }}")
        if any(target.cluster_secrets for target in targets):
            config["clusterSecrets"] = "{{ resource.config.clusterSecrets | default([]) }}"

    agent_type = Tool.MANIFESTS if tool in (Tool.APP_OF_APPS, Tool.REMOTE_CHART) else tool
    return {"name": tool.value, "type": agent_type.value, "config": config}


def _describe_resource(target: DiscoveredTarget) -> dict[str, object]:
    config: dict[str, object] = {"path": target.path or "."}
    match target.tool:
        case Tool.HELM | Tool.APP_OF_APPS | Tool.REMOTE_CHART:
            config |= {
                "releaseName": target.release_name,
                "files": list(target.files),
                "helmValues": dict(target.values),
                "setFiles": dict(target.set_files),
            }
        case Tool.TERRAFORM:
            config |= target.variant.describe(target.path)
        case Tool.HELMFILE:
            config |= {
                "environment": target.helmfile_environment,
                "files": list(target.files),
                "stateValues": dict(target.values),
                "environmentVariables": None
                if target.variables is None
                else dict(target.variables),
            }
        case Tool.MANIFESTS:
            config["exclude"] = list(target.exclude)
        case _:
            pass  # the other agents need only the path

    if target.tool is Tool.REMOTE_CHART:
        config |= {"path": ".", "chart": target.path, "version": target.chart_version}
    if target.tool is not Tool.TERRAFORM:
        config["namespace"] = target.namespace
    if target.prune is not None:
        config["prune"] = target.prune
    if target.cluster_secrets:
        config["clusterSecrets"] = list(target.cluster_secrets)

    names = target.report_names.to_metadata() if target.report_names else {}
    return {
        "identifier": target.identifier,
        "name": target.resource,
        "metadata": {DEPLOYMENT_KEY: target.deployment, "environment": target.environment, **names},
        "config": config,
    }
