"""A setting still works under its former name."""

from datetime import timedelta
from pathlib import Path

import pytest

from foretell.system.settings.read import read_settings
from foretell.system.settings.renamed_keys import _warn_once


@pytest.fixture(autouse=True)
def _forget_warnings() -> None:
    _warn_once.cache_clear()


@pytest.mark.parametrize(
    ("old", "text", "new", "value"),
    [
        ("approval_days", "2", "approval_ttl", timedelta(days=2)),
        ("download_programs", "false", "download_tools", False),
        ("program_channel", "mirror", "tool_channel", "mirror"),
    ],
)
def test_an_old_name_is_read_with_a_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, old: str, text: str, new: str, value: object
) -> None:
    file = tmp_path / "settings.yaml"
    file.write_text(f"{old}: {text}")

    assert getattr(read_settings({"FORETELL_CONFIG": str(file)}), new) == value
    assert getattr(read_settings({f"FORETELL_{old.upper()}": text}), new) == value
    assert caplog.messages == [
        f"warning: {old} is deprecated: use {new}",
        f"warning: FORETELL_{old.upper()} is deprecated: use FORETELL_{new.upper()}",
    ]


def test_the_new_name_wins() -> None:
    settings = read_settings({"FORETELL_APPROVAL_DAYS": "2", "FORETELL_APPROVAL_TTL": "30m"})
    assert dict(settings)["approval_ttl"] == timedelta(minutes=30)
