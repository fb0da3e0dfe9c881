"""A pin or a constraint selects among the executables of a machine."""

import os
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from foretell.errors import AgentRejected
from foretell.terraform.cli import TerraformCli, find_terraform
from foretell.terraform.stack_search import read_stack
from foretell.terraform.versions import choice
from foretell.terraform.versions.choice import choose_cli, describe_override
from foretell.terraform.versions.installed import SelectableExecutables
from foretell.terraform.versions.needs import VersionNeeds, read_needs
from foretell.terraform.versions.pins import VersionPin
from tests.support.git import write_files

PIN = VersionPin("terraform", "1.5.7", "db/.terraform-version")
VERSIONS = ("1.1.9", "1.5.0", "1.5.7", "1.5.8-rc1", "1.11.5", "1.16.0-beta1")
CANARY = "kiwi-lantern"


@dataclass
class Machine:
    """A home directory. Its PATH is `bin`, `other`, `shims` and `repository/bin`."""

    home: Path
    inspected: list[str] = field(default_factory=list)

    def install(self, name: str, version: str = "broken") -> Path:
        path = self.home / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"""#!/bin/sh\necho '{{"terraform_version": "{version}"}}'""")
        path.chmod(0o700)
        return path

    def link(self, name: str, target: Path) -> None:
        (self.home / name).parent.mkdir(parents=True, exist_ok=True)
        (self.home / name).symlink_to(target)

    async def inspect(self, executable: str) -> TerraformCli:
        self.inspected.append(executable)
        return await find_terraform(executable)

    async def choose(
        self, pin: VersionPin | None, *constraints: str, explicit: str = ""
    ) -> TerraformCli:
        return await self._choose(VersionNeeds(pin, constraints=constraints), explicit)

    async def resolve(self, name: str, text: str, required: str = "") -> str:
        """Return which of `VERSIONS` runs a stack with one pin file. The default is 1.15.5."""
        self.install("bin/terraform", "1.15.5")
        for version in VERSIONS:
            self.install(f".tfenv/versions/{version}/terraform", version)
        code = f'terraform {{ required_version = "{required}" }}' if required else ""
        write_files(self.home / "repository", {"db/main.tf": code, name: text})

        needs = read_needs(read_stack(self.home / "repository", "db"))
        return (await self._choose(needs, "")).version

    async def _choose(self, needs: VersionNeeds, explicit: str) -> TerraformCli:
        return await choose_cli(
            needs,
            default="",
            explicit=explicit,
            excluded=[self.home / "repository"],
            inspect=self.inspect,
        )


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    for name in list(os.environ):
        if name.startswith(("TENV_", "TFENV_", "TOFUENV_", "ASDF_", "MISE_", "XDG_")):
            monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    directories = [str(tmp_path / name) for name in ("bin", "other", "shims", "repository/bin")]
    monkeypatch.setenv("PATH", os.pathsep.join([*directories, "relative"]))
    monkeypatch.chdir(tmp_path)
    return Machine(tmp_path)


@pytest.mark.parametrize(
    ("variable", "name"),
    [
        (None, "other/terraform"),
        (None, "bin/terraform1.5.7"),
        (None, "bin/terraform-1.5"),
        (None, "bin/tofu-1.5.7"),
        (None, ".tenv/Terraform/1.5.7/terraform"),
        (None, ".tfenv/versions/1.5.7/terraform"),
        (None, ".config/tfenv/versions/1.5.7/terraform"),
        (None, ".tofuenv/versions/1.5.7/tofu"),
        (None, ".asdf/installs/opentofu/1.5.7/bin/tofu"),
        (None, ".local/share/mise/installs/aqua-hashicorp-terraform/1.5.7/terraform"),
        ("TENV_ROOT", "root/OpenTofu/1.5.7/tofu"),
        ("TFENV_ROOT", "root/versions/1.5.7/terraform"),
        ("TOFUENV_CONFIG_DIR", "root/versions/1.5.7/tofu"),
        ("ASDF_DATA_DIR", "root/installs/terraform/1.5.7/bin/terraform"),
        ("MISE_DATA_DIR", "root/installs/opentofu/1.5.7/tofu"),
        ("XDG_DATA_HOME", "root/mise/installs/terraform/1.5.7/bin/terraform"),
    ],
)
async def test_finds_a_pinned_version(
    machine: Machine, monkeypatch: pytest.MonkeyPatch, variable: str | None, name: str
) -> None:
    if variable:
        monkeypatch.setenv(variable, str(machine.home / "root"))
    machine.install("bin/terraform", "1.15.5")
    path = machine.install(name, "1.5.7")
    tool = "tofu" if "tofu" in path.name else "terraform"

    assert await machine.choose(VersionPin(tool, "1.5.7", "a")) == TerraformCli(path, tool, "1.5.7")
    assert SelectableExecutables.find(machine.home / "repository").contains(str(path))


