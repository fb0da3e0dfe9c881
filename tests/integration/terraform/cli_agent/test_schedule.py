"""Which stacks a change affects, and what an upstream's plan means for its readers."""

import asyncio
import json
import shutil
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentError, AgentRejected, AgentUnavailable
from foretell.frozen import replace
from foretell.model.inputs.context import Checkout, Revisions
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.plan import InvocationId
from foretell.system.settings import make_settings
from foretell.terraform.cli_agent.commands import locate_planned_state
from foretell.terraform.cli_agent.schedule import StackSchedule
from foretell.terraform.cli_agent.stacks import read_stacks
from foretell.terraform.cli_agent.target_stack import read_target_stack
from foretell.terraform.graph.outputs import UpstreamEffect
from foretell.terraform.plan.approval import StackSetup, StateBackend
from foretell.terraform.plan.stack_result import StackRun
from foretell.testing.agents import agent_tools, make_context, make_side
from tests.support.terraform.stack_repository import NETWORK_MODULE, STACKS, StackRepository

pytestmark = pytest.mark.slow

NETWORK, DATABASE = "live/dev/network", "live/dev/database"
CHANGED = {"actions": ["update"], "before": "a", "after": "b", "after_unknown": False}
UNKNOWN = {"actions": ["update"], "before": "a", "after_unknown": True}
UNPLANNED = "may change, but isn't planned together with this stack"


async def list_state(_: DispatchContext) -> list[str]:
    return []


@dataclass
class Change:
    """Two revisions of the stacks. `plans` has a stack's changed outputs, or else its error."""

    base: StackRepository
    head: StackRepository
    tools: AgentTools
    plans: dict[str, dict[str, Any] | AgentError] = field(default_factory=dict)
    configs: dict[str, dict[str, Any]] = field(default_factory=dict)
    hidden_reads: dict[str, str] = field(default_factory=dict)
    effects: dict[str, UpstreamEffect] = field(default_factory=dict)
    targets: Sequence[str] = STACKS

    async def plan(self, *, plans_all: bool = False) -> dict[str, str]:
        """Return `planned`, `unknown` or `error` for each affected stack, with the notes."""
        stacks = await read_stacks(list(map(self._make_context, self.targets)), self.tools)
        schedule = StackSchedule(stacks, self.tools, self._run, list_state, plans_all=plans_all)
        summary = {}
        for stack in reversed(self.targets):
            try:
                outcome = await schedule.take_outcome(f"live/dev/{stack}")
            except AgentError as error:
                summary[stack] = f"error: {error.message}"
                continue
            if outcome.run or outcome.diagnostics:
                state = "unknown" if outcome.diagnostics else "planned"
                details = [diagnostic.detail for diagnostic in outcome.diagnostics]
                summary[stack] = ": ".join((state, *outcome.notes, *details))
        return summary

    def _make_context(self, stack: str) -> DispatchContext:
        config = {"repository": {"url": ".", "path": f"live/dev/{stack}"}}
        checkouts = Checkout(str(self.base.directory), ""), Checkout(str(self.head.directory), "")
        config |= self.configs.get(stack, {})
        base, head = (make_side(config, checkout=checkout) for checkout in checkouts)
        exists = (self.head.directory / "live/dev" / stack).exists()
        context = make_context("terraform", current=base, proposed=head if exists else None)
        context = replace(context, destroys=not exists)
        return replace(context, invocation_id=InvocationId(stack), revisions=Revisions(*checkouts))

    async def _run(self, context: DispatchContext, effect: UpstreamEffect) -> StackRun:
        stack = context.invocation_id
        self.effects[stack], outputs = effect, self.plans.get(stack, {})
        if isinstance(outputs, AgentError):
            raise outputs
        paths = [] if stack == "dns" else list(map(locate_planned_state, effect.changed.values()))
        paths += [self._locate(self.hidden_reads[stack])] if stack in self.hidden_reads else []
        values = ({"backend": "local", "config": {"path": path}} for path in paths)
        reads = [{"type": "terraform_remote_state", "values": item} for item in values]
        document = {
            "format_version": "1.2",
            "planned_values": {},
            "output_changes": outputs,
            "prior_state": {"values": {"root_module": {"resources": reads}}},
        }
        setup = StackSetup(StateBackend("local", {"path": self._locate(stack)}))
        return StackRun(2, json.dumps(document).encode(), setup, "")

    def _locate(self, stack: str) -> str:
        return f"{self.base.states}/dev/{stack}.tfstate"


