"""Plan Terraform configurations with a local `terraform` or `tofu`."""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Final

from foretell.engine.agent.errors import limit_attempts, mask_errors
from foretell.engine.agent.interface import EQUAL_INPUTS, Agent, AgentTools
from foretell.errors import AgentRejected, InvalidRequest, MachineFailure
from foretell.inventory.validation import FieldError
from foretell.model.baseline import ComparedRevisions
from foretell.model.context import ComparisonMode, DispatchContext
from foretell.model.diagnostic import Diagnostic
from foretell.model.digest import MIN_KEY_BYTES, Key
from foretell.model.invocation import Leftovers
from foretell.model.plan import InvocationId, JsonObject
from foretell.model.result import PLAN_KIND, Done, KindResult, Outcome, Unsupported
from foretell.model.secret_reference import read_secret_reference
from foretell.reasons import Reason
from foretell.secrets.masking import Secrets
from foretell.secrets.names import get_name_patterns
from foretell.system.checkout_provider import CheckoutProvider
from foretell.system.clock import PhaseTimer
from foretell.system.quiet import get_log
from foretell.terraform.diagnostics import format_warnings
from foretell.terraform.fingerprints import save_fingerprint
from foretell.terraform.graph.outputs import UpstreamEffect
from foretell.terraform.graph.states import REMOTE_STATE
from foretell.terraform.isolation import NOT_ISOLATED
from foretell.terraform.local.config import CONFIG, TerraformConfig, protect_vars
from foretell.terraform.local.providers import ProviderCache
from foretell.terraform.local.running_plans import PlanSlots, RunningPlans
from foretell.terraform.local.runs import StackRunner
from foretell.terraform.local.schedule import StackSchedule, UpstreamUnavailableError
from foretell.terraform.local.settings import TerraformSettings
from foretell.terraform.local.side import (
    PreparedSide,
    check_out_tree,
    prepare_side,
    reject_forge_tokens,
    reject_readable_plan_key,
)
from foretell.terraform.local.stacks import read_stacks
from foretell.terraform.local.target_stack import has_equal_inputs, read_target_stack
from foretell.terraform.plan.approval import Scope, compute_approval, make_scope
from foretell.terraform.plan.fingerprint import Fingerprint, make_fingerprint
from foretell.terraform.plan.hash import EMPTY_HASH, choose_plan_key
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.redaction import MaskingRules
from foretell.terraform.plan.result import PlanResult, make_plan_result
from foretell.terraform.plan.stack_result import (
    StackOutcome,
    StackRun,
    add_encryption_change,
    add_stack_facts,
)
from foretell.terraform.stack import Stack
from foretell.terraform.terragrunt.copy import EXCLUDED
from foretell.text.nested import find_maps, get_map

if TYPE_CHECKING:
    from foretell.terraform.local.transfer import PlanTransfer

_PROVIDER_RETENTION: Final = timedelta(days=14)
_NESTED_KEYS: Final = ("repository", "backendConfig")
_SERVER_NOTE: Final = (
    "this plan reads other stacks' states as they are now. Only `foretell plan --local` uses their "
    "planned outputs"
)


