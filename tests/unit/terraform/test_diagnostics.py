"""Errors of terraform and tofu as one message."""

from functools import partial
from pathlib import Path

import pytest

from foretell.errors import AgentRejected, AgentUnavailable
from foretell.secrets.names import SecretNames
from foretell.terraform import diagnostics
from foretell.terraform.diagnostics import MAX_CHARS

FRAMED_OUTPUT = """\
╷
│ Warning: Something old
│\x20
│ Nobody needs this.
╵
╷
│ Error: Missing required argument
│\x20
│   on main.tf line 3, in resource "x" "a":
│    3: resource "x" "a" {
│\x20
│ The argument "size" is required, but no definition was found.
╵
"""
WORKING_DIRECTORY = Path("/var/cache/foretell/terraform/plans/i-1-abc/tree/infra")

make_error = partial(diagnostics.make_error, mask=str, secret_names=SecretNames())
read_diagnostics = partial(diagnostics.read_diagnostics, mask=str, secret_names=SecretNames())


def test_frames_and_warnings_are_removed() -> None:
    message = read_diagnostics(FRAMED_OUTPUT)
    assert message.startswith("Missing required argument\n")
    assert "Nobody needs this" not in message
    assert "│" not in message


def test_errors_of_the_configuration_come_before_those_of_init() -> None:
    preamble = (
        "Error: Terraform encountered problems during initialisation, including problems\n"
        "with the configuration, described below.\n\n"
    )
    assert read_diagnostics(f"{preamble}Error: Invalid expression\n").startswith(
        "Invalid expression"
    )
    assert "encountered problems" in read_diagnostics(preamble)


def test_errors_contain_no_local_paths() -> None:
    message = read_diagnostics(
        f"Error: can't open {WORKING_DIRECTORY}/main.tf in {WORKING_DIRECTORY}",
        directories=[WORKING_DIRECTORY],
    )
    assert message == "can't open main.tf in ."


@pytest.mark.parametrize(
    "line",
    [
        '  3:   password = "hunter2-hunter2"',
        '    │ var.db_password is "hunter2-hunter2"',
        '  3:   "api_key": "hunter2-hunter2"',
        "invalid password: hunter2-hunter2",
        "  3: url = https://user:hunter2-hunter2@host/x",
        "Authorization: Bearer hunter2-hunter2",
    ],
)
def test_secrets_in_quoted_lines_are_masked(line: str) -> None:
    assert "hunter2" not in read_diagnostics(f"Error: no\n{line}\n")


@pytest.mark.parametrize(
    "excerpt",
    [
        '   3: greeting = "canary\n   4: canary',
        '12345: greeting = "canary"',
        '│    3: a = b\n│     ├────────────────\n│     │ var.greeting is "canary"',
        '   3: a = b\n\nwith local.a as "canary",\n     local.b as "canary".',
        'with \nlocal.a as "canary."\n,\n     \nlocal.b as "canary"\n.',
    ],
)
def test_quoted_code_and_its_values_are_left_out(excerpt: str) -> None:
    output = f"Error: no\n\n  on a.tfvars line 3:\n{excerpt}\n\nThe reason.\n"
    assert read_diagnostics(output) == "no\n  on a.tfvars line 3:\nThe reason."


def test_other_lines_stay_readable() -> None:
    for line in ('size = "large"', "the token is expired", "invalid token: expired"):
        assert line in read_diagnostics(f"Error: no\n{line}\n")


def test_known_secrets_are_masked() -> None:
    message = read_diagnostics(
        "Error: bad pin 1234 here", mask=lambda text: text.replace("1234", "***")
    )
    assert message == "bad pin *** here"


def test_the_first_error_is_kept_if_there_are_many() -> None:
    message = read_diagnostics("Error: the cause\n" + "Error: an effect\n" * 10_000)
    assert message.startswith("the cause")
    shown, _, note = message.rpartition("\n")
    assert len(shown) <= MAX_CHARS
    assert note.endswith(" more characters)")


@pytest.mark.parametrize(
    "output",
    [
        "Error: Error acquiring the state lock\n\nLock Info: …",
        "Error: Failed to query available provider packages\n\ncould not connect to registry.x: "
        "dial tcp 1.2.3.4:443: connect: connection refused",
        "Error: registry returned 502 Bad Gateway",
        'Error: Get "https://x": net/http: TLS handshake timeout',
    ],
)
def test_temporary_errors_are_retryable(output: str) -> None:
    assert isinstance(make_error("tofu init", output), AgentUnavailable)


@pytest.mark.parametrize(
    ("output", "advice"),
    [
        ('Error: No value for required variable\n\nvariable "x"', "varFiles"),
        ("Error: Backend configuration changed", "backendConfig"),
        ("Error: Inconsistent dependency lock file", "commit the lock file"),
        ("Error: Unsupported Terraform Core version", "`bin`"),
        ("Error: Unsupported block type", ""),
    ],
)
def test_permanent_errors_have_advice(output: str, advice: str) -> None:
    error = make_error("terraform plan", output)
    assert isinstance(error, AgentRejected)
    assert error.message.startswith("terraform plan failed: ")
    assert advice in error.message


def test_an_error_without_output_says_so() -> None:
    assert make_error("tofu plan", "").message == "tofu plan failed: no reason given"


def test_configured_names_decide_what_is_masked() -> None:
    output = 'Error: no\npin = "4711"\ntoken = "word"\n'
    error = make_error(
        "terraform plan", output, secret_names=SecretNames(mask=("pin",), show=("token",))
    )
    assert error.message.endswith('pin = ***\ntoken = "word"')


def test_a_part_of_a_value_that_looks_like_a_template_is_masked() -> None:
    output = 'Error: Invalid keyword\n\n"canary" is not a valid template control keyword.\n'
    assert "canary" not in read_diagnostics(output)


def test_a_failed_external_program_gets_a_hint_about_the_sandbox() -> None:
    output = "Error: External Program Execution Failed\nError Message: fatal: not a git repository"
    error = make_error("tofu plan", output, mask=str, secret_names=SecretNames())
    assert "not a git repository" in error.message
    assert "sandbox" in error.message
    assert "# reads" in error.message
