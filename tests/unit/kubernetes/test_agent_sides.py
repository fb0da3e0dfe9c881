"""The credentials to mask, and the cache key of a target's sides."""

from dataclasses import replace
from unittest.mock import Mock

import pytest
from pydantic import create_model

from foretell.kubernetes.agent.sides import ConfiguredSide, ConfiguredSides
from foretell.model.inventory import Guesses
from foretell.testing.agents import make_context, make_side


@pytest.mark.parametrize("password", ["pepper-51c7", "pep\\per-51c7", "pep'per\"51c7", "pép\n51c7"])
def test_a_credential_in_the_request_is_not_masked(password: str) -> None:
    """A mask in an error would confirm the guess."""
    raw = replace(make_side({}), request_config={"revision": f"is it {password}?"})
    context = make_context("helm", current=None, proposed=raw)
    side = ConfiguredSide(Mock(), raw, context, frozenset({password, "other-9d2e"}), {})

    assert ConfiguredSides(None, side, context, Mock()).connection_secrets == {"other-9d2e"}


def test_targets_with_different_assumed_aliases_share_no_result() -> None:
    def make_key(*aliases: str) -> str:
        raw = replace(make_side({}), guesses=Guesses(assumed_aliases=aliases))
        context = make_context("manifests", current=None, proposed=raw)
        side = ConfiguredSide(create_model("EmptyConfig")(), raw, context, frozenset(), {})
        return ConfiguredSides(None, side, context, Mock()).digest()

    assert make_key() == make_key()
    assert make_key() != make_key("https://git.example.test/acme/fleet")
