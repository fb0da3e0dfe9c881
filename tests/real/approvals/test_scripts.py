"""Review, merge and apply stacks whose scripts need files outside of the stack."""

import pytest

from tests.real.approvals.shortcuts import deploy_by_hand
from tests.support.terraform.team import Team, resource

_PEOPLE = "../../../people"
_NOTE = 'variable "note" {}\n' + resource("app", "input = var.note")
_COUNT = 'inputs = { note = run_cmd("./count.sh") }\n'
_UNIT = "live/dev/app/terragrunt.hcl"


def write_script(team: Team, path: str, script: str) -> None:
    team.stacks.write(path, f"#!/bin/sh\n{script}\n")
    (team.stacks.directory / path).chmod(0o755)


def test_a_count_is_applied_only_as_it_was_reviewed(team: Team) -> None:
    team.write("app", resource("app", 'input = "1"'))
    deploy_by_hand(team, "app")
    team.stacks.write("people/ann.txt", "admin\n")
    team.write_unit("app", _NOTE, _COUNT)
    write_script(team, "live/dev/app/count.sh", f"ls {_PEOPLE} | wc -l")
    team.github.push()

    team.shop.append(_UNIT, "# a comment\n")
    assert "No changes" in team.merge()
    assert "Up to date" in team.shop.run("apply")

    team.shop.append("live/dev/app/main.tf", resource("first"))
    team.merge()
    team.stacks.write("unrelated/notes.txt", "merged meanwhile")
    team.merge_unchecked(is_planned=False)
    assert "plan as reviewed" in team.shop.run("apply")

    team.shop.append("live/dev/app/main.tf", resource("second"))
    team.merge()
    team.stacks.write("people/bo.txt", "guest\n")
    assert "Not read by any target: `people/bo.txt`" in team.merge()
    assert "differs from the approved one in terraform_data.app" in team.shop.run("apply", None)
    assert team.list_resources("app") == ["app", "first"]


def test_a_provisioner_gets_no_invented_content(team: Team) -> None:
    team.stacks.write("people/ann.txt", "admin\n")
    team.github.push()
    command = f"ls {_PEOPLE} > {team.states}/list; cp {_PEOPLE}/ann.txt {team.states}/upload"
    team.write("app", resource("app", 'provisioner "local-exec" { command = "./upload.sh" }'))
    write_script(team, "live/dev/app/upload.sh", command)
    team.merge()

    team.shop.run("apply --allow-provisioners", 1)

    assert (team.states / "list").read_text() == "ann.txt\n"
    assert not (team.states / "upload").exists()
    assert f"Add `# reads {_PEOPLE}/ann.txt`" in team.read_report()

    team.shop.append("live/dev/app/main.tf", f"# reads {_PEOPLE}/ann.txt\n")
    team.merge()
    team.shop.run("apply --allow-provisioners")

    assert (team.states / "upload").read_text() == "admin\n"


@pytest.mark.parametrize(
    ("during_plan", "error"),
    [("true", "Add `# reads"), ("date +%N > stamp", "No such file")],
    ids=["copied once", "copied again"],
)
def test_a_hook_gets_no_invented_content_from_a_cached_source(
    team: Team, during_plan: str, error: str
) -> None:
    hook = 'after_hook "upload" {\ncommands = ["apply"]\nexecute = ["./upload.sh"]\n}'
    config = f'terraform {{\nsource = "../../..//modules/app"\n{hook}\n}}\n'
    team.stacks.write("people/ann.txt", "admin\n")
    team.github.push()
    team.stacks.write("modules/app/versions.tf", "")
    team.write_unit("app", config=f'{config}locals {{ a = run_cmd("./a.sh") }}\n')
    write_script(team, "live/dev/app/a.sh", during_plan)
    write_script(team, "live/dev/app/upload.sh", f"cp ../../people/ann.txt {team.states}/upload")
    team.merge()

    team.shop.run("apply --allow-provisioners", 1)

    assert team.list_resources("app") == ["app"]
    assert not (team.states / "upload").exists()
    assert error in team.read_report()
