"""Run Terraform for one target. This is the interface for the agent and for `foretell apply`.

A caller takes three steps:

    stack = await runner.check_out(context, prepared)
    environment = await runner.make_environment(context, prepared, stack, may_download=True)
    run = await runner.run(context, prepared, stack, environment)

`environment.py` chooses and confines the executable, `planner.py` runs the plan, and
`base_comparison.py` and `base_plan.py` compare it with the base revision. `foretell apply` shares
the first two steps, so it gets the same files, executable and variables as a plan.
"""

from collections.abc import Sequence

from foretell.engine.agent.interface import AgentTools
from foretell.frozen import replace
from foretell.model.inputs.dispatch import DispatchContext
from foretell.terraform.cli_agent.base_comparison import BaseComparer, changes_encryption
from foretell.terraform.cli_agent.base_plan import BasePlanner
from foretell.terraform.cli_agent.commands import PlanEnvironment
from foretell.terraform.cli_agent.environment import EnvironmentMaker
from foretell.terraform.cli_agent.plan_slots import PlanSlots
from foretell.terraform.cli_agent.planner import StackPlanner
from foretell.terraform.cli_agent.providers import ProviderCache
from foretell.terraform.cli_agent.running_plans import RunningPlans
from foretell.terraform.cli_agent.side import PreparedSide, check_out_stack
from foretell.terraform.graph.outputs import PlannedOutputs
from foretell.terraform.plan.stack_result import StackRun
from foretell.terraform.stack import Stack


class StackRunner:
    """Plans stacks. If a command fails, a method raises ForetellError with Terraform's message."""

    def __init__(
        self, tools: AgentTools, plans: RunningPlans, providers: ProviderCache, slots: PlanSlots
    ) -> None:
        self.tools = tools
        self._slots = slots
        self._planner = StackPlanner(tools, plans, providers)

    async def check_out(self, context: DispatchContext, prepared: PreparedSide) -> Stack:
        """Return the stack to plan: the head's, or the base's if the change removes the target."""
        return await check_out_stack(context, context.side, prepared.config, self.tools)

    async def make_environment(
        self, context: DispatchContext, prepared: PreparedSide, stack: Stack, *, may_download: bool
    ) -> PlanEnvironment:
        """Check the stack's files, find the executables, and decide what they can access."""
        maker = self._get_maker(context, prepared, may_download=may_download)
        await maker.check_files(stack)
        return await maker.make(stack, prepared.config.bin)

    def _get_maker(
        self, context: DispatchContext, prepared: PreparedSide, *, may_download: bool
    ) -> EnvironmentMaker:
        provider_cache = self._planner.providers.directory
        return EnvironmentMaker(context, prepared, self.tools, provider_cache, may_download)

    async def run(
        self,
        context: DispatchContext,
        prepared: PreparedSide,
        stack: Stack,
        environment: PlanEnvironment,
        *,
        upstreams: Sequence[PlannedOutputs] = (),
    ) -> StackRun:
        """Plan the stack, and compare it with the base. The result has unmasked secrets.

        Args:
            upstreams: The planned outputs of the changed stacks whose outputs this one reads.
        """
        maker = self._get_maker(context, prepared, may_download=True)
        base_planner = BasePlanner(
            self._planner,
            self._slots,
            context,
            head_stack=stack,
            head_cli=environment.cli,
            maker=maker,
            upstreams=upstreams,
        )
        comparer = BaseComparer(
            self._planner,
            context,
            head=prepared,
            head_stack=stack,
            environment=environment,
            maker=maker,
        )
        async with base_planner.start() as base_plan:
            run = await self._planner.plan(
                context, prepared.config, stack, environment, upstreams=upstreams
            )
            base = await comparer.compare(run)
            secrets = run.secrets | prepared.secrets | base.secrets
            run = replace(run, base=base.comparison, secrets=secrets)
            return replace(run, base=await base_plan.compare(run))

    async def list_state(
        self,
        context: DispatchContext,
        prepared: PreparedSide,
        stack: Stack,
        environment: PlanEnvironment,
    ) -> list[str] | None:
        """Return the unmasked addresses in the stack's state, or None if it can't be read."""
        return await self._planner.list_state(context, prepared.config, stack, environment)

    async def changes_encryption(self, context: DispatchContext, stack: Stack) -> bool:
        """Return whether OpenTofu would encrypt the stack's state differently than on the base."""
        return await changes_encryption(context, stack, self.tools)
