"""Read binary plan files of the real tools."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from foretell.cli import tfplan
from foretell.cli.shared.options import CommandExit
from foretell.cli.tfplan import read_plan
from foretell.errors import InvalidRequest
from foretell.terraform.plan.compare import compare
from foretell.terraform.plan.hash import hash_plan
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.verdict import PlanCategory, classify_plan
from tests.support.terraform.harness import resource_block

KEY = b"k" * 32
SECRET = "S3cr3t-Value-42"


@pytest.fixture(params=["tofu", "terraform"])
def tool(
    request: pytest.FixtureRequest,
    real_tool: Callable[[str], Path],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> str:
    """Return the tool, and enter an empty directory. Built-in resources need no `init` there."""
    monkeypatch.chdir(tmp_path)
    Path("cli.tfrc").write_text("disable_checkpoint = true\n")
    monkeypatch.setenv("TF_CLI_CONFIG_FILE", str(tmp_path / "cli.tfrc"))
    return str(real_tool(request.param))


def run_tool(tool: str, *arguments: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run([tool, *arguments], stdin=subprocess.DEVNULL, capture_output=True)


def apply(tool: str, configuration: str) -> None:
    Path("main.tf").write_text(configuration)
    assert run_tool(tool, "apply", "-input=false", "-auto-approve").returncode == 0


def save_plan(tool: str, configuration: str, *options: str) -> int:
    """Write the file `plan`, and return the tool's exit code."""
    Path("main.tf").write_text(configuration)
    Path("plan").unlink(missing_ok=True)
    arguments = "-input=false", "-detailed-exitcode", "-out=plan", *options
    return run_tool(tool, "plan", *arguments).returncode


def make_plan(tool: str, configuration: str, *options: str) -> ParsedPlan:
    save_plan(tool, configuration, *options)
    return read_plan("plan", tool)


def output_block(value: str) -> str:
    return f'output "o" {{\n  value = {value}\n}}\n'


NUMBER = 'variable "n" {\n  default = 1\n}\n'
CONDITION = '    condition     = var.n == 2\n    error_message = "no"\n'
SENSITIVE = f'variable "p" {{\n  sensitive = true\n  default   = "{SECRET}"\n}}\n'
MOVED = "moved {\n  from = terraform_data.a\n  to   = terraform_data.b\n}\n"
REMOVED = "removed {\n  from = terraform_data.a\n  lifecycle {\n    destroy = false\n  }\n}\n"
CREATE_FIRST = "lifecycle {\n  create_before_destroy = true\n}"

CASES = {
    "move": (resource_block(), resource_block("b") + MOVED, 2, "changes", {"move": 1}),
    "forget": (resource_block(), REMOVED, 2, "changes", {"forget": 1}),
    "import": (
        "",
        resource_block() + 'import {\n  to = terraform_data.a\n  id = "x"\n}\n',
        *(2, "changes", {"import": 1}),
    ),
    "output": (output_block("1"), output_block("2"), 2, "changes", {"outputs": 1}),
    "unmarked copy": (
        SENSITIVE + resource_block(body="input = var.p"),
        *(SENSITIVE, 2, "destructive", {"delete": 1}),
    ),
    "sensitivity": (
        resource_block(body=f'input = sensitive("{SECRET}")'),
        resource_block(body=f'input = "{SECRET}"'),
        *(2, "changes", {"update": 1}),
    ),
    "failed": (
        resource_block("old"),
        NUMBER + resource_block("new", f"lifecycle {{\n  precondition {{\n{CONDITION}  }}\n}}"),
        *(1, "errored", {"delete": 1}),
    ),
    "replace": (
        resource_block(body="triggers_replace = 1"),
        resource_block(body="triggers_replace = 2"),
        *(2, "destructive", {"replace": 1}),
    ),
    "replace, new one first": (
        resource_block(body=f"triggers_replace = 1\n{CREATE_FIRST}"),
        resource_block(body=f"triggers_replace = 2\n{CREATE_FIRST}"),
        *(2, "destructive", {"replace": 1}),
    ),
    "volatile": (
        resource_block(body="input = timestamp()"),
        resource_block(body="input = timestamp()"),
        *(2, "changes", {"update": 1}),
    ),
    "failing check": (
        NUMBER + resource_block(),
        NUMBER + resource_block() + f'check "c" {{\n  assert {{\n{CONDITION}  }}\n}}\n',
        *(0, "no-changes", {}),
    ),
    "nothing": (
        resource_block(body="input = 1"),
        resource_block(body="input = 1"),
        0,
        "no-changes",
        {},
    ),
}


