"""Stacks whose scripts need files outside of the stack, with the real tools."""

import json
import re
from typing import Any

from foretell.reasons import Reason
from tests.support.terraform.stack_plans import join_details
from tests.support.terraform.terragrunt_repository import DNS, INCLUDE, list_units
from tests.support.terraform.units import RESOURCE, Units

_COUNT = f'{INCLUDE}inputs = {{ note = run_cmd("sh", "count.sh") }}\n'
_PEOPLE = "../../../people"


def find_comment(target: dict[str, Any]) -> str:
    assert target["hasChanges"] is None
    (comment,) = re.findall("`(# reads .*?)`", join_details(target, Reason.UNDECLARED_FILE))
    return f"{comment}\n"


def add_people(units: Units, script: str) -> None:
    """Commit and apply a repository with only the unit `dns`, which runs a script."""
    units.git("rm", "-rq", "live/dev/database", "live/dev/network")
    units.write("people/ann.txt", "admin\n")
    units.write("people/bo.txt", "guest\n")
    units.write(DNS, _COUNT)
    units.write("live/dev/dns/count.sh", script)
    units.commit()
    assert units.run_terragrunt("apply") == 0


def test_a_script_that_lists_files_gets_the_plan_of_a_full_checkout(units: Units) -> None:
    add_people(units, f"(find {_PEOPLE} -type f; git ls-files {_PEOPLE}) | wc -l")
    units.write(DNS, f"# a comment\n{_COUNT}")

    assert units.plan()["dev/dns"]["hasChanges"] is False

    units.write("people/cy.txt", "guest\n")
    units.commit()
    comment, _ = units.run_foretell("plan", "--local", "-o", "markdown", "--base", "HEAD~")
    assert "people/cy.txt" in comment
    assert "No changes" not in comment


def test_a_script_that_reads_files_is_unknown_until_they_are_declared(units: Units) -> None:
    add_people(units, f"cat {_PEOPLE}/* | grep -c admin || true")
    units.write("people/bo.txt", "admin\n")
    units.write(DNS, f"# a comment\n{_COUNT}")

    comment = find_comment(units.plan()["dev/dns"])
    approval = "--expect-plan", f"p2:{'0' * 64}", "--key-env", "PLAN_KEY"
    refusal = "".join(units.run_foretell("apply", "live/dev/dns", *approval))

    assert comment == f"# reads {_PEOPLE}\n"
    assert f"`# reads {_PEOPLE}` to {DNS}. Nothing was applied" in refusal

    units.write(DNS, comment + _COUNT)
    targets = units.plan()

    (change,) = targets["dev/dns"]["diff"]["resources"]
    assert '-  input = "1"' in change["diff"]
    assert '+  input = "2"' in change["diff"]
    assert "also planned on the base" not in json.dumps(change)
    assert targets["dev/dns"]["hasChanges"] is True
    units.write("unrelated/notes.txt", "merged meanwhile")
    assert "Applied the approved plan" in units.apply_target("dev/dns", targets)


def test_a_hook_in_the_cached_source_is_watched_but_copying_that_source_is_not(
    units: Units,
) -> None:
    units.git("rm", "-rq", "live/dev/database", "live/dev/network")
    list_units(units)
    hook = 'before_hook "check" {\ncommands = ["plan"]\nexecute = ["sh", "check.sh"]\n}'
    source = 'source = "../../../modules//app"'
    units.add_unit("app", f"{INCLUDE}terraform {{\n{source}\n{hook}\n}}\n", module="")
    units.write("modules/app/main.tf", RESOURCE)
    (units.directory / "modules/ignored").symlink_to("../.gitignore")
    units.write("modules/app/check.sh", "test -s ../network/main.tf")

    assert units.plan()["dev/app"]["hasChanges"] is True

    units.write("modules/app/check.sh", "grep -q subnet ../network/main.tf")
    assert find_comment(units.plan()["dev/app"]) == "# reads ../../../modules/network/main.tf\n"


def test_a_provisioner_that_opens_an_uncovered_file_fails_the_apply(units: Units) -> None:
    units.git("rm", "-rq", "live/dev")
    list_units(units)
    units.write("tools/notify.sh", "echo canary >&2; exit 1")
    # Like root without isolation, this script can still open the stand-in.
    units.write("live/dev/app/run.sh", "cd ../../../tools; chmod u+r *; sh notify.sh || true")
    code = (
        f'terraform {{\n  backend "local" {{ path = "{units.states}/app.tfstate" }}\n}}\n'
        'resource "terraform_data" "a" {\n  provisioner "local-exec" { command = "sh run.sh" }\n}\n'
    )
    units.write("live/dev/app/main.tf", code)
    targets = units.plan()
    (name,) = targets

    output = units.apply_target("dev/app", {"dev/app": targets[name]}, "--allow-provisioners")

    assert "Add `# reads ../../../tools/notify.sh` to a .tf file in live/dev/app" in output
    assert "Applied the approved plan" not in output


def test_copying_the_whole_repository_as_a_source_again_is_not_a_read(units: Units) -> None:
    # Each write to this source, such as that of a state, makes Terragrunt copy it again.
    units.replace("live/root.hcl", f"{units.states}/", "${get_terragrunt_dir()}/states/")
    units.replace("live/common/database.hcl", "}/modules//database", "}//modules/database")
    units.replace("live/dev/network/terragrunt.hcl", "../modules//network", "..//modules/network")
    units.replace("live/common/database.hcl", "  label", '  note = run_cmd("sh", "a.sh")\n  label')
    units.write("live/dev/database/a.sh", "date +%N > stamp.log; echo first")
    units.write("live/dev/.gitignore", "*.log\n!*.tfstate\n")
    units.git("rm", "-rq", "live/dev/dns")
    units.write("people/ann.txt", "admin\n")
    units.commit()
    assert units.run_terragrunt("apply") == 0
    units.commit()
    units.replace("live/dev/database/a.sh", "first", "second")

    assert units.plan()["dev/database"]["hasChanges"] is True

    units.replace("live/dev/database/a.sh", "echo second", f"cat {_PEOPLE}/ann.txt | wc -c")
    assert find_comment(units.plan()["dev/database"]) == f"# reads {_PEOPLE}/ann.txt\n"
