"""Read the configs of job agents: check them, render their templates, resolve secret references.

Each secret reference is replaced with a placeholder first, and then the templates are rendered.
Last, the real secrets replace the placeholders, but only in keys that are needed to connect to
another system, such as `repoURL`.

Because of this order, a secret that contains `{{` is never rendered as a template. And if a plan
request makes a template output `{env: NAME}`, that output is never resolved as a secret reference.
Config values that the request sets directly are neither rendered nor resolved.
"""

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from secrets import token_hex
from typing import Annotated, Any, Generic, TypeVar

from pydantic import AfterValidator, BaseModel, Field, ValidationError
from pydantic_core import PydanticCustomError

from foretell.engine.agent.interface import AgentTools
from foretell.engine.agent.placeholders import Placeholders
from foretell.engine.agent.protected_fields import UNKNOWN_VERSION, check_protected_fields
from foretell.errors import AgentRejected, InvalidRequest
from foretell.inventory.secrets import ResolvedValue
from foretell.inventory.validation import FieldError, describe_field_errors
from foretell.model.context import Side, merge_config
from foretell.model.digest import MIN_KEY_BYTES
from foretell.model.plan import JsonObject, WorkspaceId
from foretell.model.secret_reference import read_secret_reference
from foretell.text.nested import get_field, map_strings
from foretell.text.urls import parse_url_or_path

M = TypeVar("M", bound=BaseModel)
JsonMap = dict[str, Any]
_TEMPLATE_DELIMITERS = ("{{", "{%")
_SAFE_TAG = re.compile(r"\w(?:[\w+-]|\.(?!\.))*")
"""A tag that is safe inside a URL or a path: it has no slashes, spaces or `..`."""


class ConfigReader(Generic[M]):
    """Reads the config of one type of agent into a pydantic model.

    `secrets`: paths of the fields that must hold a secret reference instead of plain text.

    `connection_keys`: top-level keys that get real secrets, because the agent needs them to connect
    to another system. The keys that contain `secrets` are added automatically. All other keys get a
    placeholder for each secret. Never add a key whose value a chart or another renderer can read.

    `version_keys`: top-level keys whose templates can use every field of `version`. On a server,
    other keys can use only `version.tag`. The version comes from the plan request, so if a key
    holds a URL, a path or a credential, add it only if you also list it in `protected_fields`.

    `protected_fields`: paths such as `repository.url` that can't depend on `version` on a server,
    not even on its tag. The fields in `secrets` are protected automatically. So is a connection key
    that holds a URL and isn't in `version_keys`.
    """

    def __init__(
        self,
        agent: str,
        model: type[M],
        secrets: Sequence[tuple[str, ...]] = (),
        version_keys: Collection[str] = (),
        connection_keys: Collection[str] = (),
        *,
        protected_fields: Collection[str] = (),
    ) -> None:
        self._agent, self.model = agent, model
        self.secret_paths, self._version_keys = secrets, version_keys
        self.connection_keys = frozenset({*connection_keys, *(path[0] for path in secrets)})
        self._protected_fields = {*protected_fields, *(".".join(path) for path in secrets)}

    def find_errors(self, config: JsonObject, *, partial: bool) -> list[FieldError]:
        """Return the errors in a config whose templates aren't rendered yet.

        Templates and secret references are assumed to be valid. With `partial`, missing keys are
        allowed, because the config is later merged with other configs.
        """
        secret_errors = _find_plaintext_secrets(config, self.secret_paths)
        reported_paths = {error.path for error in secret_errors}
        try:
            self.model.model_validate(dict(config))
        except ValidationError as error:
            return secret_errors + [
                field_error
                for field_error in describe_field_errors(error, self.model)
                if field_error.path not in reported_paths
                and not _may_be_fixed_later(field_error, config, partial)
            ]
        return secret_errors

    def reject_plaintext_secrets(self, config: JsonObject) -> None:
        """Raise AgentRejected for a plain-text secret where a reference is required."""
        if errors := _find_plaintext_secrets(config, self.secret_paths):
            raise self._make_config_error(errors)

    async def resolve(
        self, side: Side, tools: AgentTools, workspace_id: WorkspaceId
    ) -> ResolvedValue:
        """Render a side's config. Only the keys for connecting to other systems get real secrets.

        Raises AgentRejected for an invalid template or reference, a plain-text secret, or (on a
        server) a protected field that depends on the request. The message never contains a secret.
        """

        async def render(baseline_side: Side) -> JsonObject:
            return dict((await self._render(baseline_side, tools, workspace_id)).value)

        self.reject_plaintext_secrets(side.agent_config)
        if tools.settings.is_local:
            side = _drop_unset_sources(side, tools)
        resolved = await self._render(side, tools, workspace_id)
        if not tools.settings.is_local:  # on a server, requests must not choose URLs or credentials
            keys = self.connection_keys.difference(self._version_keys)
            url_keys = {key for key in keys if "://" in str(resolved.value.get(key))}
            await check_protected_fields(
                side, resolved.value, self._protected_fields | url_keys, render
            )
        return resolved

    async def _render(
        self, side: Side, tools: AgentTools, workspace_id: WorkspaceId
    ) -> ResolvedValue:
        """Render the config with real secrets in `connection_keys`, and placeholders elsewhere."""
        renderer = _ConfigRenderer(side, tools, self._version_keys)
        connection_placeholders = Placeholders.make_for_connections(tools.secrets)
        output_placeholders = Placeholders.make_for_output(
            tools.secrets, tools.secret_key, workspace_id
        )
        secrets: set[str] = set()
        connection_config = await renderer.render(
            connection_placeholders, lambda key: key in self.connection_keys
        )
        connection_config = connection_placeholders.restore(connection_config, secrets)
        other_config = await renderer.render(
            output_placeholders, lambda key: key not in self.connection_keys
        )
        value = renderer.restore_request_strings(connection_config | other_config)
        credentials = {get_field(value, *path) for path in self.secret_paths}
        secrets |= {secret for secret in credentials if isinstance(secret, str) and secret}
        return ResolvedValue(value, frozenset(secrets), output_placeholders.secret_by_placeholder)

    def read(self, config: JsonObject) -> M:
        """Parse a rendered config into the pydantic model.

        Raises AgentRejected if it's invalid. The message lists the invalid keys, without values.
        """
        try:
            return self.model.model_validate(dict(config))
        except ValidationError as error:
            raise self._make_config_error(describe_field_errors(error, self.model)) from None

    def _make_config_error(self, errors: Sequence[FieldError]) -> AgentRejected:
        details = "; ".join(f"{error.field}: {error.message}" for error in errors)
        return AgentRejected(f"the config of the {self._agent} agent is invalid: {details}")


