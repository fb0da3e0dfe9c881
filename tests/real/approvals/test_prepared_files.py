"""Plan and apply stacks with files that the job generates or decrypts."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from tests.real.approvals.shortcuts import deploy_by_hand
from tests.support.terraform.team import Team, backend, resource

LIST = """\
discovery:
  stacks:
    paths:
      live/dev/*: {environments: [dev], varFiles: [%s]}
    prepared: {%s}
"""
GENERATED = '"live/dev/*/backend.tf": [templates/backend.tf]'
DECRYPTED = '"vars/*.tfvars": []'
SIZE_ENTRY = '"live/dev/db/size.auto.tfvars": [tools/%s]'
READS_SIZE = """\
data "terraform_remote_state" "db" {
  backend = "local"
  config  = { path = "%s" }
}
output "size" { value = data.terraform_remote_state.db.outputs.size }
"""
USES_VARIABLE = 'variable "seat" {}\n' + resource("db", "input = var.seat")


def generate_backends(team: Team) -> None:
    template = Path("templates/backend.tf").read_text()
    for directory in Path("live/dev").iterdir():
        team.stacks.write(f"{directory}/backend.tf", template.replace("NAME", directory.name))


@pytest.fixture
def generated(team: Team) -> Team:
    team.stacks.write("foretell.yaml", LIST % ("", GENERATED))
    team.stacks.write(".gitignore", "live/dev/*/backend.tf\n")
    team.stacks.write("templates/backend.tf", backend(team.states / "NAME"))
    for name in ("db", "dns"):
        team.stacks.write(f"live/dev/{name}/main.tf", resource(name))
    generate_backends(team)
    deploy_by_hand(team, "db", "dns")
    return team


@pytest.fixture
def encrypted(team: Team, real_tool) -> Team:
    subprocess.run([real_tool("git-crypt"), "init"], check=True, capture_output=True)
    team.stacks.write(".gitattributes", "vars/* filter=git-crypt diff=git-crypt\n")
    team.stacks.write("foretell.yaml", LIST % ("/vars/dev.tfvars", DECRYPTED))
    team.stacks.write("vars/dev.tfvars", 'seat = "canary window"\n')
    team.write("db", USES_VARIABLE)
    team.github.push()
    assert b"canary" not in subprocess.check_output(["git", "cat-file", "-p", ":vars/dev.tfvars"])
    return team


def test_a_misspelled_source_makes_its_stack_unknown(team: Team) -> None:
    team.stacks.write("foretell.yaml", LIST % ("", SIZE_ENTRY % "size.py"))
    team.stacks.write(".gitignore", "*.auto.tfvars\n")
    team.stacks.write("tools/sizes.py", "print(1)\n")
    team.stacks.write("live/dev/db/size.auto.tfvars", "")
    for name in ("db", "dns"):
        team.write(name, "# no resources\n")
    team.github.push()
    warning = "the source tools/size.py isn't in git"

    team.shop.append("tools/sizes.py", "print(2)\n")
    comment = team.propose()
    assert warning in comment
    assert "**Unknown**" in comment
    assert "size.auto.tfvars may change" in comment
    assert "dns" not in comment

    team.write("dns")
    comment = team.propose()
    assert warning in comment
    assert "Unknown" not in comment

    team.stacks.write("foretell.yaml", LIST % ("", SIZE_ENTRY % "sizes.py"))
    comment = team.merge()
    assert "isn't in git" not in comment
    assert "Unknown" not in comment

    team.stacks.git("mv", "tools/sizes.py", "tools/size.py")
    assert "the source tools/sizes.py isn't in git" in team.propose(code=1)


@pytest.fixture
def misspelled(team: Team) -> Team:
    """`db` has a prepared file with a misspelled source, which is edited. `app` reads `db`."""
    team.stacks.write("foretell.yaml", LIST % ("", SIZE_ENTRY % "size.py"))
    team.stacks.write(".gitignore", "*.auto.tfvars\n")
    team.stacks.write("tools/sizes.py", "print(1)\n")
    team.stacks.write("live/dev/db/size.auto.tfvars", "size = 1\n")
    team.write("db", 'variable "size" {}\noutput "size" { value = var.size }\n')
    team.write("app", READS_SIZE % (team.states / "db"))
    deploy_by_hand(team, "db", "app")

    team.stacks.write("tools/sizes.py", "print(2)\n")
    team.stacks.write("live/dev/db/size.auto.tfvars", "size = 2\n")
    return team


def test_a_reader_of_a_misspelled_source_is_unknown_in_two_jobs(
    misspelled: Team, tmp_path: Path, monkeypatch
) -> None:
    team = misspelled
    team.github.open(2, is_planned=False)
    team.stacks.git("switch", "-q", "pull-2")
    monkeypatch.setenv("FORETELL_TRANSFER_KEY", "t" * 32)
    with monkeypatch.context() as job:
        job.delenv("FORETELL_PLAN_KEY")
        job.setenv("FORETELL_SAVE_TERRAFORM", str(tmp_path / "plans"))
        team.shop.run("plan --local --comment")
    monkeypatch.setenv("FORETELL_LOAD_TERRAFORM", str(tmp_path / "plans"))
    team.shop.run("plan --local --comment")

    (comment,) = team.github.read(2)
    assert "**Unknown** in db: live/dev/db/size.auto.tfvars may change" in comment
    assert "**Unknown** in app: this stack may read outputs of live/dev/db" in comment
    assert "will refuse" not in comment


