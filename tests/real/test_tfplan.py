"""Read binary plan files of the real programs."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from foretell.cli import tfplan
from foretell.cli.options import CommandExit
from foretell.cli.tfplan import read_plan
from foretell.domain.errors import InvalidRequest
from foretell.formats.tfplan.compare import compare
from foretell.formats.tfplan.hash import hash_plan
from foretell.formats.tfplan.plan import Plan
from foretell.formats.tfplan.verdict import PlanCategory, classify_plan

KEY = b"k" * 32
SECRET = "S3cr3t-Value-42"


@pytest.fixture(params=["tofu", "terraform"])
def program(request: pytest.FixtureRequest, real_program: Callable[[str], Path]) -> str:
    return str(real_program(request.param))


@pytest.fixture
def planned(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, program: str
) -> Callable[..., tuple[int, Plan]]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TF_CLI_CONFIG_FILE", "/dev/null")

    def call(*arguments: str) -> int:
        quiet = subprocess.DEVNULL
        return subprocess.run(
            [program, *arguments], stdin=quiet, stdout=quiet, stderr=quiet
        ).returncode

    def plan(configuration: str, name: str, *options: str, apply: bool = False) -> tuple[int, Plan]:
        Path("main.tf").write_text(configuration)
        assert call("init", "-input=false") == 0
        code = call("plan", "-input=false", "-detailed-exitcode", f"-out={name}", *options)
        assert not apply or call("apply", "-input=false", name) == 0
        return code, read_plan(name, program)

    return plan


def thing(name: str = "a", body: str = "") -> str:
    return f'resource "terraform_data" "{name}" {{\n{body}\n}}\n'


def output(value: str) -> str:
    return f'output "o" {{\n  value = {value}\n}}\n'


NUMBER = 'variable "n" {\n  default = 1\n}\n'
CONDITION = '    condition     = var.n == 2\n    error_message = "no"\n'
SENSITIVE = f'variable "p" {{\n  sensitive = true\n  default   = "{SECRET}"\n}}\n'
MOVED = "moved {\n  from = terraform_data.a\n  to   = terraform_data.b\n}\n"
REMOVED = "removed {\n  from = terraform_data.a\n  lifecycle {\n    destroy = false\n  }\n}\n"
FIRST = "lifecycle {\n  create_before_destroy = true\n}"

ROWS = {
    "move": (thing(), thing("b") + MOVED, 2, "changes", {"move": 1}),
    "forget": (thing(), REMOVED, 2, "changes", {"forget": 1}),
    "import": (
        "",
        thing() + 'import {\n  to = terraform_data.a\n  id = "x"\n}\n',
        *(2, "changes", {"import": 1}),
    ),
    "output": (output("1"), output("2"), 2, "changes", {"outputs": 1}),
    "unmarked copy": (
        SENSITIVE + thing(body="input = var.p"),
        *(SENSITIVE, 2, "destructive", {"delete": 1}),
    ),
    "sensitivity": (
        thing(body=f'input = sensitive("{SECRET}")'),
        thing(body=f'input = "{SECRET}"'),
        *(2, "changes", {"update": 1}),
    ),
    "failed": (
        thing("old"),
        NUMBER + thing("new", f"lifecycle {{\n  precondition {{\n{CONDITION}  }}\n}}"),
        *(1, "errored", {"delete": 1}),
    ),
    "replace": (
        thing(body="triggers_replace = 1"),
        thing(body="triggers_replace = 2"),
        *(2, "destructive", {"replace": 1}),
    ),
    "replace, new one first": (
        thing(body=f"triggers_replace = 1\n{FIRST}"),
        thing(body=f"triggers_replace = 2\n{FIRST}"),
        *(2, "destructive", {"replace": 1}),
    ),
    "volatile": (
        thing(body="input = timestamp()"),
        thing(body="input = timestamp()"),
        *(2, "changes", {"update": 1}),
    ),
    "failing check": (
        NUMBER + thing(),
        NUMBER + thing() + f'check "c" {{\n  assert {{\n{CONDITION}  }}\n}}\n',
        *(0, "no-changes", {}),
    ),
    "nothing": (thing(body="input = 1"), thing(body="input = 1"), 0, "no-changes", {}),
}


@pytest.mark.parametrize("row", ROWS)
def test_a_real_plan_has_the_right_verdict_and_shows_no_secret(
    planned, program: str, row: str, capsys: pytest.CaptureFixture[str]
) -> None:
    before, after, code, word, counts = ROWS[row]
    planned(before, "first", apply=True)
    assert planned(after, "second")[0] == code
    outputs = {}
    for form in ("json", "text", "markdown", "html"):
        arguments = ["show", "second", "--program", program, "--detailed-exitcode", "-o", form]
        with pytest.raises(CommandExit) as ending:
            tfplan.app(args=arguments, standalone_mode=False)
        assert ending.value.code == code
        outputs[form] = capsys.readouterr().out
    assert SECRET not in "".join(outputs.values())
    document = json.loads(outputs["json"])
    assert document["verdict"] == word
    assert {name: number for name, number in document["counts"].items() if number} == counts


def test_a_targeted_plan_is_incomplete_for_every_program(planned) -> None:
    configuration = thing() + thing("b") + output("terraform_data.b.id")
    part = classify_plan(planned(configuration, "part", "-target=terraform_data.a")[1])
    assert (part.incomplete_because, part.counts.create) == (("targeted",), 1)
    planned(configuration, "all", apply=True)
    part = classify_plan(planned(configuration, "part", "-target=terraform_data.a")[1])
    assert (part.category, part.has_changes) == (PlanCategory.INCOMPLETE, None)


@pytest.mark.parametrize("option", ["-refresh=true", "-refresh-only", "-refresh=false", "-destroy"])
def test_a_complete_plan_is_not_incomplete(planned, option: str) -> None:
    configuration = thing() + output("terraform_data.a.id") + output("null").replace('"o"', '"n"')
    assert classify_plan(planned(configuration, "none", option)[1]).incomplete_because == ()
    planned(configuration, "all", apply=True)
    assert classify_plan(planned(configuration, "some", option)[1]).incomplete_because == ()


CONFIGURATION = f'resource "terraform_data" "a" {{\n  input = sensitive("{SECRET}")\n}}\n'


def test_the_same_change_has_the_same_hash(planned) -> None:
    first, second = (planned(CONFIGURATION, name)[1] for name in ("one", "two"))
    assert hash_plan(first, KEY) == hash_plan(second, KEY)
    assert compare(first, second) == ()


def test_a_changing_value_is_named_by_its_path(planned) -> None:
    planned(CONFIGURATION, "first", apply=True)
    volatile = 'resource "terraform_data" "a" {\n  input = "%s"\n}\n'
    first = planned(volatile % "1", "one")[1]
    second = planned(volatile % "2", "two")[1]
    assert [(d.address, d.paths) for d in compare(first, second)] == [
        ("terraform_data.a", ("input",))
    ]


def test_no_changes_agrees_with_the_program(planned) -> None:
    planned(CONFIGURATION, "first", apply=True)
    code, second = planned(CONFIGURATION, "second")
    assert code == 0
    assert classify_plan(second).category is PlanCategory.NO_CHANGES


def test_an_invalid_plan_file_has_the_error_of_the_program(tmp_path: Path, program: str) -> None:
    broken = tmp_path / "broken"
    broken.write_bytes(b"PK\x03\x04 no plan")
    with pytest.raises(InvalidRequest, match=r"broken can't be read; .*show -json failed"):
        read_plan(str(broken), program)
