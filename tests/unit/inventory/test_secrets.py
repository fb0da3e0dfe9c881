"""Secret references are resolved, and errors never contain secrets."""

from pathlib import Path
from typing import Any

import pytest

from foretell.errors import AgentRejected
from foretell.inventory.secrets import SecretResolver

CANARY = "canary-5f2e"


def test_references_are_resolved_at_any_depth(tmp_path: Path) -> None:
    (tmp_path / "token").write_text(f"{CANARY}-file\n")
    value = {"a": [{"env": "TOKEN"}, 1], "b": {"c": {"file": str(tmp_path / "token")}}}
    resolved = SecretResolver({"TOKEN": CANARY}, [tmp_path]).resolve(value)
    assert resolved.value == {"a": [CANARY, 1], "b": {"c": f"{CANARY}-file"}}
    assert resolved.secrets == {CANARY, f"{CANARY}-file"}


@pytest.mark.parametrize(
    "value", [{"env": "A", "file": "b"}, {"env": 1}, {"env": {"NAME": "x"}}, {"envs": "A"}, {}]
)
def test_a_reference_is_a_map_with_exactly_one_key(value: dict[str, Any]) -> None:
    resolved = SecretResolver({"A": CANARY}, None).resolve(value)
    assert resolved.value == value
    assert not resolved.secrets


def expect_rejection(
    value: dict[str, str], environ: dict[str, str], roots: list[Path] | None
) -> str:
    with pytest.raises(AgentRejected) as caught:
        SecretResolver(environ, roots).resolve({"deep": [value]})
    return caught.value.message


def test_a_missing_secret_is_named() -> None:
    assert "{env: TOKEN} is missing" in expect_rejection({"env": "TOKEN"}, {}, None)
    assert "cannot read the secret {file: /nowhere/x}" in expect_rejection(
        {"file": "/nowhere/x"}, {}, None
    )


def test_an_empty_secret_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "empty").write_text("\n")
    assert "is empty" in expect_rejection({"env": "A"}, {"A": ""}, None)
    assert "is empty" in expect_rejection({"file": str(tmp_path / "empty")}, {}, None)


def test_variables_of_foretell_cannot_be_referenced() -> None:
    message = expect_rejection(
        {"env": "FORETELL_SECRET_KEY"}, {"FORETELL_SECRET_KEY": CANARY}, None
    )
    assert "is not allowed" in message
    assert CANARY not in message


def test_files_outside_the_secret_directories_are_rejected(tmp_path: Path) -> None:
    allowed = tmp_path / "allowed"
    allowed.mkdir()
    (tmp_path / "other").write_text(CANARY)
    (allowed / "link").symlink_to(tmp_path / "other")
    for name in (tmp_path / "other", allowed / "link", allowed / ".." / "other"):
        message = expect_rejection({"file": str(name)}, {}, [allowed])
        assert "FORETELL_SECRET_ROOTS" in message
    assert "is not allowed" in expect_rejection({"file": "relative"}, {}, None)


def test_binary_and_large_files_are_rejected(tmp_path: Path) -> None:
    (tmp_path / "binary").write_bytes(b"\xff\x00")
    (tmp_path / "long").write_bytes(b"x" * (1024 * 1024 + 1))
    assert "isn't UTF-8 text" in expect_rejection({"file": str(tmp_path / "binary")}, {}, None)
    assert "is larger than 1,048,576 bytes" in expect_rejection(
        {"file": str(tmp_path / "long")}, {}, None
    )
