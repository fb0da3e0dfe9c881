"""Render the templates in an agent's config, without exposing secrets to them.

Secret references become placeholders before rendering. Afterwards, the real secrets are inserted,
but only in the keys that the agent needs to connect to another system:

    repoURL: {env: CHARTS_URL}           a connection key: gets the secret
    values: {token: {env: API_TOKEN}}    any other key: keeps the placeholder

Because of this order, a secret that contains `{{` is never rendered as a template. And if a plan
request makes a template output `{env: NAME}`, that output is never resolved as a secret reference.
Config values that the request sets directly are neither rendered nor resolved.
"""

import re
from collections.abc import Collection
from secrets import token_hex

from foretell.engine.agent.interface import AgentTools
from foretell.engine.agent.placeholders import (
    ConnectionPlaceholders,
    OutputPlaceholders,
    Placeholders,
)
from foretell.engine.agent.protected_fields import get_trusted_variables, is_probe
from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.inventory.secrets import ResolvedValue
from foretell.model.inputs.config_merge import merge_config
from foretell.model.inputs.context import Side
from foretell.model.plan import JsonObject, WorkspaceId
from foretell.text.nested import map_strings

_SAFE_TAG = re.compile(r"\w(?:[\w+-]|\.(?!\.))*")
"""A tag that is safe inside a URL or a path: it has no slashes, spaces or `..`."""


async def render_config(
    side: Side,
    tools: AgentTools,
    workspace_id: WorkspaceId,
    *,
    connection_keys: Collection[str],
    version_keys: Collection[str],
) -> ResolvedValue:
    """Render the config of one side of a comparison: the current or the proposed version.

    Args:
        connection_keys: The top-level keys that get real secrets.
        version_keys: The top-level keys whose templates can use the whole version on a server.

    Raises:
        AgentRejected: A template is invalid, or a secret is missing.
    """
    # The request's values pass through the renderer as random tokens, so they can't be templates.
    request_config, text_by_token = _escape_templates(side.request_config)
    side = replace(side, request_config=request_config)

    connection_placeholders = ConnectionPlaceholders(tools.secrets)
    connection_config = await _render_keys(
        connection_keys, side, tools, connection_placeholders, version_keys=version_keys
    )
    connection = connection_placeholders.restore(connection_config)

    other_keys = {*side.agent_config, *request_config}.difference(connection_keys)
    output_placeholders = OutputPlaceholders(tools.secrets, tools.secret_key, workspace_id)
    other_config = await _render_keys(
        other_keys, side, tools, output_placeholders, version_keys=version_keys
    )

    rendered = {**connection.value, **other_config}
    unescaped = map_strings(rendered, lambda text: text_by_token.get(text, text))
    return ResolvedValue(unescaped, connection.secrets, output_placeholders.secret_by_placeholder)


async def _render_keys(
    keys: Collection[str],
    side: Side,
    tools: AgentTools,
    placeholders: Placeholders,
    *,
    version_keys: Collection[str],
) -> JsonObject:
    """Render some top-level keys of the config, with a placeholder for each secret."""
    # Replace references before the merge, or a request could read a secret with `{env: NAME}`.
    config: JsonObject = placeholders.replace_references(_pick(side.agent_config, keys))
    if overrides := _pick(side.request_config, keys):
        config = merge_config(config, overrides)
    if not config:
        return {}

    # A *probe* tests whether a field depends on the version. Templates get a random one for None.
    version = None if is_probe(side) else side.version.to_dict()
    templates = tools.templates
    all_variables = _make_variables(side, version, side.variables, placeholders)
    if tools.settings.is_local:
        rendered: JsonObject = await templates.render(config, all_variables)
        return rendered

    # API callers control the version, and the variables that they record for a deployed version.
    # Keys outside `version_keys` may hold URLs, paths and credentials, so they get only a safe tag
    # and safe variables.
    safe_version = None
    if version is not None:
        safe_version = {"tag": side.version.tag} if _SAFE_TAG.fullmatch(side.version.tag) else {}
    safe_values = _select_safe_variables(side)
    safe_variables = _make_variables(side, safe_version, safe_values, placeholders)
    restricted_config = _pick(config, config.keys() - version_keys)

    unrestricted = await templates.render(_pick(config, version_keys), all_variables)
    try:
        restricted = await templates.render(restricted_config, safe_variables)
    except AgentRejected as error:
        # Retry with all variables, so that a template that is simply invalid raises its own error.
        await templates.render(restricted_config, all_variables)
        raise AgentRejected(
            f"{error.message}. On a server, this template can use only the inventory's values "
            "and a `version.tag` without slashes or spaces: write the value into the inventory"
        ) from error

    # A template's `default` would silently replace an unsafe value, and so hide its change.
    if side.borrowed_keys and safe_values != side.variables:
        recorded_variables = _make_variables(side, safe_version, side.variables, placeholders)
        recorded = await templates.render(restricted_config, recorded_variables)
        if changed := [key for key in restricted if restricted[key] != recorded.get(key)]:
            raise AgentRejected(
                f"{changed[0]}: on a server, this template can't use a recorded variable with "
                "slashes or spaces: write the value into the inventory"
            )
    return {**unrestricted, **restricted}


def _select_safe_variables(side: Side) -> JsonObject:
    trusted = get_trusted_variables(side)
    if not side.borrowed_keys:
        return trusted

    # In a snapshot, ignoring a recorded value would hide its change. So it's treated like the tag:
    # used if it can't leave a directory, and otherwise undefined, which fails the render.
    return {
        name: value
        for name, value in side.variables.items()
        if value == trusted.get(name) or _SAFE_TAG.fullmatch(str(value))
    }


def _make_variables(
    side: Side, version: JsonObject | None, variables: JsonObject, placeholders: Placeholders
) -> JsonObject:
    # `version` comes from the request, so its secret references must stay unresolved.
    inventory_values = placeholders.replace_references(
        {
            "deployment": side.deployment,
            "environment": side.environment,
            "resource": side.resource,
            "variables": variables,
        }
    )
    release = {"version": version, "variables": inventory_values["variables"]}
    return {**inventory_values, "version": version, "release": release}


def _escape_templates(config: JsonObject) -> tuple[JsonObject, dict[str, str]]:
    """Return the config with a random token for each possible template, and the texts by token."""
    text_by_token = {}

    def escape(text: str) -> str:
        if "{" not in text:
            return text
        token = f"text-{token_hex(16)}"
        text_by_token[token] = text
        return token

    return map_strings(config, escape), text_by_token


def _pick(config: JsonObject, keys: Collection[str]) -> JsonObject:
    return {key: value for key, value in config.items() if key in keys}
