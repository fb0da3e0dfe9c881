"""Resolve the config of one side of a plan: its templates, secrets and environment variables."""

import shlex
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected
from foretell.inventory.secrets import SecretResolver
from foretell.model.context import DispatchContext, Side
from foretell.model.secret_reference import read_secret_reference
from foretell.secrets.masking import Secrets
from foretell.secrets.names import DEFAULT_NAMES, SecretNames, get_name_patterns
from foretell.secrets.readable import looks_non_secret
from foretell.system.agent_settings import AgentSettings
from foretell.system.git.versions import VersionFiles
from foretell.terraform.isolation import FORGE_TOKEN_VARIABLES
from foretell.terraform.local.config import CONFIG, TerraformConfig, VariableConfig, protect_vars
from foretell.terraform.local.settings import TerraformSettings
from foretell.terraform.plan_key import check_key
from foretell.terraform.repositories import Repositories, RepositoryLocation
from foretell.terraform.stack import Stack, read_stack
from foretell.text.nested import find_maps

_PUBLIC_BACKEND_SETTINGS = ("bucket", "key", "prefix", "path", "region", "container_name")
"""Other settings can be credentials, or addresses that have some."""


@dataclass(frozen=True, slots=True)
class SelectedVariables:
    """The environment variables to pass to Terraform. `secrets` has the values to mask."""

    variables: dict[str, str] = field(repr=False)
    secrets: frozenset[str] = field(repr=False)


def select_env_variables(
    entries: Sequence[VariableConfig],
    secrets: SecretResolver,
    allowed: Sequence[str] | None,
    secret_names: SecretNames = DEFAULT_NAMES,
) -> SelectedVariables:
    """Read the environment variables for Terraform, and note which values are secret.

    Raises AgentRejected if a variable is unset or isn't in `allowed`. `allowed=None` allows all.
    """
    names = [entry.source_name for entry in entries]
    forbidden = [] if allowed is None else [name for name in names if name not in allowed]
    if forbidden:
        raise AgentRejected(
            f"env: {', '.join(forbidden)} not allowed: a server passes only the variables in "
            "FORETELL_TERRAFORM_ENV"
        )
    variables, secret_values = {}, set()
    for entry, source in zip(entries, names, strict=True):
        if entry.value is not None:
            variables[entry.name] = entry.value
        elif not entry.optional or secrets.is_set(source):
            variables[entry.name] = value = secrets.resolve({"env": source}).value
            if any(_may_hold_secret(name, value, secret_names) for name in (entry.name, source)):
                secret_values.add(value)
    return SelectedVariables(variables, frozenset(secret_values))


def _may_hold_secret(name: str, value: str, secret_names: SecretNames) -> bool:
    """Return whether an environment variable may hold a secret, based on its name and value."""
    return secret_names.is_secret(name, is_variable=True) or not looks_non_secret(value)


@dataclass(frozen=True, slots=True)
class PreparedSide:
    """The config of one side, with its environment variables and secrets.

    `config_secrets` are the secrets that the config refers to. `secrets` has the same values, plus
    the secret values of the environment variables. `secret_files` are the files of references.
    """

    config: TerraformConfig
    variables: dict[str, str] = field(repr=False)
    config_secrets: frozenset[str] = field(repr=False)
    secrets: frozenset[str] = field(repr=False)
    secret_files: tuple[Path, ...] = ()

    def mask(self, text: str) -> str:
        """Return `text` with the secrets masked."""
        return Secrets(values=self.secrets).mask_text(text)

    def format_apply_command(self) -> str:
        """Return `foretell apply` with the stack's directory and inputs, but no key and no hash."""
        config = self.config
        words = ["foretell", "apply", config.repository.path]
        if config.bin:
            words += ["--bin", config.bin]
        for name in config.var_files:
            words += ["--var-file", name]
        for name in config.backend_files:
            words += ["--backend-config", name]
        for name, value in config.backend_config.items():
            is_public = name in _PUBLIC_BACKEND_SETTINGS
            words += ["--backend-config", f"{name}={value if is_public else 'YOUR_VALUE'}"]
        command = shlex.join(map(self.mask, words))
        if config.workspace:
            return f"TF_WORKSPACE={shlex.quote(self.mask(config.workspace))} {command}"
        return command


