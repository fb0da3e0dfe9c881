"""The agent contract with a stand-in for HCP Terraform."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from foretell.testing.agents import AgentCase, AgentContract
from tests.support.services.terraform_cloud.state import Script
from tests.support.terraform.cloud_harness import TOKEN, UPDATE_PLAN, open_terraform_cloud

pytestmark = pytest.mark.slow


class TestTerraformCloudAgent(AgentContract):
    @pytest.fixture
    async def case(self, tmp_path: Path) -> AsyncIterator[AgentCase]:
        async with open_terraform_cloud(tmp_path, Script(plan=UPDATE_PLAN, not_ready=1)) as harness:
            variables = {"image_tag": "{{ version.tag }}", "password": {"env": "DB_PW"}}
            template = {"workspace": "web-production", "variables": variables}
            valid = harness.make_context(template=template)
            invalid = harness.make_context(token={"env": "READER"}, template=template)
            yield AgentCase(harness.agent, valid, invalid, (TOKEN, "S3cr3t"))
