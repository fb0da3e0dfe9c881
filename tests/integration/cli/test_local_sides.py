"""The two sides of a local plan."""

import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from foretell.errors import AgentRejected, InvalidRequest
from foretell.planning.change import PlannedChange
from foretell.planning.local import read_local_change
from foretell.planning.options import LocalPlanOptions
from foretell.system.settings import Settings
from foretell.system.tree import WORKTREE, find_work_tree
from tests.support.git import commit_files, run_git, write_files

pytestmark = pytest.mark.slow


INVENTORY = """\
jobAgents: [{name: helm, type: helm, config: {chart: charts/web}}]
environments: [{name: production}]
resources: [{identifier: eu-1}]
deployments: [{name: Web}]
"""
CONFIG_MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\n"


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    """Create a repository with a chart in its first commit and no inventory yet."""
    directory = tmp_path / "shop"
    write_files(directory, {"charts/web/Chart.yaml": "name: web\n"})
    run_git(directory, "init", "--quiet")
    commit_files(directory)
    return directory


async def load_sides(
    repository: Path, *, base: str = "HEAD", head: str = WORKTREE
) -> PlannedChange:
    settings, tell = (
        Settings(cache_dir=repository.parent / "cache"),
        partial(print, file=sys.stderr),
    )
    options = LocalPlanOptions(Path("foretell.yaml"), base, head)
    return await read_local_change(options, settings, tell, start=repository)


