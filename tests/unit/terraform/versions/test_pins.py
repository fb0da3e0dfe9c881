"""Which pin applies to the stack `envs/db`."""

from collections.abc import Callable, Mapping
from pathlib import Path

import pytest

from foretell.errors import AgentRejected
from foretell.terraform.stack import DiskTree
from foretell.terraform.versions.pin_files import MISE_FILES
from foretell.terraform.versions.pins import VersionPin, find_pin

Find = Callable[..., VersionPin | None]
CANARY = "kiwi-7391-lantern"


@pytest.fixture
def find(tmp_path: Path) -> Find:
    def write_and_find(
        files: Mapping[str, str],
        encoding: str = "utf-8",
        workspace: str | None = None,
        required_tool: str | None = None,
        default_tool: str = "terraform",
    ) -> VersionPin | None:
        for name, text in files.items():
            path = tmp_path / "repository" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(text.encode(encoding))
        return find_pin(
            DiskTree(tmp_path / "repository"),
            "envs/db",
            workspace=workspace,
            required_tool=required_tool,
            default_tool=default_tool,
        )

    return write_and_find


def atlantis(*projects: str) -> dict[str, str]:
    return {"atlantis.yaml": "projects:\n" + "".join(f"- {{{keys}}}\n" for keys in projects)}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    ("path", "text", "tool", "version"),
    [
        ("envs/db/.terraform-version", "v1.5.7", "terraform", "1.5.7"),
        ("envs/.opentofu-version", "1.10.0-rc1", "tofu", "1.10.0-rc1"),
        (".tool-versions", "terraform-docs 0.1.0\nterraform\t1.5 1.4.0", "terraform", "1.5"),
        (".tool-versions", "terraform\nopentofu 1.9.1", "tofu", "1.9.1"),
        *((name, '[tools]\nterraform = "1.5.7"', "terraform", "1.5.7") for name in MISE_FILES),
        ("envs/db/.terraform-version", ">=1.5.0,  <1.6", "terraform", ">= 1.5.0, < 1.6"),
        (".opentofu-version", "latest:^1.9", "tofu", "latest:^1.9"),
        ("mise.toml", 'tools.terraform = {prefix = "1.5"}', "terraform", "1.5"),
        ("mise.toml", 'tools.opentofu = ["1.9.1", "1.8.0"]', "tofu", "1.9.1"),
        ("mise.toml", '[tools."aqua:hashicorp/terraform"]\nversion = "1"', "terraform", "1"),
        ("mise.toml", 'tools."asdf:a/asdf-opentofu" = [{version = "1.9"}]', "tofu", "1.9"),
        (
            "atlantis.yml",
            "projects:\n- dir: envs/db\n  terraform_version: 1.10",
            "terraform",
            "1.10",
        ),
    ],
)
def test_reads_each_format(
    find: Find, path: str, text: str, tool: str, version: str, encoding: str
) -> None:
    untidy = f"# why\n\n{text} # note \n\n".replace("\n", "\r\n")
    assert find({path: text}) == find({path: untidy}, encoding) == VersionPin(tool, version, path)


@pytest.mark.parametrize("request_text", ["latest", "latest-stable", "system"])
def test_three_requests_pin_nothing_and_hide_farther_pins(find: Find, request_text: str) -> None:
    assert (
        find({".tool-versions": "terraform 1.5.7", "envs/.terraform-version": request_text}) is None
    )


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (
            {".terraform-version": "1.4.0", "envs/.tool-versions": "terraform 1.5.7"},
            "envs/.tool-versions",
        ),
        ({".terraform-version": "1.4.0", "envs/.tool-versions": "node 22"}, ".terraform-version"),
        (
            {".terraform-version": "1.4.0", "envs/.opentofu-version": "1.9.1"},
            "envs/.opentofu-version",
        ),
        (
            {".tool-versions": "terraform 1.4.0", "mise.toml": 'tools.terraform = "1.5"'},
            "mise.toml",
        ),
        ({".tool-versions": "terraform 1.5.7", ".terraform-version": "1.5"}, ".tool-versions"),
        ({".tool-versions": "terraform 1.5.7", ".terraform-version": "~> 1.5.0"}, ".tool-versions"),
        (
            {".tool-versions": "terraform ref:main", "envs/.terraform-version": "1.5"},
            "envs/.terraform-version",
        ),
        (
            {".terraform-version": "1.4.0", "envs/mise.toml": "tools.terraform = []"},
            ".terraform-version",
        ),
        ({".tool-versions": "terraform 1.5.7", ".terraform-version": "latest"}, ".tool-versions"),
        (
            {".terraform-version": "1.5.7", "mise.toml": 'run = "terraform plan'},
            ".terraform-version",
        ),
        ({".terraform-version": "1.5.7", "atlantis.yaml": "projects: ["}, ".terraform-version"),
    ],
)
def test_prefers_the_nearest_and_most_precise_pin(
    find: Find, files: dict[str, str], expected: str
) -> None:
    pin = find(files)
    assert pin is not None
    assert pin.path == expected