def _drop_unset_sources(side: Side, tools: AgentTools) -> Side:
    """Leave out `allowedSources` whose secret is missing, as for a fork. Most plans need none."""
    if not isinstance(entries := side.agent_config.get("allowedSources"), list):
        return side
    available = []
    for entry in entries:
        with suppress(AgentRejected):
            tools.secrets.resolve(entry)
            available.append(entry)
    return replace(side, agent_config={**side.agent_config, "allowedSources": available})


def is_template_or_reference(value: Any) -> bool:
    """Return whether the value, or any item of a list, is a template or a secret reference."""
    if isinstance(value, list):
        return any(is_template_or_reference(item) for item in value)
    if isinstance(value, Mapping):
        return read_secret_reference(value) is not None
    return isinstance(value, str) and any(delimiter in value for delimiter in _TEMPLATE_DELIMITERS)


def _may_be_fixed_later(error: FieldError, config: JsonObject, partial: bool) -> bool:
    """Return whether rendering templates or merging another config layer could fix the error."""
    if error.is_unknown_key:
        return False
    if error.is_missing:
        return partial
    return _is_in_template_or_reference(config, error.path)


def _find_plaintext_secrets(
    config: JsonObject, paths: Sequence[tuple[str, ...]]
) -> list[FieldError]:
    """Return an error for each path that holds a literal secret instead of a reference."""
    return [
        FieldError(path, "expected a reference: {env: NAME} or {file: PATH}")
        for path in paths
        if (value := get_field(config, *path)) is not None and not is_template_or_reference(value)
    ]


def _is_in_template_or_reference(config: Any, path: Sequence[str | int]) -> bool:
    """Return whether the value at the path, or an enclosing map, is a template or a reference."""
    for step in path:
        if isinstance(config, Mapping) and read_secret_reference(config) is not None:
            return True
        try:
            config = config[step]
        except (KeyError, IndexError, TypeError):
            break
    return is_template_or_reference(config)