@pytest.fixture
async def tools(tmp_path: Path) -> AsyncIterator[AgentTools]:
    settings = make_settings(cache_dir=tmp_path / "cache")
    async with agent_tools(settings, trusted=True, environ={}) as tools:
        yield tools


@pytest.fixture
def change(tmp_path: Path, tools: AgentTools) -> Change:
    """Return a change of the network's module."""
    base, head = (StackRepository(tmp_path / name, tmp_path / "states") for name in "ab")
    for repository in (base, head):
        repository.write_stacks(["dev"])
    head.replace(NETWORK_MODULE, "platform", "infra")
    return Change(base, head, tools)


async def test_a_stack_that_reads_no_changed_output_is_unaffected(change: Change) -> None:
    change.head.write("README.md", "")
    change.head.write("live/dev/dns/prod.tfvars", "")
    change.configs["dns"] = {"env": ["MISSING"]}
    change.plans["network"] = {"owner": CHANGED, "id": UNKNOWN}
    assert await change.plan() == {"network": "planned"}


@pytest.mark.parametrize("name", ["dev.tfvars", "a.auto.tfvars", ".terraform.lock.hcl"])
async def test_variables_and_lock_files_affect_a_stack(change: Change, name: str) -> None:
    for repository in (change.base, change.head):
        repository.write("live/dev/dns/dev.tfvars", "")
    change.configs["dns"] = {"varFiles": ["dev.tfvars"]}
    change.head.write(f"live/dev/dns/{name}", "a = 1")
    assert (await change.plan()).keys() == {"network", "dns"}


async def test_an_unknown_output_is_named_down_the_chain(change: Change) -> None:
    change.plans["network"] = {"subnet": UNKNOWN}
    assert await change.plan() == {
        "network": "planned",
        "database": f"unknown: this stack reads the output `subnet` of {NETWORK}, known only "
        "after that stack is applied",
        "app": f"unknown: this stack depends on {DATABASE}, which has an unknown result",
    }


async def test_the_reader_of_a_failed_stack_is_unknown(change: Change) -> None:
    change.plans["network"] = AgentRejected("no")
    assert (await change.plan())[
        "database"
    ] == f"unknown: this stack depends on {NETWORK}, which failed to plan"


async def test_the_next_attempt_plans_an_unavailable_upstream_again(change: Change) -> None:
    change.plans["network"] = AgentUnavailable("later")
    stacks = await read_stacks(list(map(change._make_context, STACKS)), change.tools)
    schedule = StackSchedule(stacks, change.tools, change._run, list_state, plans_all=False)
    with pytest.raises(AgentUnavailable, match=f"depends on {NETWORK}"):
        await schedule.take_outcome(DATABASE)
    change.plans["network"] = {"subnet": CHANGED}
    for _ in range(2):
        assert (await schedule.take_outcome(DATABASE)).run


async def test_the_reader_of_a_removed_stack_gets_no_outputs(change: Change) -> None:
    shutil.rmtree(change.head.directory / NETWORK)
    change.plans["network"] = {"subnet": {"actions": ["delete"], "before": "a", "after": None}}
    change.plans["database"] = AgentRejected("no attribute subnet")
    assert (await change.plan())["database"] == (
        f"error: no attribute subnet\nThis stack reads the output `subnet` of {NETWORK}, which "
        "will change"
    )
    assert json.loads(change.effects["database"].changed[NETWORK].state)["outputs"] == {}


async def test_the_drift_of_an_unaffected_stack_is_not_handed_over(change: Change) -> None:
    change.plans["database"] = {"endpoint": CHANGED}
    assert await change.plan(plans_all=True) == dict.fromkeys(STACKS, "planned")
    assert not change.effects["app"].changed


