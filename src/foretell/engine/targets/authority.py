"""Let a pull request's inventory use only the secrets, URLs and tools of the target branch.

A pull request can edit the inventory, and is planned with the CI job's secrets before anybody has
reviewed it. Unchecked, it could configure an agent like this:

    values: {a: {file: /etc/shadow}}    read a secret that no plan was meant to have
    repoURL: https://evil.test          send credentials to the author's server
    bin: ./x.sh                         run the author's script

So each side is reduced to a set of *privileges*: digests of its sensitive settings. It's allowed
only if each privilege also occurs in some side of the target branch. A digest includes the values
that the setting's templates read, or the author could redirect `https://{{ resource.config.host }}`
by editing only the resource.
"""

import posixpath
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress

from foretell.engine.targets.template_inputs import ANY_VERSION, with_template_inputs
from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, asdict, replace
from foretell.model.digest import digest
from foretell.model.inputs.context import Side
from foretell.model.inputs.inventory import AgentSpec, Inventory
from foretell.model.inputs.secret_reference import find_secret_references, read_secret_reference
from foretell.model.inputs.side_builder import SideBuilder
from foretell.model.inputs.target import (
    SelectorMatcher,
    Target,
    select_agents,
    select_inventory_targets,
)
from foretell.model.plan import JsonObject, PlanRequest
from foretell.text.nested import find_maps, find_strings, get_field
from foretell.text.urls import to_git_syntax
from foretell.text.wording import join_names

_Privileges = dict[str, str]
"""Maps the digest of each privilege to its name in error messages."""

_SIMPLE_TEMPLATE = re.compile(r"(?>[^{]|\{\{ *+[.a-zA-Z0-9_]++ *+\}\})*+")
"""Plain text and `{{ dotted.names }}`. Without filters or statements, it can only copy values."""
_DIRECTORY_NAME = re.compile(r"\w[\w.-]*")


class AgentKeys(Frozen):
    """Which of an agent's config keys a pull request may change. By default, none.

    An agent sets `repository_keys` if it only renders files, or `code_keys` if it runs them.

    Attributes:
        repository_keys: May change, as they only select what to render: Helm's `chart`, `values`.
        connection_keys: Can't get a new URL or secret, even if they're in `repository_keys`.
        opt_in: Whether the agent plans only deployments with `plan.enabled: true`.
        code_keys: May change, as they give the code no new access: Terraform's `workspace`,
            `repository.path` (a nested key), `vars.*` (all keys). Ignored with `repository_keys`.
    """

    repository_keys: Collection[str] = ()
    connection_keys: Collection[str] = ()
    opt_in: bool = False
    code_keys: Collection[str] = ()