class _ConfigRenderer:
    """Renders the templates of a side's config.

    API callers control `version`, and the `variables` that they record for a deployed version. So
    on a server, only templates in `version_keys` can use all of these values. The other keys may
    hold URLs, paths and credentials. Their templates get the variables from the inventory, and no
    field of `version` except for a tag that matches `_SAFE_TAG`.
    """

    def __init__(self, side: Side, tools: AgentTools, version_keys: Collection[str]) -> None:
        self._side, self._tools, self._version_keys = side, tools, version_keys
        self._text_by_token: dict[str, str] = {}
        self._request_config = map_strings(side.request_config, self._replace_with_token)

    async def render(
        self, placeholders: Placeholders, key_filter: Callable[[str], bool]
    ) -> JsonMap:
        """Return the top-level keys that `key_filter` accepts, with their templates rendered.

        Raises AgentRejected for an invalid template or a missing secret.
        """
        side, templates = self._side, self._tools.templates
        agent_config, request_config = [
            {key: value for key, value in layer.items() if key_filter(key)}
            for layer in (side.agent_config, self._request_config)
        ]
        config: JsonMap = placeholders.replace_references(agent_config)
        if request_config:
            config = merge_config(config, request_config)
        if not config:
            return config
        variables = self._make_variables(side.version.to_dict(), side.variables, placeholders)
        if self._tools.settings.is_local:
            config = await templates.render(config, variables)
            return config
        # A request must not control URLs, paths or credentials. So templates in keys that aren't
        # listed in `version_keys` can use only `version.tag` and the inventory's variables.
        tag = side.version.tag
        version = {"tag": tag} if _SAFE_TAG.fullmatch(tag) else {}
        inventory_variables = side.inventory_variables
        restricted_variables = self._make_variables(
            version,
            side.variables if inventory_variables is None else inventory_variables,
            placeholders,
        )
        version_config = {key: value for key, value in config.items() if key in self._version_keys}
        other_config = {key: value for key, value in config.items() if key not in version_config}
        rendered = await templates.render(version_config, variables)
        return {
            **rendered,
            **await self._render_restricted(other_config, restricted_variables, variables),
        }

    def restore_request_strings(self, value: Any) -> Any:
        """Replace each token from `_replace_with_token` with the request's original string."""
        return map_strings(value, lambda text: self._text_by_token.get(text, text))

    def _replace_with_token(self, text: str) -> str:
        """Return a random token in place of a string that could be mistaken for a template."""
        if "{" not in text:
            return text
        token = f"text-{token_hex(16)}"
        self._text_by_token[token] = text
        return token

    def _make_variables(
        self, version: JsonObject | None, variables: JsonObject, placeholders: Placeholders
    ) -> JsonObject:
        """Return the template variables.

        Secret references in `version` aren't resolved, because they come from the request.
        """
        side = self._side
        inventory_values = placeholders.replace_references(
            {
                "deployment": side.deployment,
                "environment": side.environment,
                "resource": side.resource,
                "variables": variables,
            }
        )
        if side.version is UNKNOWN_VERSION:
            version = None  # `template_child.render` turns None into a random version
        release = {"version": version, "variables": inventory_values["variables"]}
        return {**inventory_values, "version": version, "release": release}

    async def _render_restricted(
        self, config: JsonObject, restricted_variables: JsonObject, variables: JsonObject
    ) -> JsonMap:
        """Render with `restricted_variables`. `variables` is only used to explain a failure."""
        templates = self._tools.templates
        try:
            rendered: JsonMap = await templates.render(config, restricted_variables)
            return rendered
        except AgentRejected as error:
            await templates.render(config, variables)  # raises if the template itself is invalid
            raise AgentRejected(
                f"{error.message}. On a server, this template can use only the inventory's values "
                "and a `version.tag` without slashes or spaces: write the value into the inventory"
            ) from error


def make_pattern_validator(pattern: str, expected: str) -> AfterValidator:
    """Return a pydantic validator for text that matches all of `pattern`.

    `expected` describes the pattern in the error message.
    """
    compiled = re.compile(pattern)

    def check(value: str) -> str:
        if not compiled.fullmatch(value):
            raise PydanticCustomError("pattern", "expected {expected}", {"expected": expected})
        return value

    return AfterValidator(check)


def _check_key_length(key: str) -> str:
    if len(key.encode()) < MIN_KEY_BYTES:
        raise PydanticCustomError(
            "key", "expected a key of at least {minimum} bytes", {"minimum": MIN_KEY_BYTES}
        )
    return key


def _check_url_or_path(value: str) -> str:
    try:
        parse_url_or_path(value)
    except InvalidRequest as error:
        raise PydanticCustomError("address", "{problem}", {"problem": error.message}) from None
    return value


OneLine = Annotated[
    str, Field(min_length=1, max_length=2048), make_pattern_validator(r"[^\0\n]*", "one line")
]
UrlOrPathText = Annotated[OneLine, AfterValidator(_check_url_or_path)]
"""The URL or path of a repository, for `text.urls.parse_url_or_path`."""
PlanKey = Annotated[str, AfterValidator(_check_key_length)]
"""`planKey`: the key that is used to hash a Terraform plan."""
Token = Annotated[str, make_pattern_validator(r"[\x21-\x7e]+", "one word")]
"""Text for an HTTP header: no spaces or line breaks."""