async def test_a_plan_that_misses_a_change_is_unknown(change: Change) -> None:
    change.plans["network"] = {"owner": CHANGED}
    change.configs["dns"] = {"dependsOn": ["../network"]}
    summary = await change.plan()
    assert summary["dns"].startswith(f"unknown: may read the output `owner` of {NETWORK}")
    change.configs["dns"], change.hidden_reads["dns"] = {}, "network"
    summary = await change.plan(plans_all=True)
    assert summary["dns"].startswith(
        f"unknown: this stack reads the state of {NETWORK} as it is before"
    )


async def test_independent_upstreams_are_planned_at_the_same_time(change: Change) -> None:
    change.head.write("live/dev/dns/more.tf", "")
    change.configs["app"] = {"dependsOn": ["../dns", "../network"]}
    both_started = asyncio.Barrier(2)

    async def run(context: DispatchContext, effect: UpstreamEffect) -> StackRun:
        await both_started.wait()
        return await change._run(context, effect)

    stacks = await read_stacks(list(map(change._make_context, STACKS)), change.tools)
    await StackSchedule(stacks, change.tools, run, list_state, plans_all=False).take_outcome(
        "live/dev/app"
    )
    assert change.effects.keys() == {"dns", "network"}


async def test_cycles_and_unknown_directories_are_errors(change: Change) -> None:
    change.configs = {"network": {"dependsOn": ["../database"]}, "dns": {"dependsOn": ["../x"]}}
    summary = await change.plan()
    assert f"{NETWORK} -> {DATABASE}" in summary["network"]
    assert "the directory live/dev/x has no stack." in summary["dns"]


async def test_the_reader_of_a_changed_stack_that_is_no_target_is_unknown(change: Change) -> None:
    change.targets = ["app", "dns"]
    change.configs["dns"] = {"dependsOn": ["../network"]}
    assert await change.plan() == {
        "app": f"unknown: this stack depends on {DATABASE}, which {UNPLANNED}",
        "dns": f"unknown: this stack depends on {NETWORK}, which {UNPLANNED}",
    }
    change.head.replace(NETWORK_MODULE, "infra", "platform")
    assert await change.plan() == {}


@pytest.mark.parametrize(
    "reader",
    [
        'data "tfe_outputs" "a" {\norganization = "acme"\nworkspace = "vpc-dev"\n}',
        'data "terraform_remote_state" "a" {\nbackend = "remote"\n'
        'config = { organization = "acme", workspaces = { name = "vpc-dev" } }\n}\n'
        'output "id" { value = data.terraform_remote_state.a.outputs.id }',
    ],
    ids=["tfe_outputs", "remote"],
)
async def test_the_reader_of_a_changed_hcp_workspace_is_unknown(
    change: Change, reader: str
) -> None:
    settings = 'organization = "acme"\nworkspaces { prefix = "%s-" }'
    backend = f'terraform {{\nbackend "remote" {{\n{settings}\n}}\n}}\n'
    for repository in (change.base, change.head):
        repository.write("live/dev/dns/read.tf", reader)
        for name in ("vpc", "other"):
            repository.write(f"{name}/main.tf", backend % name + 'output "id" { value = 1 }')
    change.head.write("other/dev.tfvars", "")
    assert "dns" not in await change.plan()
    change.head.write("vpc/dev.tfvars", "")
    assert (await change.plan())[
        "dns"
    ] == f"unknown: this stack may depend on vpc, which {UNPLANNED}"


async def test_readers_get_no_outputs_of_a_plan_with_the_config_of_the_base(change: Change) -> None:
    contexts = list(map(change._make_context, STACKS))
    second = replace(contexts[0], invocation_id=InvocationId("base config"))
    stacks = await read_stacks([*contexts, second], change.tools)
    assert [link.upstream for link in stacks.graph.links[DATABASE]] == [
        stacks.names[contexts[0].invocation_id]
    ]


async def test_a_new_stack_reads_the_changed_files_outside_of_its_directory(change: Change) -> None:
    change.head.write("live/dev/dns/main.tf", 'locals { a = file("../zones.yaml") }')
    change.head.write("live/dev/zones.yaml", "")
    context = replace(change._make_context("dns"), current=None)
    stack = await read_target_stack(context, change.tools)
    assert stack.changed_files == ("live/dev/dns/main.tf", "live/dev/zones.yaml")
