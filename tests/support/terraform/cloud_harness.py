"""A stand-in for HCP Terraform with one workspace, and contexts for planning it."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from foretell.frozen import replace
from foretell.model.inputs.context import Checkout
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.plan import InvocationId
from foretell.model.results.result import Done, Outcome, Pending
from foretell.system.settings import make_settings
from foretell.terraform.cloud.agent import TerraformCloudAgent
from foretell.testing.agents import FakeRateLimiter, agent_tools, make_context, make_side
from foretell.testing.clock import ManualClock
from tests.support.git import commit_files, run_git
from tests.support.services.in_process import call_in_process
from tests.support.services.terraform_cloud.server import FakeTerraformCloud
from tests.support.services.terraform_cloud.state import Access, Script, Workspace

TOKEN = "tok-S3cr3t-of-the-team"
READER_TOKEN = "tok-S3cr3t-of-a-reader"
ORGANIZATION_TOKEN = "tok-S3cr3t-of-the-organization"
PLANNER_TOKEN = "tok-S3cr3t-of-a-planner"
ENVIRON = {
    "TOKEN": TOKEN,
    "READER": READER_TOKEN,
    "ORG": ORGANIZATION_TOKEN,
    "PLANNER": PLANNER_TOKEN,
    "PLAN_KEY": "k" * 32,
    "DB_PW": "S3cr3t-Value-42",
    "DB_KEY": "S3cr3t\n  Value-43",
}


def make_change(
    address: str, actions: str, before: Any = None, after: Any = None
) -> dict[str, Any]:
    """Return an entry of `resource_changes`."""
    kind, name = address.split(".")
    return {
        "address": address,
        "mode": "managed",
        "type": kind,
        "name": name,
        "change": {
            "actions": actions.split("+"),
            "before": before,
            "after": after,
            "after_unknown": {},
            "before_sensitive": {},
            "after_sensitive": {},
        },
    }


def make_plan_json(*changes: dict[str, Any], **overrides: Any) -> dict[str, Any]:
    """Return a plan in the format of `terraform show -json`."""
    return {
        "format_version": "1.2",
        "terraform_version": "1.11.4",
        "planned_values": {"root_module": {}},
        "resource_changes": list(changes),
        "timestamp": "2026-01-01T00:00:00Z",
        "applyable": any(change["change"]["actions"] != ["no-op"] for change in changes),
        "complete": True,
        "errored": False,
        **overrides,
    }


UPDATE_PLAN = make_plan_json(make_change("x.a", "update", {"v": 1}, {"v": 2}))


def make_redacted_plan(plan: dict[str, Any]) -> dict[str, Any]:
    """Return the redacted form of a plan, which has other names and fewer details."""
    return {
        "plan_format_version": "1.2",
        "resource_changes": plan["resource_changes"],
        "resource_drift": [],
        "relevant_attributes": [],
        "output_changes": {},
        "provider_format_version": "1.0",
        "provider_schemas": {"x": {}},
    }


@dataclass
class TerraformCloudHarness:
    """The stand-in, the agent, and the agent's settings."""

    fake: FakeTerraformCloud
    agent: TerraformCloudAgent
    clock: ManualClock
    rate_limiter: FakeRateLimiter
    repository: Path
    sha: str
    config: dict[str, Any] = field(default_factory=dict)

    @property
    def workspace(self) -> Workspace:
        return self.fake.state.organizations["acme"].workspaces["web-production"]

    @property
    def has_listed_runs(self) -> bool:
        return any(call.path.endswith("/runs") for call in self.fake.find_calls("GET"))

    def update_script(self, **changes: Any) -> None:
        self.workspace.script = replace(self.workspace.script, **changes)

    async def plan(self, **config: Any) -> Done:
        return await plan_until_done(self, self.make_context(**config))

    def make_context(self, *, id: str = "i-1", **config: Any) -> DispatchContext:
        """Return a context for the workspace. Keys with the value None are left out."""
        merged = {**self.config, **config}
        set_values = {key: value for key, value in merged.items() if value is not None}
        side = make_side(
            set_values,
            tag="v2",
            variables={"replicas": 3},
            checkout=Checkout(str(self.repository), self.sha),
        )
        context = make_context("terraform-cloud", current=None, proposed=side)
        return replace(context, invocation_id=InvocationId(id))


def make_repository(directory: Path) -> str:
    """Create a commit with two root modules, and with files that must not be uploaded."""
    files = {
        "main.tf": 'variable "image_tag" {}\n',
        "infra/main.tf": "# the other one\n",
        "infra/terraform.tfstate": "{}",
        "infra/modules/m/main.tf": "# a module\n",
        "docs/readme.md": "text\n",
        ".terraformignore": "docs/\n",
    }
    for name, content in files.items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content)
    run_git(directory, "init", "--quiet", "--initial-branch=main")
    return commit(directory)


def commit(directory: Path) -> str:
    run_git(directory, "add", "--all", "--force")
    return commit_files(directory)


@asynccontextmanager
async def open_terraform_cloud(
    directory: Path, script: Script | None = None, *, trusted: bool = True, **settings: Any
) -> AsyncIterator[TerraformCloudHarness]:
    """Create a repository in `directory`, and the stand-in with an agent.

    Without `trusted`, the agent has the permissions of a server.
    """
    repository = directory / "repository"
    repository.mkdir()
    sha = await asyncio.to_thread(make_repository, repository)
    clock = ManualClock()
    tokens = {
        TOKEN: Access.ADMIN,
        PLANNER_TOKEN: Access.PLAN,
        READER_TOKEN: Access.READ,
        ORGANIZATION_TOKEN: Access.ORGANIZATION,
    }
    fake = FakeTerraformCloud(clock, tokens)
    fake.add("acme", "web-production", script or Script(plan=UPDATE_PLAN))
    agent_settings = make_settings(cache_dir=directory / "cache", **settings)
    async with agent_tools(agent_settings, trusted=trusted, environ=ENVIRON) as tools:
        rate_limiter = FakeRateLimiter()
        tools = replace(tools, clock=clock, rate_limiter=rate_limiter)
        agent = TerraformCloudAgent(tools, call_in_process(fake))
        config = {
            "organization": "acme",
            "token": {"env": "TOKEN"},
            "template": {
                "workspace": "web-{{ environment.name }}",
                "variables": {"image_tag": "{{ version.tag }}"},
            },
            "repository": {"url": "."},
        }
        yield TerraformCloudHarness(fake, agent, clock, rate_limiter, repository, sha, config)


async def poll_until_settled(
    harness: TerraformCloudHarness, context: DispatchContext, state: Any = None, *, attempt: int = 1
) -> tuple[Outcome, list[Pending]]:
    """Plan until the outcome isn't pending, as the engine does, and return all pending ones too."""
    rounds: list[Pending] = []
    for number in range(attempt, attempt + 200):
        outcome = await harness.agent.plan_masked(replace(context, attempt=number), state)
        if not isinstance(outcome, Pending):
            return outcome, rounds
        rounds.append(outcome)
        state = outcome.state
        harness.clock.advance(outcome.after)
    raise AssertionError("still pending after 200 calls")


async def plan_until_done(harness: TerraformCloudHarness, context: DispatchContext) -> Done:
    outcome, _ = await poll_until_settled(harness, context)
    assert isinstance(outcome, Done), outcome
    return outcome