class Authority:
    """Checks the sides of one deployment against the target branch's `inventories`."""

    def __init__(
        self,
        inventories: Sequence[Inventory],
        deployment_slug: str,
        keys_by_type: Mapping[str, AgentKeys],
        matches: SelectorMatcher,
    ) -> None:
        self._keys_by_type = keys_by_type
        self._granted: set[str] = set()
        # An inventory can be large, so `check` reads only as many sides as it needs.
        self._unread_grants = self._iter_grants(inventories, deployment_slug, matches)

    def check(self, agent: AgentSpec, side: Side) -> None:
        """Raise InvalidRequest if the side needs a privilege that the target branch lacks."""
        needed = _list_privileges(agent.type, side, self._keys_by_type[agent.type])
        while missing := needed.keys() - self._granted:
            grant = next(self._unread_grants, None)
            if grant is None:
                names = {needed[privilege] for privilege in missing}
                raise make_refusal(join_names(sorted(names)))
            self._granted.update(grant)

    def _iter_grants(
        self, inventories: Sequence[Inventory], deployment_slug: str, matches: SelectorMatcher
    ) -> Iterator[_Privileges]:
        """Yield the privileges of each side that the target branch plans."""
        deployments = [
            (deployment, inventory)
            for inventory in inventories
            for deployment in inventory.deployments
        ]
        # Start with the deployment that is being checked, which usually grants all that it needs.
        deployments.sort(key=lambda pair: pair[0].slug != deployment_slug)

        # A broken selector or variable only forfeits the grants that depend on it. Raising would
        # end this generator, and later checks would miss all remaining grants.
        unfiltered = PlanRequest(tag="")
        for deployment, inventory in deployments:
            try:
                targets = select_inventory_targets(deployment, inventory, unfiltered, matches)
            except InvalidRequest:
                continue
            builder = SideBuilder(deployment, matches)
            for target in targets:
                with suppress(InvalidRequest):
                    yield from self._iter_target_grants(builder, target, inventory.agents)

    def _iter_target_grants(
        self, builder: SideBuilder, target: Target, agents: Sequence[AgentSpec]
    ) -> Iterator[_Privileges]:
        enabled = builder.deployment.plan.enabled
        for agent in select_agents(builder.deployment, target, agents, builder.matches):
            keys = self._keys_by_type.get(agent.type, AgentKeys())
            # A deployment without plans grants nothing, or a pull request could get its secrets
            # by copying it under a new name.
            if enabled or (enabled is None and not keys.opt_in):
                side = builder.build_side(target, agent, ANY_VERSION)
                yield _list_privileges(agent.type, side, keys)


def make_refusal(subject: str) -> InvalidRequest:
    """Return the error for a config that the target branch doesn't allow."""
    return InvalidRequest(
        f"the target branch's inventory doesn't allow this use of {subject}. A pull request can't "
        "give its own plan a new secret, URL or tool, so this configuration is planned only "
        "after the merge"
    )


def _list_privileges(agent_type: str, side: Side, keys: AgentKeys) -> _Privileges:
    # Look for secrets outside of the config too: a template can copy one from the resource.
    whole_input = asdict(replace(side, version=ANY_VERSION, checkout=None, clusters=()))
    secrets = {
        digest("secret", kind, name): f"the secret {name}"
        for _, (kind, name) in find_secret_references(whole_input)
    }

    if keys.repository_keys:
        return secrets | _list_render_privileges(agent_type, side, keys)

    # The author controls only this repository's code. For another repository, a new `workspace`
    # would expose a state that the author can't otherwise read.
    is_this_repository = get_field(side.agent_config, "repository", "url") == "."
    if keys.code_keys and is_this_repository:
        return secrets | _list_code_privileges(agent_type, side, keys.code_keys, secrets)

    # No key is known to be harmless, so the whole input must be unchanged.
    return secrets | {digest("agent", agent_type, whole_input): f"the agent {agent_type}"}


def _list_render_privileges(agent_type: str, side: Side, keys: AgentKeys) -> _Privileges:
    config = side.agent_config
    privileges = {}

    # These keys form a single privilege, so that a pull request can't combine the credentials of
    # one deployment with the URL of another.
    restricted = {key: config[key] for key in config.keys() - keys.repository_keys}
    if restricted:
        privilege = digest("keys", agent_type, with_template_inputs(restricted, side))
        privileges[privilege] = ", ".join(sorted(restricted))

    # `chart: charts/api` is harmless, but `chart: oci://evil.test/x` makes a connection.
    for key in config.keys() & keys.repository_keys & set(keys.connection_keys):
        values = config[key] if isinstance(config[key], list) else [config[key]]
        for value in values:
            if _may_be_url_or_secret(value, side):
                inputs = with_template_inputs(value, side)
                privileges[digest("connection", agent_type, key, inputs)] = key

    # Auto-detection guesses these URLs from files that the author can edit. They act like
    # `repoAliases`, and would bypass the check of that key.
    for url in side.guesses.assumed_aliases:
        privileges[digest("alias", agent_type, url)] = "an assumed repository alias"
    return privileges


