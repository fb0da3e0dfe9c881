"""`foretell apply` with the real tools."""

import asyncio
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from foretell.cli.app import run
from foretell.terraform.plan.hash import EMPTY_HASH
from tests.support.forges.ci_jobs import (
    GITHUB_TOKEN,
    make_github,
    make_github_variables,
    write_event,
)
from tests.support.operator.runner_pod import assert_no_secret
from tests.support.server.installation import FORETELL
from tests.support.services.github import serve_github
from tests.support.terraform.plan_samples import KEY, SECRET

MAIN = """\
variable "password" {
  sensitive = true
}
resource "terraform_data" "database" {
  input = { size = "small", password = var.password }
}
"""
INVENTORY = """\
jobAgents:
  - name: infra
    type: terraform
    config:
      repository: {url: ., path: infra}
      planKey: {env: PLAN_KEY}
      env: [TF_VAR_password]
environments: [{name: production}]
resources: [{identifier: eu-1}]
deployments: [{name: Database}]
"""
APPLY = 'exec foretell apply infra --expect-plan "$HASH" --key-env PLAN_KEY'
MODULE, STATE = Path("infra/main.tf"), Path("infra/terraform.tfstate")
DIFFERENCE = "  terraform_data.database: different values for input\n"
Foretell = Callable[..., str]
OPENTOFU_ONLY = pytest.mark.parametrize("foretell", ["tofu"], indirect=True)
"""For tests of Foretell's own logic, which the other tool would only repeat."""


@pytest.fixture(params=["tofu", "terraform"])
def foretell(request, real_tool, tmp_path: Path, monkeypatch, capfd) -> Foretell:
    """Return a function that runs a command, and searches its output and files for secrets."""
    monkeypatch.chdir(tmp_path)
    MODULE.parent.mkdir()
    MODULE.write_text(MAIN)
    for name, value in {
        "FORETELL_TERRAFORM": real_tool(request.param),
        "FORETELL_CACHE_DIR": tmp_path / "cache",
        "FORETELL_DATA_DIR": tmp_path / "data",
        "CHECKPOINT_DISABLE": 1,
        "PLAN_KEY": KEY.decode(),
        "TF_VAR_password": SECRET,
    }.items():
        monkeypatch.setenv(name, str(value))

    def run_command(line: str, code: int = 0) -> str:
        actual_code = run([*line.split(), "--key-env=PLAN_KEY"])
        output = "".join(capfd.readouterr())
        assert actual_code == code, output
        assert_no_secret(output + "".join(map(Path.read_text, Path().glob("cache/*/*.json"))))
        return output

    return run_command


def run_shell(script: str, code: int = 0, **variables: str) -> str:
    env = {**os.environ, "PATH": f"{FORETELL.parent}:{os.environ['PATH']}", **variables}
    process = subprocess.run(["sh", "-ec", script], env=env, capture_output=True, text=True)
    assert process.returncode == code, process.stdout + process.stderr
    assert_no_secret(process.stdout + process.stderr)
    return process.stdout


def hash_plan(foretell: Foretell, options: str = "") -> str:
    terraform = '"$FORETELL_TERRAFORM" -chdir=infra'
    run_shell(
        f"{terraform} plan -out=p {options} > /dev/null; {terraform} show -json p > plan.json"
    )
    return foretell("tfplan hash plan.json").strip()


def find_hash(text: str) -> str:
    return re.findall(r"p2:[0-9a-f]{64}", text)[-1]


async def plan_pull_request(head: str) -> str:
    """Run Terraform in one job and comment in another, and return the comment."""
    github, event = make_github(head), Path("event.json")
    write_event(event, head)
    second = {"GITHUB_TOKEN": GITHUB_TOKEN, "FORETELL_TERRAFORM": "/missing"}
    async with serve_github(github) as address:
        common = make_github_variables(address, event) | {"FORETELL_TRANSFER_KEY": "t" * 32}
        for unset, variables in {
            "PLAN_KEY": {"FORETELL_SAVE_TERRAFORM": "plans"},
            "TF_VAR_password": {"FORETELL_LOAD_TERRAFORM": "plans", **second},
        }.items():
            script = f"unset {unset}; foretell plan --local --comment"
            await asyncio.to_thread(run_shell, script, 0, **common, **variables)
    (comment,) = github.comments.values()
    assert_no_secret(comment.body)
    return comment.body