async def test_selects_the_executable_behind_a_shim(machine: Machine) -> None:
    machine.link("bin/tfenv", machine.install("opt/bin/tfenv"))
    machine.link("bin/terraform", machine.install("opt/bin/terraform", "1.5.7"))
    real = machine.install("opt/versions/1.5.7/terraform", "1.5.7")
    machine.install("opt/versions/1.9.8/terraform", "1.9.8")

    assert (await machine.choose(PIN)).path == real
    assert machine.inspected == [str(real)]
    assert (await machine.choose(None, ">= 1.2")).path == real


async def test_runs_no_shim_and_nothing_from_the_repository(machine: Machine) -> None:
    machine.install("bin/tenv")
    paths = [
        machine.install(name, "1.5.7")
        for name in (
            "bin/terraform",
            "shims/terraform",
            "relative/terraform",
            "repository/bin/terraform",
        )
    ]
    machine.link("other/terraform1.5.7", paths[-1])
    machine.link("other/terraform", machine.install("opt/tofu", "1.5.7"))
    machine.link("repository/bin/terraform-1.5.7", machine.install("opt/anything", "1.5.7"))

    with pytest.raises(AgentRejected, match="found: none"):
        await machine.choose(PIN)
    assert machine.inspected == []
    for executable in (*map(str, paths), "terraform1.5.7", "terraform-1.5.7", "sh", "./terraform"):
        assert not SelectableExecutables.find(machine.home / "repository").contains(executable)
    assert SelectableExecutables().contains("tofu1.9.1")


async def test_a_prefix_selects_the_newest_release(machine: Machine) -> None:
    for version in ("1.1.2", "1.1.10", "1.1.11-rc1", "1.10.0"):
        machine.install(f"bin/terraform{version}", version)
    assert (await machine.choose(VersionPin("terraform", "1.1", "a"))).version == "1.1.10"


@pytest.mark.parametrize(
    ("name", "text", "required", "expected"),
    [
        (".terraform-version", "latest:^1.5", "", "1.5.7"),
        (".terraform-version", "latest:1.5", "", "1.11.5"),  # the regex has no anchor
        (".terraform-version", r"latest:^1\.1\.[0-9]\+$", "", "1.1.9"),
        (".terraform-version", r"latest:^1\.(1|5)\.\d+$", "", "1.5.7"),
        (".terraform-version", "latest:rc", "", "1.5.8-rc1"),
        (".terraform-version", "min:^1.5", "", "1.5.0"),
        (".terraform-version", "~> 1.5.0", "", "1.5.7"),
        (".terraform-version", "~> 1.5", "", "1.15.5"),
        (".terraform-version", ">= 1.2, < 1.12, != 1.11.5", "", "1.5.7"),
        (".terraform-version", "latest-pre", "", "1.16.0-beta1"),
        (".terraform-version", "latest-allowed", "< 1.15", "1.11.5"),
        (".terraform-version", "latest-allowed", "", "1.15.5"),
        (".terraform-version", "min-required", ">= 1.5", "1.5.0"),
        (".tool-versions", "terraform latest:1.5", "", "1.5.7"),
        (".tool-versions", "terraform latest:1.1.", "", "1.1.9"),
        (".tool-versions", "terraform latest:1.1", "", "1.15.5"),
        (".tool-versions", "terraform prefix:1.1 system", "", "1.1.9"),
    ],
)
async def test_resolves_a_request_as_its_manager_does(
    machine: Machine, name: str, text: str, required: str, expected: str
) -> None:
    assert await machine.resolve(name, text, required) == expected


