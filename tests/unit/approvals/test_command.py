"""The two modes of `foretell apply`."""

import pytest

from foretell.cli.app import run


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("apply --destroy", "--destroy works only with --expect-plan"),
        ("apply .", "DIRECTORY works only with --expect-plan"),
        ("apply --branch main --expect-plan p2:", "--branch works only without --expect-plan"),
        ("apply", "set FORETELL_PLAN_KEY"),
    ],
)
def test_a_missing_key_or_an_ignored_option_is_an_error(line: str, error: str, capsys) -> None:
    assert run(line.split()) == 1
    assert error in capsys.readouterr().err
