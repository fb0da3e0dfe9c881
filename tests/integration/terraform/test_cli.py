"""The wrapper scripts of the GitHub actions that install Terraform and OpenTofu."""

from pathlib import Path

import pytest

from foretell.errors import AgentRejected, InvalidRequest
from foretell.terraform.cli import find_terraform
from foretell.terraform.plan_file import convert_plan_file


def install(path: Path, script: str) -> None:
    path.write_text(script)
    path.chmod(0o700)
    path.with_name(f"{path.name}-bin").touch()


@pytest.mark.parametrize("name", ["terraform", "tofu"])
async def test_names_the_input_that_turns_off_the_wrapper(name: str, tmp_path: Path) -> None:
    install(tmp_path / name, "#!/usr/bin/env node\nthrow new Error('kiwi-7391-lantern')")
    link = tmp_path / "link"
    link.symlink_to(name)

    for executable in (str(tmp_path / name), str(link)):
        with pytest.raises(AgentRejected, match=f"`{name}_wrapper: false`") as planning:
            await find_terraform(executable)
        with pytest.raises(InvalidRequest, match=f"`{name}_wrapper: false`") as converting:
            await convert_plan_file(tmp_path / "plan", executable)
        assert "kiwi" not in planning.value.message + converting.value.message


async def test_accepts_other_scripts(tmp_path: Path) -> None:
    install(tmp_path / "tofu", """#!/bin/sh\necho '{"terraform_version": "1.11.5"}'""")
    assert (await find_terraform(str(tmp_path / "tofu"))).version == "1.11.5"
