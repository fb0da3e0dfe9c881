"""Convert inventory items to JSON objects in the format of inventory files.

A client can send the result back in a PUT request, so the keys must match the models in
`foretell.inventory.load.schema`. When you add a field to one of those models, add it here too.
"""

from typing import Any

from foretell.model.inputs.inventory import (
    AgentSpec,
    Deployment,
    Environment,
    IgnoreEntry,
    InventoryItem,
    Policy,
    PolicyRule,
    RepositorySettings,
    Resource,
    Variable,
)
from foretell.text.durations import format_duration


def make_item_document(item: InventoryItem) -> dict[str, Any]:
    """Return the item in the format of inventory files, with its id and without empty fields."""
    match item:
        case Deployment():
            fields = _serialize_deployment(item)
        case Environment():
            fields = _serialize_environment(item)
        case Resource():
            fields = _serialize_resource(item)
        case AgentSpec():
            fields = _serialize_agent(item)
        case Policy():
            fields = _serialize_policy(item)
    return {"id": item.id, **fields}


def _omit_empty(fields: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if value not in ("", {}, [])}


def _serialize_environment(environment: Environment) -> dict[str, Any]:
    fields = {
        "name": environment.name,
        "resourceSelector": environment.resource_selector,
        "metadata": dict(environment.metadata),
    }
    return _omit_empty(fields)


def _serialize_agent(agent: AgentSpec) -> dict[str, Any]:
    fields = _omit_empty({"name": agent.name, "type": agent.type, "config": dict(agent.config)})
    if agent.request_keys is not None:  # an empty `requestKeys` differs from a missing one
        fields["requestKeys"] = list(agent.request_keys)
    return fields


def _serialize_resource(resource: Resource) -> dict[str, Any]:
    fields = {
        "identifier": resource.identifier,
        "name": resource.name,
        "kind": resource.kind,
        "version": resource.version,
        "config": dict(resource.config),
        "metadata": dict(resource.metadata),
        "variables": dict(resource.variables),
    }
    return _omit_empty(fields)


def _serialize_deployment(deployment: Deployment) -> dict[str, Any]:
    fields: dict[str, Any] = {
        "slug": deployment.slug,
        "name": deployment.name,
        "resourceSelector": deployment.resource_selector,
        "jobAgentSelector": deployment.job_agent_selector,
        "jobAgentConfig": dict(deployment.job_agent_config),
        "variables": [_serialize_variable(variable) for variable in deployment.variables],
        "metadata": dict(deployment.metadata),
        "plan": _serialize_plan_settings(deployment),
    }
    if deployment.repository:
        fields["repository"] = _serialize_repository(deployment.repository)
    return _omit_empty(fields)


def _serialize_plan_settings(deployment: Deployment) -> dict[str, Any]:
    """Return the settings under `plan`, without those that are unset or empty."""
    plan = deployment.plan
    fields = {
        "enabled": plan.enabled,
        "timeout": plan.timeout and format_duration(plan.timeout),
        "ignore": [_serialize_ignore_entry(entry) for entry in plan.compare.ignore] or None,
        "maskNames": list(plan.compare.mask_names) or None,
        "showNames": list(plan.compare.show_names) or None,
        "checks": {name: level or "off" for name, level in plan.compare.checks} or None,
    }
    return {key: value for key, value in fields.items() if value is not None}


def _serialize_repository(settings: RepositorySettings) -> dict[str, Any]:
    return {
        "url": settings.url,
        "inventory": settings.inventory,
        "allowedSources": list(settings.allowed_sources),
    }


def _serialize_ignore_entry(entry: IgnoreEntry) -> dict[str, Any]:
    ignored_fields = {"pointers": entry.pointers, "names": entry.names, "jq": entry.jq}
    globs = {name: getattr(entry, name) for name in ("group", "kind", "namespace", "name")}
    return {
        **{name: list(items) for name, items in ignored_fields.items() if items},
        **{name: glob for name, glob in globs.items() if glob != "*"},
    }


def _serialize_variable(variable: Variable) -> dict[str, Any]:
    fields: dict[str, Any] = {"key": variable.key}
    if variable.has_default:
        fields["default"] = variable.default
    fields["values"] = [
        {
            "value": value.value,
            "resourceSelector": value.resource_selector,
            "priority": value.priority,
        }
        for value in variable.values
    ]
    return fields


def _serialize_policy(policy: Policy) -> dict[str, Any]:
    fields: dict[str, Any] = {"name": policy.name, "selector": policy.selector}
    if policy.overrides_role:
        fields["overrides"] = {"role": policy.overrides_role, "count": policy.overrides_count}
    if policy.warns_if_incomplete:
        fields["onIncomplete"] = "warn"
    if policy.undeployed_paths:
        fields["undeployedPaths"] = list(policy.undeployed_paths)
    fields["rules"] = [{"planValidationOpa": _serialize_rule(rule)} for rule in policy.rules]
    return _omit_empty(fields)


def _serialize_rule(rule: PolicyRule) -> dict[str, Any]:
    source = {"conftest": rule.conftest} if rule.conftest else {"rego": rule.rego}
    return {
        "name": rule.name,
        "description": rule.description,
        **source,
        "enforcement": "mandatory" if rule.mandatory else "advisory",
    }