def test_a_pull_request_corrects_a_source_and_edits_it(misspelled: Team) -> None:
    misspelled.stacks.write("foretell.yaml", LIST % ("", SIZE_ENTRY % "sizes.py"))

    comment = misspelled.merge()
    misspelled.shop.run("apply")

    assert "Unknown" not in comment
    (app,) = json.loads((misspelled.states / "app").read_text())["outputs"].values()
    assert app["value"] == 2


def test_pending_changes_are_marked_until_a_source_changes(generated: Team) -> None:
    generated.stacks.write("live/dev/db/main.tf", resource("db") + resource("pending"))
    generated.github.push()
    generated.shop.append("live/dev/db/main.tf", resource("own"))
    assert "also planned on the base" in generated.shop.run("plan")

    generated.shop.append("templates/backend.tf", "# edited\n")
    generate_backends(generated)
    output = generated.shop.run("plan -o json", None, only_stdout=True)

    assert "also planned on the base" not in output
    targets = [target for plan in json.loads(output)["plans"] for target in plan["targets"]]
    assert [target["hasChanges"] for target in targets] == [True, None]
    assert output.count("the backend may be new") >= 2


def test_a_new_backend_from_a_source_needs_more_than_a_review(generated: Team) -> None:
    generated.stacks.write("templates/backend.tf", backend(generated.states / "NAME-2"))
    (generated.states / "db-2").write_text((generated.states / "dns").read_text())
    generate_backends(generated)

    generated.merge_unchecked()
    generated.shop.run("apply", None)

    assert "may have a new backend" in "".join(generated.github.read(generated.number))
    assert generated.list_resources("db-2") == ["dns"]


def test_an_approval_covers_the_content_but_not_the_credentials_of_a_backend(
    generated: Team,
) -> None:
    file = Path("live/dev/db/backend.tf")
    original = file.read_text()
    generated.stacks.write("live/dev/db/main.tf", resource("replica"))
    assert "dns" not in generated.merge()

    file.write_text(original + 'locals { role = "admin" }\n')
    generated.shop.run("apply", None)
    assert generated.list_resources("db") == ["db"]

    file.write_text(
        original.replace("{ path", "{\n# the token of the apply job\npath")[:-5] + "\n}\n}\n"
    )
    generated.shop.run("apply")
    assert "🚀" not in generated.read_report()
    assert generated.list_resources("db") == ["replica"]


def test_an_apply_by_hash_gets_the_prepared_files(generated: Team) -> None:
    generated.shop.append("live/dev/db/main.tf", resource("cache"))
    plans = json.loads(generated.shop.run("plan -o json", only_stdout=True))["plans"]
    plan_hash = plans[0]["targets"][0]["agents"][0]["results"][0]["contentHash"]

    generated.shop.run(f"apply live/dev/db --key-env FORETELL_PLAN_KEY --expect-plan {plan_hash}")

    assert generated.list_resources("db") == ["cache", "db"]


def test_a_missing_file_is_an_error_only_for_an_affected_stack(generated: Team) -> None:
    Path("live/dev/db/backend.tf").unlink()
    generated.shop.append("live/dev/dns/main.tf", resource("record"))
    generated.shop.run("plan")

    generated.shop.append("templates/backend.tf", "# edited\n")
    assert "the prepared file live/dev/db/backend.tf is missing" in generated.shop.run("plan", 1)


@pytest.mark.parametrize("target", ["../../../.git/config", "../../../../outside"])
def test_a_link_leads_neither_out_of_the_checkout_nor_into_git(generated: Team, target) -> None:
    Path("../outside").write_text("canary-outside")
    Path("live/dev/db/backend.tf").unlink()
    os.symlink(target, "live/dev/db/backend.tf")
    generated.shop.append("live/dev/db/main.tf", resource("cache"))

    assert "live/dev/db/backend.tf" in generated.shop.run("plan", 1)


def test_a_file_that_was_prepared_for_another_commit_is_refused(generated: Team) -> None:
    generated.stacks.git("switch", "-qc", "other")
    generated.stacks.write("templates/backend.tf", backend(generated.states / "other-NAME"))
    generated.stacks.commit()
    generated.stacks.git("switch", "-q", "main")

    assert "has another templates/backend.tf" in generated.shop.run("plan --head other", 1)


