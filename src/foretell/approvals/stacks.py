"""Find the stacks of two commits, and apply one with its config from the inventory."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Final

from foretell.approvals.protection import StackIdentity
from foretell.approvals.schedule import (
    Graph,
    ShownPlan,
    StackProgress,
    StackState,
    format_stack_name,
    name_stacks,
)
from foretell.discovery.inventory_pair import RevisionInventories, rank_environment
from foretell.discovery.repository import RepositoryOrigin
from foretell.discovery.revisions import RepositoryRevision, load_revision, read_inventories
from foretell.engine.agent.errors import mask_errors
from foretell.engine.in_memory import PlanRunner
from foretell.engine.outcomes.rules import PolicyGate
from foretell.errors import AgentError, AgentRejected, ForetellError, InvalidRequest
from foretell.inventory.load import LoadedInventory
from foretell.inventory.locator import InventoryLocator
from foretell.model.approvers import ApproverRule
from foretell.model.context import Checkout, DispatchContext
from foretell.model.inventory import Policy
from foretell.model.plan import PlanRequest, PlanStatus
from foretell.model.result import Done, KindResult
from foretell.model.verdict import Verdict
from foretell.secrets.names import get_name_patterns
from foretell.system.checkout_provider import CheckoutProvider
from foretell.system.tree import safe_join
from foretell.terraform.driver import EXIT_CODE_CHANGES
from foretell.terraform.execution.approved import (
    NO_STATE,
    ApplyOutcome,
    ApplyPermit,
    ApprovedApply,
    MergedStack,
    UnapprovedPlan,
    apply_approved,
)
from foretell.terraform.execution.masking import Masker
from foretell.terraform.execution.operations import Operation, RunControl, RunRequest
from foretell.terraform.execution.progress import LOCK_ERROR
from foretell.terraform.execution.result import ErrorKind, RunnerStep, RunResult
from foretell.terraform.execution.summary import describe_apply_counts
from foretell.terraform.local.agent import TerraformAgent
from foretell.terraform.local.runs import StackRunner
from foretell.terraform.local.side import PreparedSide, prepare_side, reject_forge_tokens
from foretell.terraform.local.stacks import read_stacks
from foretell.terraform.plan.approval import StateBackend
from foretell.terraform.plan.redaction import MaskingRules
from foretell.terraform.plan.result import make_plan_result
from foretell.terraform.plan.stack_result import StackRun, add_stack_facts
from foretell.terraform.terragrunt.copy import EXCLUDED, UNSUPPORTED
from foretell.text.wording import join_names

_MAX_LISTED: Final = 15
_LOCK_HINT: Final = (
    "The state is locked, by a running apply or by one that was killed. If none is running, "
    "import the resources that it created but didn't save, release the lock with `force-unlock ID` "
    "in the stack's directory, and run the job again."
)


@dataclass(frozen=True, slots=True)
class MergedTarget:
    """A stack to apply. `sensitive_outputs` names those of the stacks that it reads.

    `rank` is the position of its environment, if it has one. With `problems`, it's refused.
    `ambiguity_if_no_state` is that of `TargetStack`.
    """

    context: DispatchContext
    sensitive_outputs: frozenset[str]
    identity: StackIdentity
    rank: int | None = None
    problems: Sequence[str] = ()
    ambiguity_if_no_state: str = ""

    @property
    def is_removed(self) -> bool:
        """Whether the stack is to be destroyed, from the files of the base."""
        return self.context.proposed is None


@dataclass(frozen=True, slots=True)
class ComparedStacks:
    """The stacks of two commits, by name.

    `order` says what to apply first, and `readers` which stacks read each one. `changed` have other
    files or config. `heirs` says which stack has taken over the state of a removed one.
    """

    targets: Mapping[str, MergedTarget]
    order: Graph
    readers: Graph
    changed: frozenset[str]
    heirs: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class MergedRepository:
    """The clone at `root`.

    The commits are on a protected branch, so they're trusted like a user's own files.
    """

    root: Path
    origin: RepositoryOrigin
    locator: InventoryLocator
    runner: PlanRunner

    @property
    def stack_runner(self) -> StackRunner:
        """The runner of the agent `terraform`."""
        agent = self.runner.agents.find(TerraformAgent.type)
        assert isinstance(agent, TerraformAgent), "it's a built-in agent"
        return agent.runner

    async def read_policies(self, commit: str) -> Sequence[Policy]:
        """Return the policies of a commit. Raises ForetellError."""
        return load_revision(await self._check_out(commit)).inventory.policies

    async def read_approvers(self, commit: str) -> Sequence[ApproverRule]:
        """Return the approver rules of a commit. Raises ForetellError."""
        return load_revision(await self._check_out(commit)).approvers

    async def compare(self, base: str, head: str) -> ComparedStacks:
        """Return the stacks of both commits, without running Terraform. Raises ForetellError."""
        contexts, inventory = await self._list_contexts(base, head)
        stacks = await read_stacks(contexts, self.stack_runner.tools, only_targets=True)
        unique = name_stacks([_identify(stack.context) for stack in stacks.stacks.values()])
        graph, names = stacks.graph, dict(zip(stacks.stacks, unique, strict=True))
        readers: dict[str, list[str]] = {name: [] for name in unique}
        targets = {}
        for key, name in names.items():
            upstreams = [graph.nodes[link.upstream] for link in graph.list_all_links(key)]
            sensitive = {output for node in upstreams for output in node.interface.sensitive}
            stack = stacks.stacks[key]
            environment = str(stack.context.side.environment["name"])
            interface = stack.interface
            targets[name] = MergedTarget(
                stack.context,
                frozenset(sensitive),
                identity=StackIdentity(environment, interface.address, interface.backend_settings),
                rank=rank_environment(inventory, environment),
                problems=stack.problems,
                ambiguity_if_no_state=stack.ambiguity_if_no_state,
            )
            for node in upstreams:
                readers[names[node.name]].append(name)
        order = graph.list_predecessors()
        labels = {key: format_stack_name(name, self.origin.name) for key, name in names.items()}
        heirs = {
            name: f"{labels[heir]} {'now has' if is_certain else 'may now have'} its state"
            for key, name in names.items()
            for heir, is_certain in stacks.find_heirs(key).items()
        }
        return ComparedStacks(
            targets,
            {names[key]: [names[earlier] for earlier in order[key]] for key in order},
            readers,
            frozenset(names[key] for key, node in graph.nodes.items() if node.is_changed),
            heirs,
        )

    async def _list_contexts(
        self, base: str, head: str
    ) -> tuple[list[DispatchContext], LoadedInventory]:
        revisions = await self._check_out(base), await self._check_out(head)
        read = partial(read_inventories, *revisions, self.origin)
        inventories = read(trusts_head=True)
        contexts = await self._fan_out(inventories, base, head)
        # The head may have dropped the setting that enabled a stack, along with the stack.
        if inventories.base.discovery != inventories.head.discovery:
            known = set(map(_identify, contexts))
            others = await self._fan_out(read(), base, head)
            contexts += (
                item for item in others if not item.proposed and _identify(item) not in known
            )
        return contexts, inventories.head

    async def _fan_out(
        self, inventories: RevisionInventories, base: str, head: str
    ) -> list[DispatchContext]:
        checkouts, contexts = (Checkout(str(self.root), base), Checkout(str(self.root), head)), []
        for inputs in inventories.make_plan_inputs(*checkouts):
            plan = await self.runner.prepare(inventories.head.workspace, PlanRequest(head), inputs)
            if plan.plan.status is PlanStatus.FAILED:
                raise InvalidRequest(f"{inputs.deployment.name}: {plan.plan.message}")
            contexts += plan.list_contexts()
        return [context for context in contexts if context.agent.type == TerraformAgent.type]

    async def _check_out(self, commit: str) -> RepositoryRevision:
        checkouts = CheckoutProvider(self.stack_runner.tools.settings)
        directory = await checkouts.check_out(Checkout(str(self.root), commit))
        return RepositoryRevision(commit[:12], directory, self.locator.find(directory))


@dataclass(frozen=True, slots=True)
class StackApplier:
    """Applies stacks. Terraform gets the same variables as in a plan, and no others."""

    repository: MergedRepository
    policies: Sequence[Policy]
    control: RunControl
    lock_timeout: timedelta
    allows_provisioners: bool = False

    async def apply(self, target: MergedTarget, permit: ApplyPermit) -> StackProgress | ShownPlan:
        """Plan a stack, and apply it if the permit covers that. Errors are results."""
        context, tools = target.context, self.repository.stack_runner.tools
        try:
            prepared = await prepare_side(context, context.side, tools)
            with mask_errors(prepared.secrets):
                outcome, rules = await self._run(target, prepared, permit)
        except ForetellError as error:
            if isinstance(error, AgentError) and error.reason == UNSUPPORTED:
                return StackProgress(StackState.SKIPPED, f"{error.message}: apply it yourself")
            return StackProgress(StackState.FAILED, error.message)
        if outcome.unapproved:
            return _show_plan(outcome.unapproved, rules, prepared.format_apply_command())
        progress = describe_result(outcome.result, outcome.completed)
        return replace(progress, remaining=outcome.remaining)

    async def _run(
        self, target: MergedTarget, prepared: PreparedSide, permit: ApplyPermit
    ) -> tuple[ApplyOutcome, MaskingRules]:
        runner, context, config = self.repository.stack_runner, target.context, prepared.config
        reject_forge_tokens(config)
        if target.problems:
            raise AgentRejected(target.problems[0])
        assert config.plan_key is not None, "the repository has a key"
        stack = await runner.check_out(context, prepared)
        environment = await runner.make_environment(context, prepared, stack)
        cli, unit_tools = environment.cli, environment.unit_tools
        rules = MaskingRules(get_name_patterns(context.compare), prepared.secrets)
        masker = Masker(prepared.variables, rules, target.sensitive_outputs)
        for name, text in stack.read_directory(stack.module).items():
            if ".tfvars" in name:
                masker.add_input_file(text)
        for name in stack.var_files:
            masker.add_input_file((stack.tree / name).read_text("utf-8", "replace"))
        options = config.variable_options
        directory = safe_join(self.repository.root, stack.module)
        directory.mkdir(parents=True, exist_ok=True)  # for a state that Terraform can't save
        apply = ApprovedApply(
            "",
            config.plan_key.encode(),
            cli.path,
            directory,
            stack,
            {"GIT_SSH_COMMAND": "ssh -o BatchMode=yes", **prepared.variables},
            RunRequest(
                Operation.APPLY,
                self.lock_timeout,
                plan_options=options if context.proposed else (*options, "-destroy"),
                apply_options=options if cli.needs_var_files_on_apply else (),
                early_variables=options if cli.evaluates_variables_early else (),
            ),
            partial(self._evaluate_rules, context),
            private_files=prepared.secret_files,
            allows_provisioners=self.allows_provisioners,
            merged=MergedStack(
                permit,
                stack.backend_config,
                config.workspace,
                target.ambiguity_if_no_state,
                await runner.changes_encryption(context, stack),
            ),
            terragrunt=unit_tools.terragrunt if unit_tools else None,
        )
        (name,) = name_stacks([_identify(context)])  # the lines of parallel stacks alternate
        label = format_stack_name(name, self.repository.origin.name)
        control = replace(self.control, log=lambda line: self.control.log(f"{label}: {line}"))
        outcome = await apply_approved(apply, runner.tools.settings, masker, control)
        return outcome, masker.rules

    async def _evaluate_rules(
        self, context: DispatchContext, result: KindResult, _: StateBackend
    ) -> Sequence[Verdict]:
        runner = self.repository.runner
        assert runner.validator is not None, "the runner was opened with rules"
        gate = PolicyGate(runner.validator, runner.selectors)
        return await gate.evaluate(self.policies, context, Done((result,)))


def _identify(context: DispatchContext) -> tuple[str, str, str, str]:
    side = context.side
    parts = side.deployment["slug"], side.environment["name"], side.resource["identifier"]
    return str(parts[0]), str(parts[1]), str(parts[2]), context.agent.name


def _show_plan(unapproved: UnapprovedPlan, rules: MaskingRules, apply_command: str) -> ShownPlan:
    plan, run = unapproved.plan, StackRun(EXIT_CODE_CHANGES, b"", unapproved.installation, "")
    shown = add_stack_facts(make_plan_result(plan, rules=rules), plan, run, rules)
    findings = (finding.message.partition("\n")[0] for finding in shown.result.findings)
    return ShownPlan(
        unapproved.digests,
        shown.result.diff or "",
        (*findings, *shown.notes),
        changes_outputs=not all(output.is_no_op for output in plan.outputs),
        apply_command=apply_command,
    )


def describe_result(result: RunResult, completed: Sequence[str] = ()) -> StackProgress:
    """Return what has become of a stack whose plan needed no further approval."""
    if error := result.error:
        if error.step == NO_STATE:
            return StackProgress(StackState.GUESSED, error.tail)
        if error.step == EXCLUDED:
            return StackProgress(StackState.SKIPPED, error.tail)
        hint = _LOCK_HINT if LOCK_ERROR in error.tail else ""
        if error.kind is ErrorKind.INTERRUPTED:
            hint = f"The job was stopped during the step {error.step}."
        done = f"Done before the error: {join_names(completed, _MAX_LISTED)}" if completed else ""
        detail = "\n\n".join(filter(None, (hint, done, error.tail))).strip()
        return StackProgress(StackState.FAILED, detail, not any(map(_may_lose_state, result.steps)))
    if all(step.name != "apply" for step in result.steps):
        return StackProgress(StackState.UP_TO_DATE)
    counts = describe_apply_counts(result.changes) if result.changes else ""
    return StackProgress(StackState.APPLIED, counts)


def _may_lose_state(step: RunnerStep) -> bool:
    if step.name == "apply":  # a step that exceeds a limit is killed, and has no duration
        return step.exit not in (0, 1) or not step.seconds
    return step.name == "state-push" and step.exit != 0
