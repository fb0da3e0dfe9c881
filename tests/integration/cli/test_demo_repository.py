"""The example repository of the demo."""

from pathlib import Path

import pytest

from foretell.cli.demo.repository import BASE_TAG, HEAD_TAG, make_repository
from foretell.cli.demo.server import write_server_inventory
from foretell.cli.demo.tools import find_demo_helm
from foretell.errors import InvalidRequest
from foretell.inventory.load import load_inventory
from foretell.system import cache_entries
from foretell.system.settings import Settings
from foretell.system.toolchain import read_pins
from tests.support.git import run_git


@pytest.mark.slow
async def test_the_example_has_the_same_commits_everywhere(tmp_path: Path) -> None:
    first = await make_repository(tmp_path / "one")
    second = await make_repository(tmp_path / "two")
    assert (first.base, first.head) == (second.base, second.head)
    assert first.base != first.head


async def test_the_list_and_the_server_have_the_same_nine_clusters(tmp_path: Path) -> None:
    repository = await make_repository(tmp_path / "shop")

    apps = load_inventory([repository.path / "foretell.yaml"]).discovery.app_list
    assert apps
    (entry,) = (apps.paths or {}).values()
    resources = load_inventory([write_server_inventory(repository.path)]).inventory.resources

    assert len(resources) == 9
    assert {environment.name for environment in entry.environments} == {
        f"{resource.metadata['stage']}/{resource.identifier}" for resource in resources
    }


async def test_terraform_adds_a_stack_that_the_second_release_changes(tmp_path: Path) -> None:
    repository = await make_repository(tmp_path / "shop", with_terraform=True)

    discovery = load_inventory([repository.path / "foretell.yaml"]).discovery
    assert discovery.app_list
    assert discovery.stacks
    assert list(discovery.stacks.paths or ()) == ["database"]
    changed_files = run_git(repository.path, "diff", "--name-only", BASE_TAG, HEAD_TAG)
    assert "database/production.tfvars" in changed_files


async def test_the_servers_inventory_names_the_repository(tmp_path: Path) -> None:
    repository = await make_repository(tmp_path / "shop")
    file = write_server_inventory(repository.path)
    (agent,) = load_inventory([file]).inventory.agents
    assert agent.config["repoURL"] == str(repository.path)
    assert agent.config["revision"] == "{{ version.tag }}"
    (deployment,) = load_inventory([file]).inventory.deployments
    assert deployment.metadata == {"github/owner": "acme", "github/repo": "shop"}


async def test_the_demo_does_not_use_an_old_helm(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pinned = read_pins()["helm"].version
    old, fetched = tmp_path / "bin" / "helm", tmp_path / "programs" / f"helm-{pinned}" / "helm"
    for path, version in ((old, "v3.10.1"), (fetched, pinned)):
        path.parent.mkdir(parents=True)
        path.write_text(f"#!/bin/sh\necho {version}\n")
        path.chmod(0o755)
    cache_entries.reseal(fetched)
    monkeypatch.setenv("PATH", f"{old.parent}:/usr/bin:/bin")
    assert await find_demo_helm(Settings(cache_dir=tmp_path)) == fetched


async def test_a_directory_with_files_is_not_overwritten(tmp_path: Path) -> None:
    (tmp_path / "precious").write_text("x")
    with pytest.raises(InvalidRequest, match="is not empty"):
        await make_repository(tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["precious"]