def _may_be_url_or_secret(setting: object, side: Side) -> bool:
    """Return False only if a setting is certain to render to a plain path or version."""
    text = str(setting)
    # An expression can compute anything: `{{ 'oci%c//evil.test/x' % 58 }}`.
    if not _SIMPLE_TEMPLATE.fullmatch(text):
        return True

    # Nearly all URLs have a colon. So does the `str()` of any map that a template reads, which
    # covers secret references: `{'env': 'TOKEN'}`.
    text_with_inputs = str(with_template_inputs(setting, side))
    if ":" in text_with_inputs:
        return True

    # The exception is Argo CD's `git@evil.test/x`, which a template can assemble from parts.
    if "{" in text:
        return "@" in text_with_inputs and "/" in text_with_inputs
    return to_git_syntax(text).startswith("ssh://")


def _list_code_privileges(
    agent_type: str, side: Side, code_keys: Collection[str], secrets: _Privileges
) -> _Privileges:
    """Return the privileges for an agent that runs the pull request's code, such as Terraform.

    The author can already edit the code of an existing stack. So a new stack is allowed if it has
    exactly the secrets and tools of an existing one.
    """
    # Even a subset of the secrets is refused. The sandbox hides the files that secrets refer to,
    # so removing `{file: /run/key}` would let the code read that file.
    access = (sorted(secrets), _find_access_settings(side, code_keys))
    privileges = {digest("agent", agent_type, access): f"the agent {agent_type}"}

    # The author could get production's credentials by naming any new directory `prod`. So the
    # environment must already have a stack with the same parent directory.
    environment = str(side.environment.get("name"))
    if has_own_credentials(side.agent_config, environment):
        path = str(get_field(side.agent_config, "repository", "path"))
        scope = with_template_inputs(_find_credential_scope(path, side), side)
        privileges[digest("environment", environment, scope)] = f"the credentials of {environment}"
    return privileges


def _find_credential_scope(path: str, side: Side) -> str:
    """Return a stack's parent directory, or `path` itself if it has none or may lead out of it.

    `live/db` gives `live`. So does `live/{{ resource.name }}`, unless the name is like `../evil`.
    """
    parent, name = posixpath.split(path)
    if not parent or name == "..":
        return path
    if "}" not in name:  # no template
        return parent

    # An expression can compute a slash, and the version's values aren't among the inputs.
    if not _SIMPLE_TEMPLATE.fullmatch(path) or "version." in name:
        return path
    _, *inputs = with_template_inputs(name, side)
    return parent if all(_DIRECTORY_NAME.fullmatch(str(value)) for value in inputs) else path


def _find_access_settings(side: Side, code_keys: Collection[str]) -> dict[str, list[object]]:
    """Return the settings that give code its tools and secrets, such as `bin` and `env`."""
    access_settings = {}
    for key, value in side.agent_config.items():
        is_map = isinstance(value, Mapping) and read_secret_reference(value) is None
        settings = {f"{key}.{name}": value[name] for name in value} if is_map else {key: value}
        for path, setting in settings.items():
            inputs = with_template_inputs(setting, side)
            is_code_key = path in code_keys or (is_map and f"{key}.*" in code_keys)
            # `workspace: "{{ resource.config.token }}"` would hand a secret to the code.
            if not is_code_key or any(find_secret_references(inputs)):
                access_settings[path] = inputs
    return access_settings


def has_own_credentials(config: JsonObject, environment: str) -> bool:
    """Return whether the config's `env` may give this environment variables that others don't get.

    That is the case if an entry lists it under `environments`, or if a template can depend on it:

    >>> has_own_credentials({"env": ["TOKEN_{{ environment.name }}"]}, "prod")
    True
    >>> has_own_credentials({"env": ["TOKEN"]}, "prod")
    False
    """
    entries = config.get("env")
    for entry in find_maps(entries):
        if environment in find_strings(entry.get("environments")):
            return True
    templates = (text for text in find_strings(entries) if "{" in text)
    return any("environment" in text or "resource" in text for text in templates)
