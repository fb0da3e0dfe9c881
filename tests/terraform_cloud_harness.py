"""A stand-in for HCP Terraform with one workspace, and contexts for planning it."""

import asyncio
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from foretell.agents.terraform_cloud.agent import TerraformCloudAgent
from foretell.domain.context import DispatchContext, Source
from foretell.domain.plan import InvocationId
from foretell.domain.result import Done, Outcome, Pending
from foretell.settings import make_settings
from foretell.testing.agents import FakeRateLimiter, agent_tools, make_context, make_side
from foretell.testing.clock import ManualClock
from tests.services.in_process import call_in_process
from tests.services.terraform_cloud.server import FakeTerraformCloud
from tests.services.terraform_cloud.state import Access, Script

TOKEN = "tok-S3cr3t-of-the-team"
READER = "tok-S3cr3t-of-a-reader"
ORGANIZATION_TOKEN = "tok-S3cr3t-of-the-organization"
PLANNER = "tok-S3cr3t-of-a-planner"
ENVIRON = {
    "TOKEN": TOKEN,
    "READER": READER,
    "ORG": ORGANIZATION_TOKEN,
    "PLANNER": PLANNER,
    "PLAN_KEY": "k" * 32,
    "DB_PW": "S3cr3t-Value-42",
}


def change(address: str, actions: str, before: Any = None, after: Any = None) -> dict[str, Any]:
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


def plan_json(*changes: dict[str, Any], **top: Any) -> dict[str, Any]:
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
        **top,
    }


UPDATE_PLAN = plan_json(change("x.a", "update", {"v": 1}, {"v": 2}))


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

    def script(self, **changes: Any) -> Script:
        """Change the script of the workspace."""
        workspace = self.fake.state.organizations["acme"].workspaces["web-production"]
        workspace.script = replace(workspace.script, **changes)
        return workspace.script

    def make_context(self, *, id: str = "i-1", **config: Any) -> DispatchContext:
        """Return a context for the workspace. Keys with the value None are left out."""
        merged = {**self.config, **config}
        set_values = {key: value for key, value in merged.items() if value is not None}
        side = make_side(
            set_values,
            tag="v2",
            variables={"replicas": 3},
            source=Source(str(self.repository), self.sha),
        )
        context = make_context("terraform-cloud", current=None, proposed=side)
        return replace(context, invocation_id=InvocationId(id))


def make_repository(folder: Path) -> str:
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
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content)
    git(folder, "init", "--quiet", "--initial-branch=main")
    return commit(folder)


def commit(folder: Path) -> str:
    git(folder, "add", "--all", "--force")
    git(folder, "-c", "user.name=t", "-c", "user.email=t@t", "commit", "--quiet", "-m", "m")
    return git(folder, "rev-parse", "HEAD")


def git(folder: Path, *arguments: str) -> str:
    process = subprocess.run(
        ["git", "-C", str(folder), *arguments], check=True, capture_output=True, text=True
    )
    return process.stdout.strip()


@asynccontextmanager
async def open_terraform_cloud(
    folder: Path, script: Script | None = None, *, trusted: bool = True, **settings: Any
) -> AsyncIterator[TerraformCloudHarness]:
    """Create a repository in `folder`, and the stand-in with an agent.

    Without `trusted`, the agent has the permissions of a server.
    """
    repository = folder / "repository"
    repository.mkdir()
    sha = await asyncio.to_thread(make_repository, repository)
    clock = ManualClock()
    tokens = {
        TOKEN: Access.ADMIN,
        PLANNER: Access.PLAN,
        READER: Access.READ,
        ORGANIZATION_TOKEN: Access.ORGANIZATION,
    }
    fake = FakeTerraformCloud(clock, tokens)
    fake.add("acme", "web-production", script or Script(plan=UPDATE_PLAN))
    world_settings = make_settings(cache_dir=folder / "cache", **settings)
    async with agent_tools(world_settings, trusted=trusted, environ=ENVIRON) as tools:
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


async def follow(
    harness: TerraformCloudHarness, context: DispatchContext, state: Any = None, *, attempt: int = 1
) -> tuple[Outcome, list[Pending]]:
    """Plan until the outcome isn't pending, as the engine does, and return all pending ones too."""
    rounds: list[Pending] = []
    for number in range(attempt, attempt + 200):
        outcome = await harness.agent.plan(replace(context, attempt=number), state)
        if not isinstance(outcome, Pending):
            return outcome, rounds
        rounds.append(outcome)
        state = outcome.state
        harness.clock.advance(outcome.after)
    raise AssertionError("no answer after 200 calls")


async def plan_until_done(
    harness: TerraformCloudHarness, context: DispatchContext, state: Any = None
) -> Done:
    """Return the final outcome."""
    outcome, _ = await follow(harness, context, state)
    assert isinstance(outcome, Done), outcome
    return outcome