class TerraformAgent(Agent):
    """Compare the configuration with the state. The agent writes only to its own directories."""

    type = "terraform"
    timeout = timedelta(minutes=30)
    has_peers = True
    detects_drift = True
    config_reader = CONFIG
    code_keys = frozenset(
        {"repository.path", "workspace", "varFiles", "dependsOn"}
        | {"backendConfig", "backendConfig.*", "backendFiles", "vars", "vars.*"}
    )

    def __init__(self, tools: AgentTools) -> None:
        self._tools, cache = tools, tools.settings.cache_dir
        self._plans = RunningPlans(cache / "terraform" / "plans")
        self._providers = ProviderCache(cache / "terraform" / "providers")
        self.runner = StackRunner(tools, self._plans, self._providers)
        self._slots = PlanSlots()
        self._peers: Sequence[DispatchContext] = ()
        self._schedules: dict[InvocationId, asyncio.Task[StackSchedule]] = {}
        self._phases: dict[InvocationId, PhaseTimer] = {}

    def set_peers(self, contexts: Sequence[DispatchContext]) -> None:
        """Remember the stacks among which `plan` looks for upstreams."""
        self._peers = [context for context in contexts if context.mode is ComparisonMode.REVISIONS]

    def find_config_errors(self, config: JsonObject, *, partial: bool) -> Sequence[FieldError]:
        """Return the errors in `config`; see `docs/reference/agents.md`."""
        return CONFIG.find_errors(config, partial=partial)

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        """Run the whole plan. Never returns Pending, because no other worker could resume it."""
        settings = self._tools.settings
        directories = settings.get(TerraformSettings)
        if settings.in_pipeline and directories.save_terraform:
            return await self._save(context, self._open_transfer(directories.save_terraform))
        if settings.in_pipeline and directories.load_terraform:
            return await self._load(context, self._open_transfer(directories.load_terraform))
        return await self._plan_and_report(context)

    async def compare_with_target_branch(self, context: DispatchContext) -> Done | None:
        """Compare the stack's inputs, without running Terraform."""
        return EQUAL_INPUTS if await has_equal_inputs(context, self._tools) else None

    async def close(self) -> None:
        """Stop the plans of upstreams that no invocation waits for."""
        schedules = await asyncio.gather(*set(self._schedules.values()), return_exceptions=True)
        for schedule in schedules:
            if isinstance(schedule, StackSchedule):
                await schedule.close()

    async def abandon(self, context: DispatchContext, state: JsonObject | None) -> None:
        """Stop the plan if it runs on this machine. If its worker died, remove its directory."""
        await self._plans.stop(context.invocation_id)

    async def sweep(
        self, config: JsonObject, older_than: timedelta, live: frozenset[InvocationId]
    ) -> Leftovers:
        """Remove directories that abandoned plans left on this machine, and unused providers."""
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

        side, config = context.side, protect_vars(context.side.agent_config)
        nested = {key: omit_references(get_map(config, key)) for key in _NESTED_KEYS}
        side = replace(side, agent_config={**omit_references(config), **nested})
        return CONFIG.read((await CONFIG.resolve(side, self._tools, context.workspace_id)).value)

    async def _plan_and_report(self, context: DispatchContext) -> Done:
        outcome, changed_files = await self._find_outcome(context)
        done = await self._report(context, outcome, ())
        phases = self._phases.pop(context.invocation_id, None)
        return replace(
            done, changed_files=changed_files, phases=phases.list_phases() if phases else ()
        )

    async def _find_outcome(
        self, context: DispatchContext
    ) -> tuple[StackOutcome, tuple[str, ...] | None]:
        """Return the stack's outcome, and those of its files that the change touches."""
        try:
            with limit_attempts(context.attempt, is_local=self._tools.settings.is_local):
                if all(peer.invocation_id != context.invocation_id for peer in self._peers):
                    return await self._plan_standalone(context), None
                schedule = await self._get_schedule(context)
                name = schedule.stacks.names[context.invocation_id]
                return await schedule.take_outcome(name), schedule.stacks.stacks[name].changed_files
        except AgentRejected as error:
            if error.reason == EXCLUDED:
                return StackOutcome(None, (error.message,)), None
            if isinstance(error.__cause__, UpstreamUnavailableError):
                diagnostic = Diagnostic(Reason.OTHER_STACK, error.__cause__.message)
                return StackOutcome(diagnostics=(diagnostic,)), None
            raise

    async def _plan_standalone(self, context: DispatchContext) -> StackOutcome:
        run = await self._start_run(context, UpstreamEffect())
        reads_state = not self._tools.settings.is_local and REMOTE_STATE.encode() in run.document
        return StackOutcome(run, (_SERVER_NOTE,) if reads_state else ())

    async def _get_schedule(self, context: DispatchContext) -> StackSchedule:
        async def create() -> StackSchedule:
            stacks = await read_stacks(self._peers, self._tools)
            plans_all = await self._plans_all(context)
            return StackSchedule(stacks, self._tools, self._start_run, plans_all=plans_all)

        task = self._schedules.get(context.invocation_id)
        if task is None or (task.done() and task.exception()):
            task = asyncio.create_task(create())
            self._schedules |= {peer.invocation_id: task for peer in self._peers}
        return await asyncio.shield(task)

    async def _plans_all(self, context: DispatchContext) -> bool:
        """Without a change to review, a plan compares all stacks with their states."""
        if context.plans_all or context.revisions is None:
            return True
        base, head = context.revisions
        if head.revision:
            return head.revision == base.revision
        return not (await CheckoutProvider(self._tools.settings).compare(base, head)).files

    async def _start_run(self, context: DispatchContext, effect: UpstreamEffect) -> StackRun:
        return await self._plans.run(context.invocation_id, self._run(context, effect))

    async def _run(self, context: DispatchContext, effect: UpstreamEffect) -> StackRun:
        tools, phases = self._tools, PhaseTimer(self._tools.clock)
        phases.begin("checkout")
        is_saved = (
            tools.settings.in_pipeline and tools.settings.get(TerraformSettings).save_terraform
        )
        if is_saved:
            reject_readable_plan_key(context.side, tools)
        prepared = await prepare_side(
            context, context.side, tools, ("planKey",) if is_saved else ()
        )
        references = prepared.secrets
        prepared = replace(prepared, secrets=references | effect.secrets)
        with mask_errors(prepared.config_secrets):
            if not is_saved:
                await self._require_isolation(prepared.config)
            stack = await self.runner.check_out(context, prepared)
            environment = await self.runner.make_environment(context, prepared, stack)
            phases.begin("queue")
            async with self._slots.acquire():
                phases.begin("plan")
                upstreams = list(effect.changed.values())
                run = await self.runner.run(context, prepared, stack, environment, upstreams)
        self._phases[context.invocation_id] = phases
        return replace(run, references=references)

    async def _report(
        self, context: DispatchContext, outcome: StackOutcome, omitted_keys: Sequence[str]
    ) -> Done:
        """Return the masked result. `omitted_keys` are those of the config that this job lacks."""
        if outcome.run is None:
            empty = KindResult(PLAN_KIND, "", "", None if outcome.diagnostics else False)
            is_affected = bool(outcome.notes or outcome.diagnostics)
            return Done(
                (empty,),
                notes=outcome.notes,
                diagnostics=outcome.diagnostics,
                is_affected=is_affected,
            )
        prepared = await prepare_side(context, context.side, self._tools, omitted_keys)
        with mask_errors(prepared.config_secrets):
            stack = await self.runner.check_out(context, prepared)
            plan_result = await self._make_result(context, prepared, stack, outcome.run)
            files = await check_out_tree(context, context.side, prepared.config, self._tools)
        compared = ComparedRevisions(proposed_commit=files.commit, merged_into=files.merged_into)
        has_key = prepared.config.plan_key is not None and not omitted_keys
        warnings = [NOT_ISOLATED] if has_key and not await self.runner.can_isolate() else []
        done = Done(
            (plan_result.result,),
            notes=(*warnings, *outcome.notes, *plan_result.notes),
            diagnostics=(*outcome.diagnostics, *plan_result.diagnostics),
            compared=compared,
            apply_command=prepared.format_apply_command(),
        )
        if not outcome.diagnostics:
            return done
        result = replace(plan_result.result, has_changes=plan_result.result.has_changes or None)
        return replace(done, results=(result,), is_input_complete=False)

    async def _save(self, context: DispatchContext, transfer: "PlanTransfer") -> Unsupported:
        """Run Terraform without the plan key, and save its plan or its error for another job."""
        try:
            outcome, _ = await self._find_outcome(context)
            stack = await self._check_out_without_secrets(context)
            await asyncio.to_thread(transfer.save, context, stack, outcome)
        except (AgentRejected, MachineFailure) as error:
            transfer.save_error(context, error.message)
            raise
        return Unsupported("the plan is saved for the job that comments")

    async def _load(self, context: DispatchContext, transfer: "PlanTransfer") -> Done:
        """Return the result of a saved plan. This job has none of Terraform's credentials."""
        stack = await self._check_out_without_secrets(context)
        outcome = await asyncio.to_thread(transfer.load, context, stack)
        target = await read_target_stack(context, self._tools)
        if outcome == StackOutcome() and target.is_changed:
            raise AgentRejected("the stack changes, but the job that runs Terraform didn't plan it")
        done = await self._report(context, outcome, ("env", "backendConfig"))
        return replace(done, changed_files=target.changed_files)

    async def _check_out_without_secrets(self, context: DispatchContext) -> Stack:
        omitted_keys = "planKey", "env", "backendConfig"
        prepared = await prepare_side(context, context.side, self._tools, omitted_keys)
        with mask_errors(prepared.config_secrets):
            return await self.runner.check_out(context, prepared)

    def _open_transfer(self, directory: Path) -> "PlanTransfer":
        from foretell.terraform.local.transfer import PlanTransfer  # slow to import

        secret = self._tools.settings.get(TerraformSettings).transfer_key
        key = secret.get_secret_value().encode() if secret else b""
        if len(key) < MIN_KEY_BYTES:
            raise AgentRejected(
                f"FORETELL_TRANSFER_KEY is missing, or shorter than {MIN_KEY_BYTES} bytes. Create "
                "one with `openssl rand -hex 32`, and set it in both jobs"
            )
        return PlanTransfer(directory.absolute(), key)

    async def _require_isolation(self, config: TerraformConfig) -> None:
        """Warn if Terraform can read Foretell's secrets. In a job that comments, raise instead."""
        settings = self._tools.settings
        if settings.in_pipeline:
            reject_forge_tokens(config)
        if await self.runner.can_isolate():
            return
        if settings.in_pipeline:
            raise AgentRejected(
                f"{NOT_ISOLATED}. Run Terraform in a job of its own: give the action the input "
                "`save-terraform` there, and `load-terraform` in this job. Without the action, "
                "set FORETELL_SAVE_TERRAFORM and FORETELL_LOAD_TERRAFORM"
            )
        if not settings.is_local:
            get_log().warning("terraform.not_isolated", reason=NOT_ISOLATED)

    async def _make_result(
        self, context: DispatchContext, prepared: PreparedSide, stack: Stack, run: StackRun
    ) -> PlanResult:
        """Return the masked result. With `planKey`, it has an approval for `foretell apply`."""
        tools, plan_key = self._tools, prepared.config.plan_key
        key = choose_plan_key(plan_key, tools.secret_key, context)
        rules = MaskingRules(get_name_patterns(context.compare), prepared.secrets | run.secrets)
        rules = replace(rules, references=prepared.secrets | run.references)
        scope = None if plan_key is None else stack.scope
        # A server doesn't plan a repository's Terraform.
        is_local = context.mode is ComparisonMode.REVISIONS
        read = await tools.isolation.run(_read_run, run, key, rules, scope, is_local=is_local)
        if read.fingerprint:
            arguments = read.result.result.approval, read.fingerprint, key.secret
            await asyncio.to_thread(save_fingerprint, tools.settings.cache_dir, *arguments)
        return read.result.with_severities(context.compare)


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
        if run.base.changes_encryption:
            plan = add_encryption_change(plan)
        plan_result = make_plan_result(
            plan, key=key, rules=rules, exit_code=run.exit_code, unguarded=run.base.unguarded
        )
    except InvalidRequest as error:
        raise AgentRejected(f"the plan can't be read: {error}") from error
    if plan_result.errored:
        raise AgentRejected("the plan failed and is incomplete: run it again")
    plan_result = add_stack_facts(plan_result, plan, run, rules)
    result = plan_result.result
    secrets = rules.secrets | (result.unmasked.secrets if result.unmasked else frozenset())
    warnings = format_warnings(run.warnings, Secrets(rules.names, secrets).mask_text, rules.names)
    plan_result = replace(plan_result, notes=(*plan_result.notes, *warnings))
    if file_scope is None or result.content_hash in ("", EMPTY_HASH):
        return _ReadRun(plan_result)
    scope = make_scope(plan, file_scope, run.installation, run.lineage)
    approval = compute_approval(plan, key.secret, scope)
    content_hash = approval if is_local else result.content_hash
    result = replace(result, approval=approval, content_hash=content_hash)
    fingerprint = make_fingerprint(plan, key.secret, rules, scope) if is_local else None
    return _ReadRun(replace(plan_result, result=result), fingerprint)