@pytest.mark.parametrize(
    ("name", "text", "required", "fix"),
    [
        (".terraform-version", "latest:^1.6", "", "Install a version that matches"),
        (".terraform-version", "latest:" + "(.*)*" * 15 + "77", "", "Install a version that"),
        (".terraform-version", "~> 1.6.0", "", "`tfenv install 1.6.0`"),
        (".terraform-version", "min-required", ">= 1.2", "`tfenv install 1.2.0`"),
        (".terraform-version", "min-required", "", "no `required_version`: add one"),
        (".terraform-version", "latest-allowed", "~> 1.7.1", "`tfenv install 1.7.1`"),
        (".tool-versions", "terraform 1.6.0 1.5.7", "", "`asdf install terraform 1.6.0`"),
        ("atlantis.yaml", f"projects: [{{dir: db, terraform_version: {CANARY}}}]", "", "pin a"),
        *(
            (".terraform-version", text, "", "pin a version number")
            for text in (CANARY, f"latest:{CANARY}", "latest:(1", "latest:" + "1?" * 99, "1.5.7/..")
        ),
        *(
            (".tool-versions", f"terraform {text}", "", "pin a version number")
            for text in (f"path:./{CANARY}", "ref:v1.5.7", "sub-0.1:latest", "{{env.V}}", "~> 1.5")
        ),
        *(
            ("mise.toml", f"tools.terraform = {value}", "", "pin a version number")
            for value in (f'{{path = "{CANARY}"}}', '[{ref = "v1.5.7"}]', '"lts"')
        ),
    ],
)
async def test_refuses_a_request_that_no_installed_version_fits(
    machine: Machine, name: str, text: str, required: str, fix: str
) -> None:
    with pytest.raises(AgentRejected) as error:
        await machine.resolve(name, text, required)

    assert error.value.message.startswith(name)
    assert fix in error.value.message
    assert CANARY not in error.value.message


async def test_names_the_file_the_reported_versions_and_a_command(machine: Machine) -> None:
    machine.install("bin/terraform", "1.15.5")
    machine.install("bin/terraform1.5.7", "1.9.8")

    with pytest.raises(AgentRejected) as error:
        await machine.choose(PIN)
    assert error.value.message == (
        "db/.terraform-version pins terraform 1.5.7, which isn't installed "
        "(found: 1.15.5, 1.9.8). Install it with `tfenv install 1.5.7`"
    )

    machine.install("bin/mise")
    machine.install("other/terraform")
    with pytest.raises(AgentRejected, match=r"`mise install terraform@1.5.7`.* is not a working"):
        await machine.choose(PIN)


async def test_rejects_versions_before_one(machine: Machine) -> None:
    machine.install("bin/terraform", "1.15.5")
    with pytest.raises(
        AgentRejected, match=r"a pins terraform 0\.14; Foretell needs 1\.0 or newer"
    ):
        await machine.choose(VersionPin("terraform", "0.14", "a"))
    with pytest.raises(AgentRejected, match=r"Foretell needs 1\.0 or newer"):
        await machine.choose(None, "~> 0.14.0")


async def test_the_default_needs_no_search(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(choice, "list_installed")
    path = machine.install("bin/terraform", "1.5.7")

    assert (await machine.choose(None, ">= 1.2", "nonsense")).path == path
    assert machine.inspected == [""]


async def test_constraints_select_the_newest_version_of_the_same_tool(machine: Machine) -> None:
    machine.install("bin/tofu", "1.8.0")
    machine.install("bin/terraform", "1.15.5")
    for version in ("1.4.0", "1.5.7"):
        machine.install(f".tfenv/versions/{version}/terraform", version)

    assert (await machine.choose(None, ">= 1.2", "< 1.9")).version == "1.5.7"
    assert (await machine.choose(VersionPin("tofu", None, "atlantis.yaml"))).version == "1.8.0"
    with pytest.raises(AgentRejected, match=r'"~> 1.8.0" .*1.15.5, 1.5.7, 1.4.0.*terraform@1.8.0'):
        await machine.choose(None, "~>1.8.0", "kiwi")


async def test_a_manager_replaces_only_a_missing_default(machine: Machine) -> None:
    with pytest.raises(AgentRejected, match="terraform or tofu not found"):
        await machine.choose(None)

    path = machine.install(".tenv/OpenTofu/1.9.1/tofu", "1.9.1")
    assert (await machine.choose(None)).path == path
    with pytest.raises(AgentRejected, match=r"found: 1\.9\.1"):
        await machine.choose(None, ">= 1.10")

    machine.install("bin/tofu", "0.14.0")
    with pytest.raises(AgentRejected, match=r"has version 0\.14"):
        await machine.choose(None)


async def test_a_recent_opentofu_decides_about_constraints_itself(machine: Machine) -> None:
    machine.install("bin/tofu", "1.12.0")
    assert (await machine.choose(None, "~> 1.5.0")).version == "1.12.0"


async def test_an_explicit_executable_wins_with_a_note(machine: Machine) -> None:
    machine.install("bin/terraform", "1.15.5")
    machine.install("bin/terraform1.5.7", "1.5.7")

    assert describe_override(await machine.choose(PIN), PIN) is None
    assert describe_override(await machine.choose(PIN, explicit="terraform"), PIN) == (
        "db/.terraform-version pins terraform 1.5.7, but `bin` or FORETELL_TERRAFORM selects "
        "terraform 1.15.5"
    )
