"""Find the targets of a stack in the repository's inventory, to evaluate their rules again."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from posixpath import join, normpath

from foretell.cli.repository import warn_about_old_name
from foretell.discovery.inventory_pair import RevisionInventories
from foretell.discovery.revisions import RepositoryRevision, read_inventories
from foretell.engine.in_memory import PlanRunner
from foretell.engine.local import open_runner
from foretell.engine.outcomes.rules import PolicyGate
from foretell.engine.steps.fan_out import build_targets
from foretell.engine.steps.submit import Submission, make_plan
from foretell.errors import AgentError
from foretell.inventory.identity import make_workspace_id
from foretell.inventory.load.schema import DEFAULT_FILE
from foretell.inventory.locator import InventoryLocator
from foretell.model.context import AgentRef, Checkout, DispatchContext, Side, Version
from foretell.model.inventory import Policy
from foretell.model.plan import AgentId, InvocationId, PlanId, PlanRequest, WorkspaceId
from foretell.model.result import Done, KindResult
from foretell.model.verdict import Verdict
from foretell.planning.local import read_origin
from foretell.system.ids import new_id
from foretell.system.settings import Settings
from foretell.system.tree import WORKTREE, safe_join
from foretell.terraform.local.agent import TerraformAgent
from foretell.terraform.local.config import TerraformConfig
from foretell.terraform.plan.approval import DEFAULT_WORKSPACE, StateBackend
from foretell.terraform.stack import Stack


@dataclass(frozen=True, slots=True)
class StackTarget:
    """A target that plans the stack. `config` has no secrets, and is None if it's invalid."""

    context: DispatchContext
    config: TerraformConfig | None

    def may_use(self, backend: StateBackend, stack: Stack | None) -> bool:
        """Return whether the target's config agrees with the inputs of an apply."""
        if self.config is None or stack is None:
            return True
        config, location = self.config, backend.location
        var_files = tuple(normpath(join(stack.module, name)) for name in config.var_files)
        names = location.keys() & config.backend_config.keys()
        return (
            (config.workspace or DEFAULT_WORKSPACE) == backend.workspace
            and var_files == stack.var_files
            and all(config.backend_config[name] == location[name] for name in names)
        )


@dataclass(frozen=True, slots=True)
class StackRules:
    """The targets of one stack, and the inventory's policies. `gate` is None if there are none."""

    targets: Sequence[StackTarget] = ()
    policies: Sequence[Policy] = ()
    gate: PolicyGate | None = None

    def find_target(self, stack: Stack, backend: StateBackend) -> StackTarget | None:
        """Return the target that an apply is for, or None if that isn't clear from its inputs."""
        matching = [x for x in self.targets if x.config and x.may_use(backend, stack)]
        return matching[0] if len(matching) == 1 else None

    async def evaluate(
        self, stack: Stack | None, result: KindResult, backend: StateBackend
    ) -> list[Verdict]:
        """Return the verdicts for the targets that agree with the apply, or else for all targets.

        A stack without a target, such as a removed one, gets the policies without a selector.
        """
        if self.gate is None:
            return []
        done = Done((result,))
        if not self.targets:
            policies = [policy for policy in self.policies if not policy.selector]
            return list(await self.gate.evaluate(policies, _make_unlisted_context(), done))
        matching = [target for target in self.targets if target.may_use(backend, stack)]
        has_match = any(target.config for target in matching)
        return [
            verdict
            for target in (matching if has_match else self.targets)
            for verdict in await self.gate.evaluate(self.policies, target.context, done)
        ]


def make_locator(root: Path, file: Path | None) -> InventoryLocator:
    """Look for the inventory at `file`, or else at the top and then in the current directory."""
    if file:
        return InventoryLocator((file.resolve().relative_to(root),))

    paths = [Path(DEFAULT_FILE)]
    if Path.cwd().is_relative_to(root):
        paths.append(Path.cwd().relative_to(root) / DEFAULT_FILE)
    return InventoryLocator(tuple(paths))


@asynccontextmanager
async def open_stack_rules(
    settings: Settings, root: Path, tree: Path, directory: Path, locator: InventoryLocator
) -> AsyncIterator[StackRules]:
    """Yield the rules for the root module `directory`. `tree` is a copy of the work tree `root`.

    Raises ForetellError if the inventory is invalid.
    """
    locator = locator.narrow(root)
    warn_about_old_name(locator, root)
    file = locator.find(tree) or locator.find(root)  # the copy lacks a file that git ignores
    if file is None:
        yield StackRules()
        return
    revision = RepositoryRevision(WORKTREE, tree, file)
    inventories = read_inventories(revision, revision, await read_origin(root))
    policies = inventories.merge_policies()
    async with open_runner(settings, has_rules=bool(policies)) as runner:
        module = (tree / directory.relative_to(root)).resolve()
        targets = [
            target
            async for target in _list_terraform_targets(runner, inventories, tree)
            if not target.config or safe_join(tree, target.config.repository.path) == module
        ]
        gate = PolicyGate(runner.validator, runner.selectors) if runner.validator else None
        yield StackRules(targets, policies, gate)


async def _list_terraform_targets(
    runner: PlanRunner, inventories: RevisionInventories, tree: Path
) -> AsyncIterator[StackTarget]:
    agent, checkout = runner.agents.find(TerraformAgent.type), Checkout(str(tree), "")
    assert isinstance(agent, TerraformAgent), "it's a built-in agent"
    workspace_id = make_workspace_id(inventories.head.workspace)
    for inputs in inventories.make_plan_inputs(checkout, checkout):
        submission = Submission(workspace_id, inputs.deployment.id, PlanRequest(WORKTREE))
        plan = make_plan(submission, PlanId(new_id()), runner.clock.now(), runner.limits)
        for target in await build_targets(plan, inputs, runner.agents, runner.selectors):
            for context in (invocation.context for invocation in target.invocations):
                if context and context.agent.type == agent.type:
                    try:
                        yield StackTarget(context, await agent.read_public_config(context))
                    except AgentError:
                        yield StackTarget(context, None)


def _make_unlisted_context() -> DispatchContext:
    agent = AgentRef(AgentId(""), "", TerraformAgent.type)
    side = Side(Version(WORKTREE), {}, {}, {}, {}, {})
    return DispatchContext(InvocationId(""), PlanId(""), WorkspaceId(""), agent, side, None)