async def prepare_side(
    context: DispatchContext, side: Side, tools: AgentTools, omitted_keys: Collection[str] = ()
) -> PreparedSide:
    """Resolve the config without `omitted_keys`, and read its variables. Raises AgentError."""
    secret_files = tuple(_list_secret_files(side))
    # An approval covers the values that `env` spells out, so only its other variables are omitted.
    dropped_keys = set(omitted_keys) - {"env"}
    kept = {key: value for key, value in side.agent_config.items() if key not in dropped_keys}
    with mask_errors():
        side = replace(side, agent_config=protect_vars(kept))
        resolved = await CONFIG.resolve(side, tools, context.workspace_id)
    with mask_errors(resolved.secrets):
        config = CONFIG.read(resolved.value)
        settings, names = tools.settings, get_name_patterns(context.compare)
        allowed = None if settings.is_local else settings.get(TerraformSettings).terraform_env
        environment = str(side.environment.get("name"))
        entries = [] if "env" in omitted_keys else config.list_variables(environment)
        env = select_env_variables(entries, tools.secrets, allowed, names)
    # A server has many repositories, which must not share a key.
    default_key = read_repository_key(settings) if settings.is_local else None
    if config.plan_key is None and "planKey" not in omitted_keys:
        config = config.model_copy(update={"plan_key": default_key})
    for name, value in env.variables.items():
        if any(key and key in value for key in (config.plan_key, default_key)):
            raise AgentRejected(f"env: {name} has the plan key, which Terraform must not get")
    secrets = resolved.secrets | env.secrets
    return PreparedSide(config, env.variables, resolved.secrets, secrets, secret_files)


async def check_out_tree(
    context: DispatchContext, side: Side, config: TerraformConfig, tools: AgentTools
) -> VersionFiles:
    """Return the checkout of one side of `context`. Raises AgentError."""
    repositories, repository = Repositories.from_tools(tools), config.repository
    location = RepositoryLocation(repository.url, repository.token or "")
    return await repositories.check_out(location, side, context)


async def check_out_stack(
    context: DispatchContext,
    side: Side,
    config: TerraformConfig,
    tools: AgentTools,
    *,
    is_standalone: bool = False,
) -> Stack:
    """Return the stack of one side of `context`, as `read_stack` does. Raises AgentError."""
    tree = (await check_out_tree(context, side, config, tools)).root
    run, path = tools.isolation.run, config.repository.path
    environment = str(side.environment.get("name"))
    # A stack that runs keeps the files of all environments, like one that is applied by its hash.
    values = config.list_written_variables(environment) if is_standalone else None
    stack = await run(
        read_stack, tree, path, config.var_files, is_standalone=is_standalone, environment=values
    )
    stack = replace(stack, inputs=config.list_written_inputs(environment))
    if not config.backend_files:
        return replace(stack, backend_config=config.backend_config)
    return await run(stack.with_backend, config.backend_files, config.backend_config)


def read_repository_key(settings: AgentSettings) -> str | None:
    """Return FORETELL_PLAN_KEY, or None. Raises InvalidRequest if it's under 32 bytes."""
    secret = settings.get(TerraformSettings).plan_key
    key = secret.get_secret_value() if secret else ""
    return check_key(key.encode(), "FORETELL_PLAN_KEY").decode() if key else None


def reject_forge_tokens(config: TerraformConfig) -> None:
    """Raise AgentRejected if the config passes a token of the forge to Terraform."""
    sources = (item if isinstance(item, str) else item.source_name for item in config.env)
    if names := sorted(FORGE_TOKEN_VARIABLES.intersection(sources)):
        raise AgentRejected(
            f"env: {', '.join(names)} not allowed in a job that comments, because Terraform could "
            "then write the comment and the check. Pass another token as TF_VAR_…"
        )


def reject_readable_plan_key(side: Side, tools: AgentTools) -> None:
    """Raise AgentRejected if this job, which is meant to have no plan key, has it."""
    try:
        has_key = bool(tools.secrets.resolve(side.agent_config.get("planKey")).secrets)
    except AgentRejected:
        has_key = False
    if has_key or read_repository_key(tools.settings):
        raise AgentRejected(
            "the job that runs Terraform has the plan key: pass it only to the job that comments"
        )


def _list_secret_files(side: Side) -> Iterator[Path]:
    """Yield the files of secret references, except those whose content Terraform gets anyway."""
    for value in find_maps([side.agent_config, side.variables, side.resource], ["backendConfig"]):
        kind, name = read_secret_reference(value) or ("", "")
        if kind == "file":
            yield Path(name).expanduser()