async def test_the_first_inventory_also_describes_the_base(
    repository: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    write_files(repository, {"foretell.yaml": INVENTORY})
    sides = await load_sides(repository)
    assert sides.all_inputs[0].base == sides.all_inputs[0].inventory
    assert sides.base.revision != sides.head.revision
    assert "HEAD has no foretell.yaml" in capsys.readouterr().err


async def test_a_deployment_whose_files_are_only_in_the_head_is_new(repository: Path) -> None:
    write_files(repository, {"charts/api/Chart.yaml": "name: api\n"})
    deployments = "[{name: Web}, {name: Api, jobAgentConfig: {chart: charts/api}}]"
    write_files(repository, {"foretell.yaml": INVENTORY.replace("[{name: Web}]", deployments)})
    assert list_slugs(await load_sides(repository)) == (["web"], ["api", "web"])


async def test_the_base_uses_its_own_inventory(repository: Path) -> None:
    write_files(repository, {"foretell.yaml": INVENTORY})
    commit_files(repository)
    write_files(repository, {"foretell.yaml": INVENTORY.replace("production", "staging")})
    (inputs,) = (await load_sides(repository)).all_inputs
    assert inputs.base
    assert inputs.base.environments[0].name == "production"
    assert inputs.inventory.environments[0].name == "staging"


async def test_an_invalid_config_is_an_error_with_its_line(repository: Path) -> None:
    write_files(repository, {"foretell.yaml": INVENTORY.replace("chart:", "chrt:")})
    with pytest.raises(InvalidRequest, match=r"at WORKTREE: .*\n  foretell.yaml:1: .*chrt"):
        await load_sides(repository)


async def test_a_warning_names_the_file_in_the_repository(
    repository: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    unused_environment = "  - {name: staging, resourceSelector: 'false'}"
    text = INVENTORY.replace(
        "[{name: production}]", f"\n  - name: production\n{unused_environment}"
    )
    write_files(repository, {"foretell.yaml": text})
    await load_sides(repository)
    assert "warning: foretell.yaml:4: environments[1]: no deployment" in capsys.readouterr().err


async def test_a_missing_inventory_names_the_option(repository: Path) -> None:
    with pytest.raises(InvalidRequest, match=r"no inventory at .*`foretell init`"):
        await load_sides(repository)


async def test_a_repository_without_a_commit_is_an_error(tmp_path: Path) -> None:
    write_files(tmp_path, {"new/foretell.yaml": INVENTORY})
    run_git(tmp_path / "new", "init", "--quiet")
    with pytest.raises(AgentRejected, match="no commits yet"):
        await load_sides(tmp_path / "new")


async def test_a_tag_is_shown_by_its_name(repository: Path) -> None:
    write_files(repository, {"foretell.yaml": INVENTORY})
    commit_files(repository)
    run_git(repository, "tag", "v1.4.0")
    sides = await load_sides(repository, base="v1.4.0")
    assert (sides.base.revision, sides.head.revision) == ("v1.4.0", "")
    base = (await load_sides(repository)).base
    assert len(base.revision) == 40, "a branch is resolved to its commit id"


async def test_a_note_says_which_version_of_a_changed_policy_is_used(
    repository: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    policy = "policies: [{name: guard, selector: SELECTOR}]\n"
    write_files(repository, {"foretell.yaml": INVENTORY + policy.replace("SELECTOR", "'true'")})
    commit_files(repository)
    write_files(repository, {"foretell.yaml": INVENTORY + policy.replace("SELECTOR", "'false'")})
    await load_sides(repository)
    assert "policy guard changed: using the version at HEAD" in capsys.readouterr().err


async def test_the_head_can_add_rules_to_a_policy_but_not_weaken_it(repository: Path) -> None:
    def write_policy(selector: str, **rego_by_name: str) -> None:
        rules = [
            {"planValidationOpa": {"name": name, "rego": rego}}
            for name, rego in rego_by_name.items()
        ]
        policy = {"name": "guard", "selector": selector, "rules": rules}
        write_files(repository, {"foretell.yaml": f"{INVENTORY}policies: [{policy}]\n"})

    write_policy("true", edited="package base", removed="package base")
    commit_files(repository)
    write_policy("false", edited="package head", added="package head")
    (policy,) = (await load_sides(repository)).policies
    assert policy.selector == "true"
    assert {rule.name: rule.rego for rule in policy.rules} == {
        "edited": "package base",
        "removed": "package base",
        "added": "package head",
    }


async def test_a_warning_says_that_the_base_has_new_commits(
    repository: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    write_files(repository, {"foretell.yaml": INVENTORY})
    commit_files(repository)
    run_git(repository, "branch", "trunk")
    await load_sides(repository, base="trunk")
    assert "has newer commits" not in capsys.readouterr().err
    run_git(repository, "checkout", "--quiet", "trunk")
    write_files(repository, {"charts/web/values.yaml": "replicas: 2\n"})
    commit_files(repository)
    run_git(repository, "checkout", "--quiet", "-")
    await load_sides(repository, base="trunk")
    assert "warning: trunk has newer commits that are not in HEAD" in capsys.readouterr().err


async def discover_sides(directory: Path, base: str = "") -> PlannedChange:
    """Read the revisions as `foretell plan` without options does in `directory`."""
    settings = Settings(cache_dir=find_work_tree(directory).parent / "cache")
    return await read_local_change(
        LocalPlanOptions(None, base or "", WORKTREE), settings, print, start=directory
    )


def list_slugs(sides: PlannedChange) -> tuple[list[str], ...]:
    before, after = [], []
    for inputs in sides.all_inputs:
        if inputs.base and inputs.base.deployments:
            before.append(inputs.deployment.slug)
        if inputs.inventory.deployments:
            after.append(inputs.deployment.slug)
    return before, after


def add_chart(repository: Path, name: str) -> None:
    write_files(repository, {f"charts/{name}/Chart.yaml": f"name: {name}\n"})
    commit_files(repository)


@pytest.mark.parametrize(("default", "is_clone"), [("main", False), ("trunk", True)])
async def test_the_default_base_is_the_merge_base_with_the_default_branch(
    repository: Path, default: str, is_clone: bool
) -> None:
    run_git(repository, "branch", "--move", default)
    add_chart(repository, "later")
    if is_clone:
        run_git(repository, "clone", "--quiet", ".", "../clone")
        repository = repository.with_name("clone")
    run_git(repository, "checkout", "--quiet", "-b", "feature", "HEAD^")
    add_chart(repository, "api")
    assert list_slugs(await discover_sides(repository / "charts")) == (["web"], ["api", "web"])


async def test_the_inventory_names_the_default_branch_if_git_cannot(repository: Path) -> None:
    run_git(repository, "branch", "--move", "trunk")
    assert list_slugs(await discover_sides(repository)) == (["web"], ["web"])
    run_git(repository, "checkout", "--quiet", "-b", "feature")
    add_chart(repository, "api")
    with pytest.raises(InvalidRequest, match=r"cannot find the default branch.*--base"):
        await discover_sides(repository)
    write_files(repository, {"foretell.yaml": "discovery: {branch: trunk}"})
    assert list_slugs(await discover_sides(repository)) == (["web"], ["api", "web"])


@pytest.mark.parametrize("options", [[], ["--local"]])
def test_a_plan_shows_the_commits_of_the_branch_and_names_its_base(
    repository: Path, options: list[str]
) -> None:
    inventory = INVENTORY.replace("helm, config: {chart: charts/", "manifests, config: {path: ")
    write_files(repository, {"foretell.yaml": inventory})
    write_files(repository, {"web/map.yaml": CONFIG_MAP})
    run_git(repository, "branch", "--move", "main")
    commit_files(repository)
    run_git(repository, "checkout", "--quiet", "-b", "feature")
    write_files(repository, {"web/map.yaml": CONFIG_MAP + "data: {color: blue}\n"})
    commit_files(repository)

    command = [f"{Path(sys.executable).parent}/foretell", "plan", "--no-validate", *options]
    process = subprocess.run(command, cwd=repository, capture_output=True, text=True, check=True)
    assert "color: blue" in process.stdout
    assert "the merge base with main" in process.stderr


async def test_a_clone_without_the_merge_base_or_without_commits_says_so(repository: Path) -> None:
    run_git(repository, "branch", "--move", "main")
    run_git(repository, "checkout", "--quiet", "-b", "feature")
    add_chart(repository, "api")
    run_git(repository, "checkout", "--quiet", "main")
    options = ("--quiet", "--depth=1", "--no-single-branch", "--branch=feature")
    run_git(repository, "clone", *options, repository.as_uri(), "../clone")
    with pytest.raises(InvalidRequest, match="git fetch --unshallow"):
        await discover_sides(repository.with_name("clone"))
    run_git(repository, "init", "--quiet", "../new")
    with pytest.raises(AgentRejected, match="no commits yet"):
        await discover_sides(repository.with_name("new"))


@pytest.mark.parametrize("head", ["HEAD", WORKTREE])
async def test_an_inventory_that_git_ignores_is_used(repository: Path, head: str) -> None:
    write_files(repository, {".gitignore": "foretell.yaml"})
    commit_files(repository)
    write_files(repository, {"foretell.yaml": INVENTORY.replace("Web", "Shop")})
    assert list_slugs(await load_sides(repository, base="HEAD^", head=head)) == (["shop"], ["shop"])


async def test_new_settings_apply_until_they_are_committed(repository: Path) -> None:
    write_files(repository, {"foretell.yaml": "discovery:"})
    commit_files(repository)
    write_files(repository, {"foretell.yaml": "discovery: {exclude: [charts]}"})
    assert list_slugs(await discover_sides(repository, "HEAD")) == ([], [])
    commit_files(repository)
    assert list_slugs(await discover_sides(repository, "HEAD^")) == (["web"], ["web"])


async def test_deleting_or_shadowing_the_inventory_keeps_its_policies(repository: Path) -> None:
    write_files(repository, {"foretell.yaml": "policies: [{name: guard}]"})
    commit_files(repository)
    (repository / "foretell.yaml").unlink()
    write_files(repository, {"charts/foretell.yaml": "discovery:"})
    sides = await discover_sides(repository / "charts", "HEAD")
    assert [policy.name for policy in sides.policies] == ["guard"]
