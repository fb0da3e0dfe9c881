"""Plan Terraform configurations with a local `terraform` or `tofu`."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Final

import structlog

from foretell.engine.agent.errors import limit_local_attempts, mask_errors
from foretell.engine.agent.interface import Agent, AgentTools
from foretell.errors import AgentRejected, InvalidRequest
from foretell.inventory.validation import FieldError
from foretell.model.context import DispatchContext
from foretell.model.digest import MIN_KEY_BYTES, Key
from foretell.model.plan import InvocationId, JsonObject
from foretell.model.result import Done, Leftovers, Outcome, Unsupported, join_notes
from foretell.model.secret_reference import read_secret_reference
from foretell.secrets.names import get_name_patterns
from foretell.system.clock import PhaseTimer
from foretell.terraform.fingerprints import save_fingerprint
from foretell.terraform.isolation import NOT_ISOLATED
from foretell.terraform.local.config import CONFIG, TerraformConfig
from foretell.terraform.local.providers import ProviderCache
from foretell.terraform.local.running_plans import PlanSlots, RunningPlans
from foretell.terraform.local.runs import StackRunner
from foretell.terraform.local.settings import TerraformSettings
from foretell.terraform.local.side import (
    PreparedSide,
    prepare_side,
    reject_forge_tokens,
    reject_readable_plan_key,
)
from foretell.terraform.plan.approval import Scope, compute_approval, make_scope
from foretell.terraform.plan.fingerprint import Fingerprint, make_fingerprint
from foretell.terraform.plan.hash import EMPTY_HASH, choose_plan_key
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.redaction import MaskingRules
from foretell.terraform.plan.result import PlanResult, make_plan_result
from foretell.terraform.plan.stack_result import StackRun, add_stack_facts
from foretell.terraform.repositories import Repositories
from foretell.terraform.stack import Stack
from foretell.text.nested import find_maps, get_map

if TYPE_CHECKING:
    from foretell.terraform.local.transfer import PlanTransfer

_PROVIDER_RETENTION: Final = timedelta(days=14)
_NESTED_KEYS: Final = ("repository", "backendConfig")
_log = structlog.get_logger()


class TerraformAgent(Agent):
    """Compare the configuration with the state. The agent writes only to its own folders."""

    type = "terraform"
    timeout = timedelta(minutes=30)

    def __init__(self, tools: AgentTools) -> None:
        self._tools, cache = tools, tools.settings.cache_dir
        self._plans = RunningPlans(cache / "terraform" / "plans")
        self._providers = ProviderCache(cache / "terraform" / "providers")
        repositories = Repositories.from_tools(tools)
        self._runner = StackRunner(tools, repositories, self._plans, self._providers)
        self._slots = PlanSlots()

    def find_config_errors(self, config: JsonObject, *, partial: bool) -> Sequence[FieldError]:
        """Return the errors in `config`; see `docs/agents/terraform.md`."""
        return CONFIG.find_errors(config, partial=partial)

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        """Run the whole plan. Never returns Pending, because no other worker could resume it."""
        settings = self._tools.settings
        folders = settings.get(TerraformSettings)
        if settings.in_pipeline and folders.save_terraform:
            return await self._save(context, self._open_transfer(folders.save_terraform))
        if settings.in_pipeline and folders.load_terraform:
            return await self._load(context, self._open_transfer(folders.load_terraform))
        with limit_local_attempts(context.attempt, is_local=settings.is_local):
            return await self._plans.run(context.invocation_id, self._check_out_and_plan(context))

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

    async def read_public_config(self, context: DispatchContext) -> TerraformConfig:
        """Return a target's config without its secret references. Raises AgentError."""

        def omit_references(config: JsonObject) -> JsonObject:
            return {
                key: value
                for key, value in config.items()
                if not any(map(read_secret_reference, find_maps(value)))
            }

        side, config = context.side, context.side.agent_config
        nested = {key: omit_references(get_map(config, key)) for key in _NESTED_KEYS}
        side = replace(side, agent_config={**omit_references(config), **nested})
        return CONFIG.read((await CONFIG.resolve(side, self._tools, context.workspace_id)).value)

    async def _check_out_and_plan(self, context: DispatchContext) -> Done:
        phases = PhaseTimer(self._tools.clock)
        phases.begin("checkout")
        prepared = await prepare_side(context, context.side, self._tools)
        with mask_errors(prepared.config_secrets):
            warnings = await self._check_isolation(prepared.config)
            stack, run = await self._run(context, prepared, phases)
            result = await self._make_result(context, prepared, stack, run)
        return Done((result.result,), join_notes((*warnings, *result.notes)), phases.list_phases())

    async def _run(
        self, context: DispatchContext, prepared: PreparedSide, phases: PhaseTimer
    ) -> tuple[Stack, StackRun]:
        environment = await self._runner.make_environment(context, prepared)
        stack = await self._runner.check_out(context, prepared)
        phases.begin("queue")
        async with self._slots.acquire():
            phases.begin("plan")
            return stack, await self._runner.run(context, prepared, stack, environment)

    async def _save(self, context: DispatchContext, transfer: "PlanTransfer") -> Unsupported:
        """Run Terraform without the plan key, and save its plan or its error for another job."""
        try:
            with limit_local_attempts(context.attempt, is_local=True):
                reject_readable_plan_key(context.side, self._tools.secrets)
                prepared = await prepare_side(context, context.side, self._tools, ("planKey",))
                with mask_errors(prepared.config_secrets):
                    stack, run = await self._run(context, prepared, PhaseTimer(self._tools.clock))
                    await asyncio.to_thread(transfer.save, context, stack, run)
        except AgentRejected as error:
            transfer.save_error(context, error.message)
            raise
        return Unsupported("the plan is saved for the job that comments")

    async def _load(self, context: DispatchContext, transfer: "PlanTransfer") -> Done:
        """Return the result of a saved plan. This job has none of Terraform's credentials."""
        prepared = await prepare_side(context, context.side, self._tools, ("env", "backendConfig"))
        with mask_errors(prepared.config_secrets):
            stack = await self._runner.check_out(context, prepared)
            run = await asyncio.to_thread(transfer.load, context, stack)
            result = await self._make_result(context, prepared, stack, run)
        return Done((result.result,), join_notes(result.notes))

    def _open_transfer(self, folder: Path) -> "PlanTransfer":
        from foretell.terraform.local.transfer import PlanTransfer  # slow to import

        secret = self._tools.settings.get(TerraformSettings).transfer_key
        key = secret.get_secret_value().encode() if secret else b""
        if len(key) < MIN_KEY_BYTES:
            raise AgentRejected(
                f"FORETELL_TRANSFER_KEY is missing, or shorter than {MIN_KEY_BYTES} bytes. Create "
                "one with `openssl rand -hex 32`, and set it in both jobs"
            )
        return PlanTransfer(folder.absolute(), key)

    async def _check_isolation(self, config: TerraformConfig) -> list[str]:
        """Warn if Terraform can read Foretell's secrets. In a job that comments, raise instead."""
        settings = self._tools.settings
        if settings.in_pipeline:
            reject_forge_tokens(config)
        if await self._runner.can_isolate():
            return []
        if settings.in_pipeline:
            raise AgentRejected(
                f"{NOT_ISOLATED}. Run Terraform in a job of its own, with FORETELL_SAVE_TERRAFORM"
            )
        if not settings.is_local:
            _log.warning("terraform.not_isolated", reason=NOT_ISOLATED)
        return [NOT_ISOLATED] if config.plan_key is not None else []

    async def _make_result(
        self, context: DispatchContext, prepared: PreparedSide, stack: Stack, run: StackRun
    ) -> PlanResult:
        """Return the masked result. With `planKey`, it has an approval for `foretell apply`."""
        tools, plan_key = self._tools, prepared.config.plan_key
        key = choose_plan_key(plan_key, tools.secret_key, context)
        rules = MaskingRules(get_name_patterns(context.compare), prepared.secrets | run.secrets)
        scope = None if plan_key is None else stack.scope
        is_local = context.revisions is not None  # a server doesn't plan a repository's Terraform
        read = await tools.isolation.run(_read_run, run, key, rules, scope, is_local=is_local)
        if read.fingerprint:
            arguments = read.result.result.approval, read.fingerprint, key.secret
            await asyncio.to_thread(save_fingerprint, tools.settings.cache_dir, *arguments)
        return read.result