def test_chooses_between_two_pinned_tools(find: Find) -> None:
    files = {".tool-versions": "opentofu 1.9.1\nterraform 1.5.7"}
    tofu = VersionPin("tofu", "1.9.1", ".tool-versions")

    assert find(files) == VersionPin("terraform", "1.5.7", ".tool-versions")
    assert find(files, default_tool="tofu") == tofu
    assert find({"envs/db/.terraform-version": "1.5.7"}, required_tool="tofu") == tofu


def test_rejects_a_pin_of_only_the_wrong_tool(find: Find) -> None:
    with pytest.raises(
        AgentRejected, match=r"\.terraform-version pins terraform 1.5.7, but .* tofu"
    ):
        find({".terraform-version": "1.5.7"}, required_tool="tofu")


def test_ignores_pins_outside_of_the_repository(find: Find, tmp_path: Path) -> None:
    (tmp_path / "repository").mkdir()
    (tmp_path / "repository/.terraform-version").symlink_to("../.terraform-version")
    assert find({"../.terraform-version": "1.5.7"}) is None


@pytest.mark.parametrize(
    ("directory", "matches"),
    [
        *(
            (directory, True)
            for directory in ("./envs/db/", "envs/*", "**/db", "envs/**", "*/{a,db}")
        ),
        *((directory, False) for directory in (".", "envs", "*", "db", "envs/db/*", "*/{a,b}")),
    ],
)
def test_matches_the_directory_of_a_project(find: Find, directory: str, matches: bool) -> None:
    assert bool(find(atlantis(f"dir: '{directory}', terraform_version: v1.5.7"))) == matches


def test_a_project_wins_field_by_field(find: Find) -> None:
    files = {"envs/db/.terraform-version": "1.4.0"} | atlantis(
        "dir: envs/db, terraform_version: 1.5.7",
        "dir: envs/db, workspace: a, terraform_distribution: opentofu",
        "dir: envs/db, workspace: b, terraform_distribution: opentofu, terraform_version: 1.8.0",
    )

    assert find(files) == VersionPin("terraform", "1.5.7", "atlantis.yaml")
    assert find(files, workspace="a") == VersionPin("tofu", None, "atlantis.yaml")
    files[".opentofu-version"] = "1.9.1"
    assert find(files, workspace="a") == VersionPin("tofu", "1.9.1", ".opentofu-version")
    assert find(files, workspace="b") == VersionPin("tofu", "1.8.0", "atlantis.yaml")
    assert find(files, workspace="c") == VersionPin(
        "terraform", "1.4.0", "envs/db/.terraform-version"
    )


@pytest.mark.parametrize(
    "files",
    [
        {".terraform-version": "1.5.7", ".tool-versions": "terraform 1.5.6"},
        {".terraform-version": "latest:^1.6", ".tool-versions": "terraform 1.5.7"},
        {".terraform-version": "~> 1.6.0", ".tool-versions": "terraform latest:1.5"},
        {"mise.toml": 'tools.terraform = "1.1"', ".mise.toml": 'tools.terraform = "1.10.0"'},
        {"mise.toml": f'[tools]\nterraform = "1.5.7"\n[{CANARY}]\n[{CANARY}]'},
        {"mise.toml": "tools.terraform = 1.10"},
        {"atlantis.yaml": f"terraform_version: [{CANARY}"},
        atlantis(f"dir: envs/db, terraform_distribution: {CANARY}"),
        atlantis(f"dir: envs/db, terraform_version: [{CANARY}]"),
        atlantis("dir: envs/db, terraform_version: 1.5.7", "dir: envs/*, terraform_version: 1.6.0"),
    ],
)
def test_errors_name_the_files_without_quoting_them(find: Find, files: dict[str, str]) -> None:
    with pytest.raises(AgentRejected) as error:
        find(files)

    assert all(name in error.value.message for name in files)
    assert CANARY not in error.value.message
