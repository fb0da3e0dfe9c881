"""The agent contract with a stand-in for HCP Terraform."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from foretell.testing.agents import AgentCase, AgentContract
from tests.services.terraform_cloud.state import Script
from tests.terraform_cloud_world import TOKEN, UPDATE, terraform_cloud


class TestTerraformCloudAgent(AgentContract):
    @pytest.fixture
    async def case(self, tmp_path: Path) -> AsyncIterator[AgentCase]:
        async with terraform_cloud(tmp_path, Script(plan=UPDATE, not_ready=1)) as world:
            variables = {"image_tag": "{{ version.tag }}", "password": {"env": "DB_PW"}}
            template = {"workspace": "web-production", "variables": variables}
            answered = world.make_context(template=template)
            refused = world.make_context(token={"env": "READER"}, template=template)
            yield AgentCase(world.agent, answered, refused, (TOKEN, "S3cr3t"))
