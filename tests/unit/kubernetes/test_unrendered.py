"""The diff of a failed render's inputs doesn't show files of secret values."""

from pathlib import Path

import pytest

from foretell.kubernetes.unrendered import ChangedInputs, diff_inputs
from foretell.secrets.names import DEFAULT_NAMES
from tests.support.git import write_files


@pytest.mark.parametrize(
    ("path", "header", "is_shown"),
    [
        ("secrets.yaml", "metadata: {team: shop}", False),
        ("secrets-prod.yaml", "", False),
        ("secret_values.yaml", "", False),
        ("Secrets.yaml", "", False),
        ("secrets-operator/values.yaml", "", True),
        ("external-secrets-prod.yaml", "", True),
    ],
)
def test_files_named_after_secrets(tmp_path: Path, path: str, header: str, is_shown: bool) -> None:
    roots = [tmp_path / "base", tmp_path / "head"]
    for root, login in zip(roots, ("correcthorse", "batterystaple"), strict=True):
        write_files(root, {path: f"{header}\nlogin: {login}"})

    result = diff_inputs(ChangedInputs(roots, [path], {}, DEFAULT_NAMES, secrets=()))
    assert ("batterystaple" in repr([result.diff, result.fields])) is is_shown
