"""Secrets of the inventory in a live release."""

import pytest

from foretell.inventory.secrets import MaskedSecret
from foretell.kubernetes.helm.live_secrets import mask_live_secrets

CONFIG_MAP = "{kind: ConfigMap, metadata: {name: web}, data: {a: '%s'}}"
SECRET = "{kind: Secret, metadata: {name: web}, stringData: {user: postgres}}"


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