@dataclass(frozen=True, slots=True)
class _ReadRun:
    result: PlanResult
    fingerprint: Fingerprint | None = None


def _read_run(
    run: StackRun, key: Key, rules: MaskingRules, file_scope: Scope | None, *, is_local: bool
) -> _ReadRun:
    """Parse and mask a plan. Raises AgentRejected if it's invalid or the plan failed.

    With `file_scope`, the result has an approval. A local plan then gets a fingerprint. Its hash is
    the approval too, so that no script can pick up a hash that covers less.
    """
    try:
        plan = parse(run.document)
        plan_result = make_plan_result(plan, key=key, rules=rules, exit_code=run.exit_code)
    except InvalidRequest as error:
        raise AgentRejected(f"the plan can't be read: {error}") from error
    if plan_result.errored:
        raise AgentRejected("the plan failed and is incomplete: run it again")
    plan_result = add_stack_facts(plan_result, plan, run, rules)
    result = plan_result.result
    if file_scope is None or result.content_hash in ("", EMPTY_HASH):
        return _ReadRun(plan_result)
    scope = make_scope(plan, file_scope, run.installation, run.lineage)
    approval = compute_approval(plan, key.secret, scope)
    content_hash = approval if is_local else result.content_hash
    result = replace(result, approval=approval, content_hash=content_hash)
    fingerprint = make_fingerprint(plan, key.secret, rules, scope) if is_local else None
    return _ReadRun(replace(plan_result, result=result), fingerprint)
