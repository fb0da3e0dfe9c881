"""The diff of a failed render's inputs doesn't show files of secret values."""

from pathlib import Path

import pytest

from foretell.kubernetes.unrendered import ChangedInputs, diff_inputs, list_input_secrets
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


@pytest.mark.parametrize(
    ("other", "copy", "masked"),
    [
        ({"token-mill": {"env": {"HOME": "/srv-data"}}}, "/srv-data", set()),
        ({"token-mill": {"env": {"CREW": "dock-hands"}}}, "dock-hands", {"dock-hands"}),
        ({"tokens": {"a": "/plum7Harbor"}}, "/plum7Harbor", {"/plum7Harbor", "/ready"}),
        ({"token-mill": {"env": [{"name": "HOME", "value": "/srv-data"}]}}, "/srv-data", set()),
        ({"args": ["--password", "/srv-data"]}, "/srv-data", {"/srv-data"}),
        ({"password": "/srv-data"}, "/srv-data", {"/srv-data"}),
        ({"kind": "Secret", "stringData": {"a": "/my-hook"}}, "/my-hook", {"/my-hook", "/ready"}),
    ],
)
def test_a_value_that_another_release_has_too(
    other: dict[str, object], copy: str, masked: set[str]
) -> None:
    new = {"mount": {"target": copy}, "probe": {"target": "/ready"}}
    inputs = ChangedInputs(
        (), (), {"web": ({}, new)}, DEFAULT_NAMES, secrets=(), values=[other, new]
    )

    assert list_input_secrets(inputs) == masked


def test_the_replacement_of_a_weak_password_of_another_release_is_masked() -> None:
    settings = {"web": ({"gate": "plum-harbor"}, {"gate": "kiwi-lantern"})}
    values = [{"password": "plum-harbor"}]
    inputs = ChangedInputs((), (), settings, DEFAULT_NAMES, secrets=(), values=values)

    assert list_input_secrets(inputs) == {"plum-harbor", "kiwi-lantern"}
