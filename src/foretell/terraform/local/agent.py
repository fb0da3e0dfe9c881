"""Plan Terraform configurations with a local `terraform` or `tofu`."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from datetime import timedelta
from pathlib import Path
from typing import Final

from foretell.engine.agent.errors import limit_local_attempts, mask_errors
from foretell.engine.agent.interface import Agent, AgentTools
from foretell.errors import AgentRejected, InvalidRequest
from foretell.inventory.secrets import SecretResolver
from foretell.inventory.validation import FieldError
from foretell.model.context import DispatchContext, Side
from foretell.model.digest import Key
from foretell.model.plan import InvocationId, JsonObject
from foretell.model.result import Done, Leftovers, Outcome, join_notes
from foretell.secrets.masking import Secrets
from foretell.secrets.names import DEFAULT_NAMES, SecretNames, get_name_patterns
from foretell.secrets.readable import looks_non_secret
from foretell.system.clock import PhaseTimer
from foretell.system.programs import TOFU
from foretell.system.tree import safe_join
from foretell.terraform.cli import EXECUTABLE_NAMES, TerraformCli, find_terraform
from foretell.terraform.fingerprints import save_fingerprint
from foretell.terraform.local.commands import PlanCommands, PlanOutput
from foretell.terraform.local.config import CONFIG, TerraformConfig
from foretell.terraform.local.providers import ProviderCache
from foretell.terraform.local.running_plans import PlanSlots, RunningPlans, WorkingDirectory
from foretell.terraform.local.settings import TerraformSettings
from foretell.terraform.plan.fingerprint import make_fingerprint
from foretell.terraform.plan.hash import choose_plan_key
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.redaction import MaskingRules
from foretell.terraform.plan.result import PlanResult, make_plan_result
from foretell.terraform.repositories import Repositories, RepositoryLocation

_PROVIDER_RETENTION: Final = timedelta(days=14)
_NO_STATE_NOTE: Final = (
    "the configuration has no backend, and the repository has no state, so everything looks "
    "new. Add a backend block, and set backendConfig"
)


@dataclass(frozen=True, slots=True)
class SelectedVariables:
    """The environment variables to pass to Terraform. `secrets` has the values to mask."""

    variables: dict[str, str] = field(repr=False)
    secrets: frozenset[str] = field(repr=False)


def select_env_variables(
    names: Sequence[str],
    secrets: SecretResolver,
    allowed: Sequence[str] | None,
    secret_names: SecretNames = DEFAULT_NAMES,
) -> SelectedVariables:
    """Read the environment variables `names` for Terraform, and note which values are secret.

    Raises AgentRejected if a variable is unset or isn't in `allowed`. `allowed=None` allows all.
    """
    forbidden = [] if allowed is None else [name for name in names if name not in allowed]
    if forbidden:
        raise AgentRejected(
            f"env: {', '.join(forbidden)} not allowed: a server passes only the variables in "
            "FORETELL_TERRAFORM_ENV"
        )
    variables = {name: secrets.resolve({"env": name}).value for name in names}
    secret_values = frozenset(
        value for name, value in variables.items() if _may_hold_secret(name, value, secret_names)
    )
    return SelectedVariables(variables, secret_values)


def _may_hold_secret(name: str, value: str, secret_names: SecretNames) -> bool:
    """Return whether an environment variable may hold a secret, judging by its name and value."""
    return secret_names.is_secret(name, is_variable=True) or not looks_non_secret(value)


@dataclass(frozen=True, slots=True)
class _PreparedSide:
    """The config of one side, with its plan key, environment variables and secrets.

    `config_secrets` are the secrets that the config refers to. `secrets` has the same values, plus
    the secret values of the environment variables.
    """

    config: TerraformConfig
    key: Key
    variables: dict[str, str] = field(repr=False)
    config_secrets: frozenset[str] = field(repr=False)
    secrets: frozenset[str] = field(repr=False)

    def mask(self, text: str) -> str:
        """Return `text` with the secrets masked."""
        return Secrets(values=self.secrets).mask_text(text)


class TerraformAgent(Agent):
    """Compare the configuration with the state. The agent writes only to its own folders."""

    type = "terraform"
    timeout = timedelta(minutes=30)

    def __init__(self, tools: AgentTools) -> None:
        self._tools, self._settings = tools, tools.settings.get(TerraformSettings)
        self._is_local = tools.settings.is_local
        cache = tools.settings.cache_dir
        self._repositories = Repositories.from_tools(tools)
        self._plans = RunningPlans(cache / "terraform" / "plans")
        self._providers = ProviderCache(cache / "terraform" / "providers")
        self._slots = PlanSlots()

    def find_config_errors(self, config: JsonObject, *, partial: bool) -> Sequence[FieldError]:
        """Return the errors in `config`; see `docs/agents/terraform.md`."""
        return CONFIG.find_errors(config, partial=partial)

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        """Run the whole plan. Never returns Pending, because no other worker could resume it."""
        with limit_local_attempts(context.attempt, is_local=self._is_local):
            return await self._plans.run(context.invocation_id, self._check_out_and_plan(context))

    async def _check_out_and_plan(self, context: DispatchContext) -> Done:
        side, phases = context.side, PhaseTimer(self._tools.clock)
        phases.begin("checkout")
        with mask_errors():
            prepared = await self._prepare(context, side)
        with mask_errors(prepared.config_secrets):
            cli = await self._find_cli(prepared.config.bin)
            repository = prepared.config.repository
            location = RepositoryLocation(repository.url, repository.token or "")
            head = context.head if context.proposed else None
            commit = await self._repositories.find_commit(location, context.plan_id, side, head)
            tree = await self._repositories.check_out(commit)
            phases.begin("queue")
            async with self._slots.acquire():
                phases.begin("plan")
                plan_result = await self._plan_in_folder(context, prepared, cli, tree)
        return Done((plan_result.result,), join_notes(plan_result.notes), phases.list_phases())

    async def abandon(self, context: DispatchContext, state: JsonObject | None) -> None:
        """Stop the plan if it runs on this machine. If its worker died, remove its folder."""
        await self._plans.stop(context.invocation_id)

    async def sweep(
        self, config: JsonObject, older_than: timedelta, live: frozenset[InvocationId]
    ) -> Leftovers:
        """Remove the folders that abandoned plans left on this machine, and unused providers."""
        removed = await asyncio.to_thread(self._plans.sweep, older_than, live)
        await asyncio.to_thread(self._providers.prune, _PROVIDER_RETENTION.total_seconds())
        return Leftovers(removed)

    async def _prepare(self, context: DispatchContext, side: Side) -> _PreparedSide:
        """Resolve the config's secrets, and select the environment variables and the plan key."""
        resolved = await CONFIG.resolve(side, self._tools, context.workspace_id)
        with mask_errors(resolved.secrets):
            config = CONFIG.read(resolved.value)
        allowed = None if self._is_local else self._settings.terraform_env
        env = select_env_variables(
            config.env, self._tools.secrets, allowed, get_name_patterns(context.compare)
        )
        key = choose_plan_key(config.plan_key, self._tools.secret_key, context)
        secrets = resolved.secrets | env.secrets
        return _PreparedSide(config, key, env.variables, resolved.secrets, secrets)

    async def _find_cli(self, requested: str | None) -> TerraformCli:
        """Find the executable: the config's `bin`, else FORETELL_TERRAFORM, else search PATH.

        On a Foretell server, `bin` must be `terraform`, `tofu` or equal to FORETELL_TERRAFORM.
        """
        configured = str(self._settings.terraform or "")
        executable = requested or configured
        if not self._is_local and executable not in ("", configured, *EXECUTABLE_NAMES):
            raise AgentRejected(
                f"bin: {executable} is not allowed: a server runs only the executable in "
                f"FORETELL_TERRAFORM, or {' or '.join(EXECUTABLE_NAMES)} on its PATH"
            )
        if executable == TOFU.name:  # download OpenTofu only if it was asked for by name
            executable = str(await self._tools.programs.find(TOFU))
        return await self._tools.cache.get_or_create(
            f"terraform-cli:{executable}", lambda: find_terraform(executable)
        )

    async def _plan_in_folder(
        self, context: DispatchContext, prepared: _PreparedSide, cli: TerraformCli, tree: Path
    ) -> PlanResult:
        """Plan in a private copy of the checkout `tree`, and return the masked result.

        A local plan with changes and a `planKey` also saves its fingerprint for `foretell apply`.
        """
        config = prepared.config
        path = config.repository.path
        async with self._plans.create_folder(context.invocation_id, tree, path) as folder:
            var_files = [_check_var_file(folder, name) for name in config.var_files]
            rules = MaskingRules(get_name_patterns(context.compare), prepared.secrets)
            terraform = PlanCommands(
                cli, folder, config.timeout, prepared.variables, prepared.mask, rules.names
            )
            output = await self._init_and_plan(
                terraform, config, var_files, destroy=not context.proposed
            )
            result = await self._tools.isolation.run(_read_plan, output, prepared.key, rules)
            has_no_state = terraform.has_no_state()
        notes = [_NO_STATE_NOTE, *result.notes] if has_no_state else [*result.notes]
        # Show the hash only with `planKey`: `foretell apply` needs the same key to verify it.
        if config.plan_key is not None and result.result.has_changes:
            notes.append(f"plan hash: {result.result.content_hash}")
            if self._is_local:
                cache_dir = self._tools.settings.cache_dir
                await asyncio.to_thread(_save_fingerprint, cache_dir, output, prepared.key, rules)
        return replace(result, notes=tuple(notes))

    async def _init_and_plan(
        self,
        terraform: PlanCommands,
        config: TerraformConfig,
        var_files: Sequence[str],
        *,
        destroy: bool,
    ) -> PlanOutput:
        async with self._providers.use_cache(terraform.cli, terraform.folder) as providers:
            await terraform.init(config.backend_config, providers)
        if config.workspace is not None:
            await terraform.select_workspace(config.workspace)
        return await terraform.plan(var_files, destroy=destroy)


def _read_plan(output: PlanOutput, key: Key, rules: MaskingRules) -> PlanResult:
    """Parse and mask the plan's JSON. Raises AgentRejected if it's invalid or the plan failed."""
    try:
        result = make_plan_result(
            parse(output.document), key=key, rules=rules, exit_code=output.exit_code
        )
    except InvalidRequest as error:
        raise AgentRejected(f"the plan can't be read: {error}") from error
    if result.errored:
        raise AgentRejected("the plan failed and is incomplete: run it again")
    return result


def _save_fingerprint(cache_dir: Path, output: PlanOutput, key: Key, rules: MaskingRules) -> None:
    save_fingerprint(cache_dir, make_fingerprint(parse(output.document), key.secret, rules))


def _check_var_file(folder: WorkingDirectory, name: str) -> str:
    """Return `name`. Raises AgentRejected if that file is missing or outside the repository."""
    if Path(name).is_absolute():
        raise AgentRejected(f"variables file {name}: use a path relative to repository.path")
    path = folder.module / name
    safe_join(folder.root / "tree", str(path.relative_to(folder.root / "tree")))
    if not path.is_file():
        raise AgentRejected(f"variables file {name} not found below repository.path")
    return name