# test_agent.py plans the same changes with OpenTofu.
@pytest.mark.parametrize(
    ("tool", "case"),
    [
        *(("terraform", case) for case in CASES),
        ("tofu", "unmarked copy"),
        ("tofu", "sensitivity"),
        ("tofu", "failed"),
    ],
    indirect=["tool"],
)
def test_a_real_plan_has_the_right_verdict_and_shows_no_secret(
    tool: str, case: str, capsys: pytest.CaptureFixture[str]
) -> None:
    before, after, code, verdict, counts = CASES[case]
    if before:
        apply(tool, before)
    assert save_plan(tool, after) == code
    Path("plan.json").write_bytes(run_tool(tool, "show", "-json", "plan").stdout)
    outputs = {}
    for format in ("json", "text", "markdown", "html"):
        file = "plan" if format == "json" else "plan.json"  # each read of `plan` runs the tool
        arguments = ["show", file, "--bin", tool, "--detailed-exitcode", "-o", format]
        with pytest.raises(CommandExit) as caught:
            tfplan.app(args=arguments, standalone_mode=False)
        assert caught.value.code == code
        outputs[format] = capsys.readouterr().out
    assert SECRET not in "".join(outputs.values())
    document = json.loads(outputs["json"])
    assert document["verdict"] == verdict
    assert {name: number for name, number in document["counts"].items() if number} == counts


def test_a_targeted_plan_is_incomplete_for_every_tool(tool: str) -> None:
    configuration = resource_block() + resource_block("b") + output_block("terraform_data.b.id")
    verdict = classify_plan(make_plan(tool, configuration, "-target=terraform_data.a"))
    assert (verdict.incomplete_because, verdict.counts.create) == (("targeted",), 1)
    apply(tool, configuration)
    verdict = classify_plan(make_plan(tool, configuration, "-target=terraform_data.a"))
    assert (verdict.category, verdict.has_changes) == (PlanCategory.INCOMPLETE, None)


# Terraform reports whether a plan is complete. For OpenTofu, Foretell has to infer it.
@pytest.mark.parametrize(
    ("tool", "option"),
    [
        ("tofu", "-refresh=true"),
        ("tofu", "-refresh-only"),
        ("tofu", "-refresh=false"),
        ("tofu", "-destroy"),
        ("terraform", "-refresh-only"),
    ],
    indirect=["tool"],
)
def test_a_complete_plan_is_not_incomplete(tool: str, option: str) -> None:
    configuration = (
        resource_block()
        + output_block("terraform_data.a.id")
        + output_block("null").replace('"o"', '"n"')
    )
    assert classify_plan(make_plan(tool, configuration, option)).incomplete_because == ()
    apply(tool, configuration)
    assert classify_plan(make_plan(tool, configuration, option)).incomplete_because == ()


CONFIGURATION = f'resource "terraform_data" "a" {{\n  input = sensitive("{SECRET}")\n}}\n'


def test_the_same_change_has_the_same_hash(tool: str) -> None:
    first, second = (make_plan(tool, CONFIGURATION) for _ in range(2))
    assert hash_plan(first, KEY) == hash_plan(second, KEY)
    assert compare(first, second) == ()


@pytest.mark.parametrize("tool", ["tofu"], indirect=True)
def test_a_changing_value_is_named_by_its_path(tool: str) -> None:
    apply(tool, CONFIGURATION)
    volatile = 'resource "terraform_data" "a" {\n  input = "%s"\n}\n'
    first = make_plan(tool, volatile % "1")
    second = make_plan(tool, volatile % "2")
    assert [(d.address, d.paths) for d in compare(first, second)] == [
        ("terraform_data.a", ("input",))
    ]


def test_an_invalid_plan_file_has_the_error_of_the_tool(tmp_path: Path, tool: str) -> None:
    broken = tmp_path / "broken"
    broken.write_bytes(b"PK\x03\x04 no plan")
    with pytest.raises(InvalidRequest, match=r"broken can't be read; .*show -json failed"):
        read_plan(str(broken), tool)