@OPENTOFU_ONLY
def test_the_hash_on_the_pull_request_approves_exactly_its_plan(foretell: Foretell) -> None:
    Path("foretell.yaml").write_text(INVENTORY)
    commit = "git -c user.name=a -c user.email=a@example.com commit -qm"
    run_shell(f"git init -q; git add foretell.yaml; {commit} inventory")
    run_shell("git update-ref refs/remotes/origin/main HEAD")
    run_shell(f"git add .; {commit} infra")
    comment = asyncio.run(plan_pull_request(run_shell("git rev-parse HEAD").strip()))
    MODULE.write_text(MAIN.replace("small", "large"))
    refusal = foretell(f"apply infra --expect-plan {find_hash(comment)}", 1)
    assert "  file infra/main.tf: changed\n" in refusal
    assert not STATE.exists()
    MODULE.write_text(MAIN)
    shutil.rmtree("cache/fingerprints")
    assert "1 added" in run_shell(APPLY, HASH=find_hash(comment))
    assert "small" in STATE.read_text()


@OPENTOFU_ONLY
def test_another_secret_is_refused_until_the_new_hash_is_approved(foretell: Foretell) -> None:
    Path("infra/new.tfvars").write_text(f'password = "{SECRET}-rotated"')
    command = "apply infra --var-file new.tfvars --expect-plan"
    refusal = foretell(f"{command} {hash_plan(foretell)}", 1)
    assert DIFFERENCE in refusal
    assert "rotated" not in refusal
    assert "p2:" not in refusal
    assert not STATE.exists()
    approved = hash_plan(foretell, "-var-file=new.tfvars")
    foretell(f"{command} {approved}")
    assert "rotated" in STATE.read_text()
    assert "create is no longer planned" in foretell(f"{command} {approved}", 1)
    assert "1 destroyed" in foretell(f"{command} {hash_plan(foretell, '-destroy')} --destroy")


def test_an_ephemeral_variable_reaches_the_apply(foretell: Foretell) -> None:
    MODULE.write_text(MAIN + "variable login { ephemeral = true }")
    Path("infra/login.tfvars").write_text(f'login = "{SECRET}"')
    approved = hash_plan(foretell, "-var-file=login.tfvars")
    assert "1 added" in foretell(f"apply infra --var-file login.tfvars --expect-plan {approved}")


@OPENTOFU_ONLY
def test_a_refusal_says_why_it_cannot_list_differences(foretell: Foretell, monkeypatch) -> None:
    command = f"apply infra --expect-plan {hash_plan(foretell)}"
    monkeypatch.setenv("PLAN_KEY", "x" * 32)
    assert "a different plan key" in foretell(command, 1)
    shutil.rmtree("cache")
    refusal = foretell(command, 1)
    assert "no fingerprint" in refusal
    assert '"small"' in refusal


@OPENTOFU_ONLY
def test_a_failed_plan_masks_a_variable_that_its_error_wraps(
    foretell: Foretell, monkeypatch, capfd
) -> None:
    monkeypatch.setenv("TF_VAR_seat", " ".join(["quiet harbor Lantern7"] * 6))
    Path("foretell.yaml").write_text(INVENTORY.replace("TF_VAR_password", "TF_VAR_seat"))
    commit = "git -c user.name=a -c user.email=a@example.com commit -qm"
    run_shell(f"git init -q; git add .; {commit} infra")
    MODULE.write_text('variable "seat" {}\nlocals { size = tonumber(var.seat) }\n')

    assert run(["plan", "--base", "HEAD"]) == 1

    report = "".join(capfd.readouterr())
    assert_no_secret(report)
    assert "cannot convert" in report
    assert "harbor" not in report


@OPENTOFU_ONLY
def test_the_tool_does_not_get_the_key(foretell: Foretell) -> None:
    dump = 'provisioner local-exec { command = "env > ../environment; env; false" }'
    MODULE.write_text(f"resource terraform_data a {{\n{dump}\n}}")
    command = f"apply infra --allow-provisioners --expect-plan {hash_plan(foretell)}"
    assert "Step apply failed" in foretell(command, 1)
    environment = Path("environment").read_text()
    assert SECRET in environment
    assert KEY.decode() not in environment


