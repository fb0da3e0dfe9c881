"""The command `foretell tfplan`."""

import gc
import io
import json
from collections.abc import Callable
from pathlib import Path

import pytest

from foretell.cli import tfplan
from foretell.cli.shared.options import CommandExit
from foretell.cli.terraform.secret_options import read_key
from foretell.errors import InvalidRequest

SECRET = "Canary-77-of-the-mine"
CommandResult = tuple[int, str, str]


def make_plan_json(**change: object) -> str:
    entry = {"address": "x.a", "type": "x", "name": "a", "change": change}
    return json.dumps({"format_version": "1.2", "resource_changes": [entry], "planned_values": {}})


DELETE = make_plan_json(actions=["delete"], before={"password": SECRET, "n": 1}, after=None)
NO_CHANGES = make_plan_json(actions=["no-op"], before={"n": 1}, after={"n": 1})
FAILED = json.dumps({**json.loads(DELETE), "errored": True})


@pytest.fixture
def foretell(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> Callable[..., CommandResult]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FORETELL_CACHE_DIR", str(tmp_path))
    for name, text in {"delete": DELETE, "nothing": NO_CHANGES, "failed": FAILED}.items():
        (tmp_path / f"{name}.json").write_text(text)
    (tmp_path / "key").write_bytes(b"k" * 32)

    def run(*arguments: str) -> CommandResult:
        code = 0
        try:
            tfplan.app(args=arguments, standalone_mode=False)
        except CommandExit as error:
            code = error.code
        output = capsys.readouterr()
        return code, output.out, output.err

    return run


@pytest.mark.parametrize("output", ["text", "markdown", "html", "json"])
def test_every_output_format_shows_the_change_without_secrets(foretell, output: str) -> None:
    code, stdout, _ = foretell("show", "delete.json", "--output", output)
    assert code == 0
    assert "x.a" in stdout
    assert SECRET not in stdout


def test_enables_the_garbage_collector_again(foretell) -> None:
    foretell("show", "delete.json")
    with pytest.raises(InvalidRequest):
        foretell("show", "missing.json")
    assert gc.isenabled()


@pytest.mark.parametrize(
    ("plan", "plain", "detailed"), [("delete", 0, 2), ("nothing", 0, 0), ("failed", 1, 1)]
)
def test_exit_codes_follow_the_verdict(foretell, plan: str, plain: int, detailed: int) -> None:
    assert foretell("show", f"{plan}.json")[0] == plain
    assert foretell("show", f"{plan}.json", "--detailed-exitcode")[0] == detailed


def test_json_has_verdict_counts_and_changes(foretell) -> None:
    plan_document = json.loads(foretell("show", "delete.json", "-o", "json")[1])
    assert plan_document["verdict"] == "destructive"
    assert plan_document["counts"]["delete"] == 1
    assert plan_document["changes"][0] == {
        "impact": "deletion",
        "address": "x.a",
        "deposed": None,
        "actions": ["delete"],
        "reason": None,
        "tags": [],
    }
    assert plan_document["driftCount"] == 0


def test_text_ends_with_the_verdict(foretell) -> None:
    assert foretell("show", "delete.json")[1].endswith("\n\nVerdict: destructive\n")


def test_colors_only_if_the_terminal_supports_them(
    foretell, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert "\x1b" not in foretell("show", "delete.json")[1]
    for name, value in {"FORCE_COLOR": "1", "TERM": "xterm"}.items():
        monkeypatch.setenv(name, value)
    monkeypatch.delenv("NO_COLOR", raising=False)
    assert '\x1b[31m  - resource "x" "a" {\x1b[0m' in foretell("show", "delete.json")[1]
    monkeypatch.setenv("NO_COLOR", "1")
    assert "\x1b" not in foretell("show", "delete.json")[1]


def test_reads_a_plan_from_standard_input(foretell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(DELETE.encode())))
    assert "x.a will be destroyed" in foretell("show", "-")[1]


def test_reads_a_binary_plan_in_the_directory_with_its_providers(foretell) -> None:
    Path("infra/.terraform").mkdir(parents=True)
    Path("infra/plan").write_bytes(b"PK\x03\x04")
    tool = Path("tool")
    tool.write_text(f"#!/bin/sh\ntest -d .terraform && cat <<'END'\n{DELETE}\nEND\n")
    tool.chmod(0o755)
    code, stdout, _ = foretell("show", "infra/plan", "--bin", "./tool")
    assert (code, "x.a will be destroyed" in stdout) == (0, True)


def test_prints_only_the_hash(foretell) -> None:
    code, stdout, stderr = foretell("hash", "delete.json", "--plan-key-file", "key")
    assert code == 0
    assert len(stdout) == len("p2:") + 64 + 1
    assert stdout.startswith("p2:")
    assert stderr == ""


def test_a_text_key_is_the_same_in_a_file_and_in_a_variable(foretell, monkeypatch) -> None:
    monkeypatch.setenv("KEY", "k" * 32)
    expected = foretell("hash", "delete.json", "--key-env", "KEY")
    Path("key").write_text("k" * 32 + "\n")
    assert foretell("hash", "delete.json", "--plan-key-file", "key") == expected


@pytest.mark.parametrize("key", [b"k" * 31 + b"\n", b"\xff" * 32 + b"\n"])
def test_a_binary_key_keeps_its_last_byte(tmp_path: Path, key: bytes) -> None:
    (tmp_path / "key").write_bytes(key)
    assert read_key(tmp_path / "key", "") == key


def test_compare_exits_with_2_for_differences(foretell) -> None:
    assert foretell("compare", "delete.json", "delete.json")[0] == 0
    code, stdout, _ = foretell("compare", "delete.json", "nothing.json")
    assert code == 2
    assert stdout == "x.a: only in the first plan\n"
    differences = json.loads(foretell("compare", "delete.json", "nothing.json", "-o", "json")[1])
    assert differences["differences"][0]["address"] == "x.a"


def test_applies_masks_from_options(foretell, monkeypatch: pytest.MonkeyPatch) -> None:
    Path("m.json").write_text(
        make_plan_json(actions=["create"], after={"a": f"u:{SECRET}@h acct-12"})
    )
    monkeypatch.setenv("MY_DB_PASS", SECRET)
    stdout = foretell("show", "m.json", "--mask-env", "MY_DB_PASS", "--mask-regex", r"acct-\d+")[1]
    assert 'a = "u:***@h ***"' in stdout
    monkeypatch.setenv("PIN", "4711")
    Path("pin.json").write_text(
        make_plan_json(actions=["create"], after={"a": 4711, "b": "x 4711"})
    )
    assert "4711" not in foretell("show", "pin.json", "--mask-env", "PIN")[1]
    assert "NOT_SET is not set" in foretell("show", "m.json", "--mask-env", "NOT_SET")[2]
    assert SECRET not in foretell("show", "m.json", "--mask-path", "x.a")[1]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["show", "missing.json"], "missing.json can't be read: No such file"),
        (["hash", "delete.json", "--plan-key-file", "missing"], "key file missing can't be read"),
        (["hash", "delete.json"], "either --plan-key-file or --key-env"),
        (["hash", "delete.json", "--key-env", "NO_SUCH_KEY"], "the variable is not set"),
        (["show", "main.tf"], "main.tf: the plan is not JSON"),
        (["compare", "-", "-"], "only one of the two"),
        (["show", "delete.json", "--mask-regex", "("], "mask pattern"),
        (["show", "binary", "--bin", "no-such-tool"], "no-such-tool was not found"),
    ],
)
def test_wrong_input_gives_a_clear_message(foretell, arguments: list[str], message: str) -> None:
    Path("binary").write_bytes(b"PK\x03\x04")
    Path("main.tf").write_text('resource "x" "a" {}')
    with pytest.raises(Exception, match=message) as caught:
        foretell(*arguments)
    assert type(caught.value).__module__.startswith("foretell.")


def test_refuses_a_short_key_without_showing_it(foretell) -> None:
    Path("short").write_bytes(b"short-key-bytes")
    with pytest.raises(InvalidRequest, match="32 bytes") as caught:
        foretell("hash", "delete.json", "--plan-key-file", "short")
    assert "short-key-bytes" not in str(caught.value)
