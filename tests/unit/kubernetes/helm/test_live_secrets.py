"""Secrets of the inventory in a live release."""

import pytest

from foretell.engine.agent.deployed_secrets import mask_deployed_secrets
from foretell.inventory.secrets import MaskedSecret
from foretell.kubernetes.helm.live_secrets import mask_live_secrets

CONFIG_MAP = "{kind: ConfigMap, metadata: {name: web}, data: {a: '%s'}}"
SECRET = "{kind: Secret, metadata: {name: web}, stringData: {user: postgres}}"
PLACEHOLDERS = {"USER": MaskedSecret("app-user", ""), "PASSWORD": MaskedSecret("s3cr3t-value", "")}


@pytest.mark.parametrize("secret", ["hunter2", "correcthorse", "48151623", "s3cr3t-value"])
@pytest.mark.parametrize("rendered", ["", CONFIG_MAP % "overridden"])
def test_a_secret_stays_hidden_if_the_chart_no_longer_uses_it(secret: str, rendered: str) -> None:
    placeholders = {"PLACEHOLDER": MaskedSecret(secret, "")}
    live = mask_live_secrets(CONFIG_MAP % f"credentials {secret}", rendered, placeholders)
    assert "a: credentials PLACEHOLDER" in live


def test_a_word_that_both_sides_have_is_not_mistaken_for_the_secret() -> None:
    live = f"{CONFIG_MAP % 'postgres:15'}\n---\n{SECRET}"
    for placeholders in ({}, {"PLACEHOLDER": MaskedSecret("postgres", "")}):
        assert "postgres:15" in mask_live_secrets(live, CONFIG_MAP % "postgres:16", placeholders)


@pytest.mark.parametrize("credentials", ["app-user:rotated", "rotated:s3cr3t-value"])
def test_a_rotated_secret_stays_hidden_beside_a_current_one(credentials: str) -> None:
    assert "rotated" not in mask_url(f"db://{credentials}@host")


def test_every_line_of_a_rotated_secret_stays_hidden() -> None:
    # In single-quoted YAML, an empty line is a line break.
    assert "rotated" not in mask_url("db://app-user:rotated-1\n\n  rotated-2@host")


def test_a_change_beside_current_secrets_stays_visible() -> None:
    assert "db://USER:PASSWORD@old-host" in mask_url("db://app-user:s3cr3t-value@old-host")


@pytest.mark.parametrize(
    ("proposed", "deployed"),
    [
        ("db://USER:PASSWORD@a\ndb://USER@b", "db://app-user:rotated@a\ndb://app-user@b"),
        ("PASSWORD", "rotated"),
        ("key=PASSWORD", "key=rotated-1\nrotated-2"),
        ("run -h new -p PASSWORD", "run -h old -p rotated"),
        ("u=USER\nx\nnew -p PASSWORD", "u=rotated-1\nx\nold -p rotated-2"),
    ],
    ids=["shared prefix", "own line", "several lines", "changed prefix", "one of two prefixes"],
)
def test_a_rotated_secret_stays_hidden_in_a_longer_text(proposed: str, deployed: str) -> None:
    masked = mask_deployed_secrets(f"{deployed}\nport=80", f"{proposed}\nport=80", PLACEHOLDERS)

    assert "rotated" not in masked
    assert masked.endswith("\nport=80")


def mask_url(live_url: str) -> str:
    rendered = CONFIG_MAP % "db://USER:PASSWORD@host"
    return mask_live_secrets(CONFIG_MAP % live_url, rendered, PLACEHOLDERS)