@OPENTOFU_ONLY
def test_closing_the_terminal_keeps_the_state(foretell: Foretell) -> None:
    os.mkfifo("started")
    wait = 'provisioner local-exec { command = "echo > ../started; exec sleep 600" }'
    last = f"resource terraform_data last {{\ndepends_on = [terraform_data.database]\n{wait}\n}}"
    MODULE.write_text(MAIN + last)
    hang_up = "(cat started; kill -HUP $$) > /dev/null 2>&1 &"
    script = f"{hang_up} {APPLY} --allow-provisioners 2>&1"
    previous = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under nohup
    try:
        assert "Interrupted at step apply" in run_shell(script, 1, HASH=hash_plan(foretell))
    finally:
        signal.signal(signal.SIGHUP, previous)
    assert "small" in STATE.read_text()


@OPENTOFU_ONLY
def test_nothing_runs_without_a_hash_or_beside_an_unsaved_state(foretell: Foretell) -> None:
    assert "expected `p2:`" in foretell("apply infra --expect-plan=", 1)
    Path("infra/errored.tfstate").touch()
    assert "state push" in foretell(f"apply infra --expect-plan p2:{'0' * 64}", 1)
    assert not STATE.exists()


@OPENTOFU_ONLY
def test_a_provisioner_added_after_the_approval_does_not_run(foretell: Foretell) -> None:
    MODULE.write_text('module m {\nsource = "../child"\nfor_each = { "a\\"]" = 1 }\n}')
    child = Path("child/main.tf")
    child.parent.mkdir()
    child.write_text("resource terraform_data a { count = 1 }")
    run_shell('"$FORETELL_TERRAFORM" -chdir=infra init')
    command = f"apply infra --expect-plan {hash_plan(foretell)}"
    touch = 'provisioner local-exec {\ncommand = "touch ../ran"\nwhen = create\n}'
    child.write_text(f"resource terraform_data a {{\ncount = 1\n{touch}\n}}")
    refusal = 'cover:\n  module.m["a\\"]"].terraform_data.a[0]\nNothing was applied'
    assert refusal in foretell(command, 1)
    assert not Path("ran").exists()
    foretell(f"{command} --allow-provisioners")
    Path("ran").unlink()

    child.write_text("")
    command = f"apply infra --expect-plan {hash_plan(foretell)}"
    on_destroy = f"lifecycle {{ destroy = true }}\n{touch.replace('create', 'destroy')}"
    child.write_text(f"removed {{\nfrom = terraform_data.a\n{on_destroy}\n}}")
    assert refusal in foretell(command, 1)
    assert not Path("ran").exists()


@OPENTOFU_ONLY
def test_a_wrapper_that_hides_exit_code_2_does_not_hide_changes(foretell: Foretell) -> None:
    wrapper = Path("wrapper")
    wrapper.write_text(f'#!/bin/sh\n"{os.environ["FORETELL_TERRAFORM"]}" "$@" || [ $? = 2 ]')
    wrapper.chmod(0o700)
    command = "apply infra --bin ./wrapper --expect-plan"
    assert "Nothing was applied" in foretell(f"{command} {EMPTY_HASH}", 1)
    output = foretell(f"{command} {hash_plan(foretell)}")
    assert "1 added" in output
    assert "Running apply" in output

    log = foretell(f"{command} {EMPTY_HASH}")  # an empty plan logs only its steps
    assert "Running apply" not in log
    assert "Applying" not in log
    assert "debug" not in log


def test_errors_do_not_quote_variables_files(foretell: Foretell) -> None:
    variables = "variable a { ephemeral = true }\nvariable b { ephemeral = true }\n"
    MODULE.write_text(variables + 'locals { c = file("${var.a} ${var.b}") }')
    Path("infra/a.auto.tfvars").write_text('a = "canary-pear"')
    for text, expected in {
        'b = "canary-plum"': "no file exists",
        'b = "canary-plum\n': "on b.tfvars line 1",
    }.items():
        Path("infra/b.tfvars").write_text(text)
        output = foretell(f"apply infra --var-file b.tfvars --expect-plan {EMPTY_HASH}", 1)
        assert expected in output
        assert "canary" not in output


@OPENTOFU_ONLY
def test_a_refusal_applies_the_masking_options(foretell: Foretell, monkeypatch) -> None:
    values = '["pear", "plum", { c = "lime", d = "fig-42" }, "kiwi"]'
    MODULE.write_text(f"resource terraform_data a {{ input = {values} }}")
    monkeypatch.setenv("FRUIT", "pear")
    options = (
        "--mask-env FRUIT --mask-regex pl.m --mask-path terraform_data.input.*.c --mask-name d"
    )
    refusal = foretell(f"apply infra --expect-plan {EMPTY_HASH} {options}", 1)
    assert re.findall("pear|plum|lime|fig-42|kiwi", refusal) == ["kiwi"]
