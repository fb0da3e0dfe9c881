"""Let a pull request's inventory use only the secrets, URLs and tools of the target branch.

A config is split into *privileges*. It's allowed if the target branch has each of them too. No
template is rendered: a privilege has the template's text and all values that it can read.
"""

import posixpath
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from typing import Any

from foretell.errors import InvalidRequest
from foretell.model.context import Side, Version
from foretell.model.digest import digest
from foretell.model.inventory import AgentSpec, Inventory
from foretell.model.plan import PlanRequest
from foretell.model.secret_reference import find_secret_references, read_secret_reference
from foretell.model.side_builder import SideBuilder
from foretell.model.target import SelectorMatcher, select_agents, select_inventory_targets
from foretell.text.nested import find_maps, find_strings, get_field
from foretell.text.wording import join_names

ANY_VERSION = Version("")
_VARIABLE = re.compile(r"(?:deployment|environment|resource|variables|release)(?>\.\w+)*+")
_SIMPLE_TEMPLATE = re.compile(r"(?>[^{]|\{\{ *+[.a-zA-Z0-9_]++ *+\}\})*+")
"""Such a template has no filter or statement, so it can only copy values."""


@dataclass(frozen=True, slots=True)
class AgentKeys:
    """The attributes of an `Agent` that say which configs are harmless."""

    repository_keys: Collection[str] = ()
    connection_keys: Collection[str] = ()
    opt_in: bool = False
    code_keys: Collection[str] = ()


class Authority:
    """The privileges of the target branch's inventories. `slug` is the deployment to check."""

    def __init__(
        self,
        inventories: Sequence[Inventory],
        slug: str,
        keys_by_type: Mapping[str, AgentKeys],
        matches: SelectorMatcher,
    ) -> None:
        self._keys_by_type = keys_by_type
        self._granted: set[str] = set()
        # An inventory can be large, and most configs are allowed by their own deployment.
        self._unread = self._list_sides(inventories, slug, matches)

    def check(self, agent: AgentSpec, side: Side) -> None:
        """Raise InvalidRequest if the side needs a privilege that the target branch lacks."""
        needed = _list_privileges(agent, side, self._keys_by_type[agent.type])
        while missing := needed.keys() - self._granted:
            other = next(self._unread, None)
            if other is None:
                raise make_refusal(join_names(sorted({needed[key] for key in missing})))
            self._granted.update(_list_privileges(*other))

    def _list_sides(
        self, inventories: Sequence[Inventory], slug: str, matches: SelectorMatcher
    ) -> Iterator[tuple[AgentSpec, Side, AgentKeys]]:
        pairs = [(item, inventory) for inventory in inventories for item in inventory.deployments]
        for deployment, inventory in sorted(pairs, key=lambda pair: pair[0].slug != slug):
            builder, enabled = SideBuilder(deployment, matches), deployment.plan.enabled
            for target in select_inventory_targets(deployment, inventory, PlanRequest(""), matches):
                for agent in select_agents(deployment, target, inventory.agents, matches):
                    keys = self._keys_by_type.get(agent.type, AgentKeys())
                    if enabled or (enabled is None and not keys.opt_in):
                        yield agent, builder.build_side(target, agent, ANY_VERSION), keys


def make_refusal(subject: str) -> InvalidRequest:
    """Return the error for a config that the target branch doesn't allow."""
    return InvalidRequest(
        f"the target branch's inventory doesn't allow this use of {subject}. A pull request gets "
        "no new secret, URL or tool, so this configuration is planned only after the merge"
    )


def _list_privileges(agent: AgentSpec, side: Side, keys: AgentKeys) -> dict[str, str]:
    """Return a digest of each privilege that a side needs, and its name for messages."""
    values = asdict(replace(side, version=ANY_VERSION, checkout=None, clusters=()))
    privileges = {
        digest("secret", kind, name): f"the secret {name}"
        for _, (kind, name) in find_secret_references(values)
    }
    config = side.agent_config
    if not keys.repository_keys:  # nothing is known to be harmless
        fixed: Any = values
        if keys.code_keys and get_field(config, "repository", "url") == ".":
            # With the same secrets, the same files are hidden from the code.
            fixed = sorted(privileges), dict(_list_fixed_keys(side, keys.code_keys))
            privileges |= _list_environment_privileges(side)
        return privileges | {digest("agent", agent.type, fixed): f"the agent {agent.type}"}
    if others := {key: config[key] for key in config.keys() - keys.repository_keys}:
        privilege = digest("keys", agent.type, _add_template_inputs(others, side))
        privileges[privilege] = ", ".join(sorted(others))
    for key in config.keys() & keys.connection_keys - others.keys():
        for value in config[key] if isinstance(config[key], list) else [config[key]]:
            inputs = _add_template_inputs(value, side)
            # URLs and secret references have a colon. Paths and versions don't.
            if ":" in str(inputs) or not _SIMPLE_TEMPLATE.fullmatch(str(value)):
                privileges[digest("connection", agent.type, key, inputs)] = key
    for url in side.guesses.assumed_aliases:
        privileges[digest("alias", agent.type, url)] = "an assumed repository alias"
    return privileges


def has_own_credentials(config: Mapping[str, Any], environment: str) -> bool:
    """Return whether the variables in a config's `env` depend on being in this environment."""
    entries = config.get("env")
    for entry in find_maps(entries):
        if environment in find_strings(entry.get("environments")):
            return True
    templates = (text for text in find_strings(entries) if "{" in text)
    return any("environment" in text or "resource" in text for text in templates)


def _list_environment_privileges(side: Side) -> dict[str, str]:
    """An environment's own credentials go only to directories where it already has stacks."""
    environment = str(side.environment.get("name"))
    if not has_own_credentials(side.agent_config, environment):
        return {}
    path = str(get_field(side.agent_config, "repository", "path"))
    parent = _add_template_inputs(posixpath.dirname(path) or path, side)
    return {digest("environment", environment, parent): f"the credentials of {environment}"}


def _list_fixed_keys(side: Side, code_keys: Collection[str]) -> Iterator[tuple[str, Any]]:
    """Yield the keys that give code its tools and secrets, with their template inputs."""
    for key, value in side.agent_config.items():
        is_map = isinstance(value, Mapping) and read_secret_reference(value) is None
        items = {f"{key}.{name}": value[name] for name in value} if is_map else {key: value}
        for path, item in items.items():
            inputs = _add_template_inputs(item, side)
            is_free = path in code_keys or (is_map and f"{key}.*" in code_keys)
            if not is_free or any(find_secret_references(inputs)):
                yield path, inputs


def digest_config(agent_type: str, side: Side | None) -> str:
    """Return a digest that is equal for two sides if their configs render the same."""
    if side is None:
        return digest("config", agent_type, None)

    inputs = _add_template_inputs(side.agent_config, side)
    return digest("config", agent_type, inputs, asdict(side.guesses))


def _add_template_inputs(value: Any, side: Side) -> list[Any]:
    """Return the value, followed by everything that its templates can read, except the version."""
    variables = replace(side, version=ANY_VERSION).build_template_variables()
    templates = (text for text in find_strings(value) if "{" in text)
    names = sorted({name for text in templates for name in _VARIABLE.findall(text)})
    return [value, *(_look_up(name, variables) for name in names)]


def _look_up(name: str, value: Any) -> Any:
    """Follow a dotted name as far as it has keys. The rest may be a method of that value."""
    for key in name.split("."):
        if not isinstance(value, Mapping) or key not in value:
            break
        value = value[key]
    return value