def test_only_the_target_branch_lists_prepared_files(team: Team) -> None:
    team.write("db", 'output "token" { value = try(file("token.txt"), "none") }\n')
    team.stacks.write(".gitignore", "token.txt\n")
    team.github.push()
    team.stacks.write("live/dev/db/token.txt", "canary")
    edited = LIST % ("", '"live/dev/db/token.txt": []') + "  exclude: [docs]\n"
    team.stacks.write("foretell.yaml", edited)
    team.shop.append("live/dev/db/main.tf", resource("db"))

    team.github.open(2, code=None)

    assert "which git ignores" in "".join(team.github.read(2))


def test_an_ignored_variables_file_names_the_option(team: Team) -> None:
    team.stacks.write("foretell.yaml", LIST % ("/vars/dev.tfvars", ""))
    team.stacks.write(".gitignore", "vars\n")
    team.stacks.write("vars/dev.tfvars", 'seat = "canary window"\n')
    team.write("db", USES_VARIABLE)
    assert "list it in `discovery.stacks.prepared`" in team.shop.run("plan", 1)

    team.stacks.write("foretell.yaml", LIST % ("/vars/dev.tfvars", DECRYPTED))
    output = team.shop.run("plan")
    assert "terraform_data.db" in output
    assert "warning" not in output


def test_a_review_applies_a_decrypted_value_without_showing_it(encrypted: Team) -> None:
    for arguments in (["init"], ["apply", "-auto-approve", "-var-file=../../../vars/dev.tfvars"]):
        encrypted.stacks.run(encrypted.shop.tool, "dev/db", *arguments)
    encrypted.stacks.write("vars/dev.tfvars", 'seat = "canary aisle"\n')

    comment = encrypted.merge()
    encrypted.shop.run("apply")

    assert "terraform_data.db" in comment
    assert "🚀" not in encrypted.read_report()
    assert "canary aisle" in (encrypted.states / "db").read_text()


def test_an_error_does_not_show_a_decrypted_value(encrypted: Team) -> None:
    encrypted.shop.append("live/dev/db/main.tf", resource("port", "input = tonumber(var.seat)"))
    assert "Invalid function argument" in encrypted.shop.run("plan", 1)


def test_an_encrypted_file_names_the_option(encrypted: Team, real_tool) -> None:
    encrypted.stacks.write("foretell.yaml", LIST % ("/vars/dev.tfvars", ""))
    encrypted.github.push()
    assert "is encrypted with git-crypt" in encrypted.shop.run("plan --all", 1)

    encrypted.stacks.write("foretell.yaml", LIST % ("/vars/dev.tfvars", DECRYPTED))
    encrypted.github.push()
    subprocess.run([real_tool("git-crypt"), "lock"], check=True)
    assert "Run `git-crypt unlock`" in encrypted.shop.run("plan --all", 1)


def test_old_short_and_plain_strings_of_a_decrypted_file_are_masked(encrypted: Team) -> None:
    code = USES_VARIABLE + 'variable "all" {}\noutput "seat" { value = var.seat }\n'
    code += resource("list", "input = var.all")
    each = resource("each", "for_each = { for i, one in var.all : i => one }\ninput = each.value")
    encrypted.write("db", code + each + resource("public", 'input = "canal"'))
    old = 'seat = "swordfish"\nall = ["canary one", "canary two"]\n'
    encrypted.stacks.write("vars/dev.tfvars", old)
    encrypted.deploy()

    new = 'seat = "Yk7w"\r\nall = [<<-EOT\r\n  canary three\r\n  canary four\r\n  EOT\r\n]\r\n'
    encrypted.stacks.write("vars/dev.tfvars", new)
    encrypted.stacks.replace("live/dev/db/main.tf", "canal", "river")
    output = encrypted.shop.run("plan -o json --terraform-json ../plans", None)
    encrypted.merge_unchecked()
    output += encrypted.shop.run("apply", None) + "".join(encrypted.github.read(encrypted.number))
    output += "".join(file.read_text() for file in Path("../plans").glob("*.json"))

    assert [word for word in ("swordfish", "Yk7w", "canary") if word in output] == []
    assert '"canal" -> "river"' in output.replace("\\", "")


def test_a_removed_stack_needs_no_prepared_files(generated: Team) -> None:
    generated.remove("dns")
    Path("live/dev/dns/backend.tf").unlink()
    Path("live/dev/dns").rmdir()

    assert "Nothing is destroyed" in generated.merge()


def test_a_wildcard_needs_a_generated_file_in_each_stack(team: Team) -> None:
    team.stacks.write("foretell.yaml", LIST % ("", '"live/dev/*/*.auto.tfvars": []'))
    team.stacks.write(".gitignore", "*.auto.tfvars\n")
    team.write("db")
    team.write("dns")
    team.stacks.write("live/dev/db/a.auto.tfvars", "")

    assert "live/dev/dns/*.auto.tfvars is missing" in team.shop.run("plan", 1)


def test_a_glob_of_stacks_without_their_backends_names_the_option(generated: Team) -> None:
    generated.stacks.write("foretell.yaml", LIST % ("", ""))

    assert "generates in `discovery.stacks.prepared`" in generated.shop.run("plan", None)
