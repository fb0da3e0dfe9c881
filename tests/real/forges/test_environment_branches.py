"""The guide's recipe for a branch per environment, on a real Gitea."""

import re
import shlex
from pathlib import Path
from string import Template

from foretell.cli.app import run
from tests.support.forges.apply_workflow import KEY, WORKFLOW
from tests.support.forges.gitea_server import REVIEWER, Gitea, GiteaPullRequest
from tests.support.walkthrough import read_section

GUIDE = read_section("guides/ci.md", "Use a branch for each environment")
INVENTORIES = dict(re.findall(r"```yaml\n# (\S+)\n(.*?)```", GUIDE, re.S))
PLAN, APPLY = re.findall(r"```sh\nforetell (.*)", GUIDE)


def test_each_merge_applies_only_its_branchs_environment(
    gitea: Gitea, real_tool, tmp_path: Path, monkeypatch
) -> None:
    states = tmp_path / "states"
    for workspace in ("staging", "prod"):
        (states / workspace).mkdir(parents=True)
    backend = f'terraform {{\n backend "local" {{ workspace_dir = "{states}" }}\n}}\n'
    workflow = WORKFLOW.replace("[main]", "[main, develop]")
    files = {**INVENTORIES, "database/backend.tf": backend, ".gitea/workflows/plan.yml": workflow}
    repository = gitea.create_repository(tmp_path, files)
    repository.add_writer(REVIEWER)
    repository.take_job()
    repository.push("develop", {"README.md": ""})
    repository.take_job()
    repository.push("feature", {"database/main.tf": 'resource "terraform_data" "db" {}\n'})

    def run_job(command: str) -> None:
        job = repository.take_job()
        job.check_out("0")
        job.variables |= {
            "GITHUB_TOKEN": job.context["token"],
            "FORETELL_CACHE_DIR": str(tmp_path / "cache"),
            "FORETELL_DATA_DIR": str(job.checkout.parent / "data"),
            "FORETELL_PLAN_KEY": KEY,
            "FORETELL_TERRAFORM": str(real_tool("tofu")),
        }
        line = Template(command).substitute(job.variables, GITHUB_REF_NAME=job.context["ref_name"])
        with monkeypatch.context() as runner:
            for name, value in job.variables.items():
                runner.setenv(name, value)
            runner.chdir(job.checkout)
            assert run(shlex.split(line)) == 0

    def promote(head: str, base: str) -> set[str]:
        """Plan, approve, merge and apply. Return the workspaces that have the resource."""
        opened = gitea.call("POST", f"{repository.path}/pulls", title=head, head=head, base=base)
        pull = GiteaPullRequest(repository, opened["number"], opened["html_url"])
        run_job(PLAN)
        assert repository.get_status(
            opened["head"]["sha"], f"foretell / plan (foretell/{base}.yaml)"
        )
        pull.approve(REVIEWER)
        assert pull.merge() == ""
        run_job(APPLY)
        return {path.parent.name for path in states.glob("*/*") if '"db"' in path.read_text()}

    assert promote("feature", "develop") == {"staging"}
    assert promote("develop", "main") == {"staging", "prod"}
