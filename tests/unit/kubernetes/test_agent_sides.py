"""The cache key of a target's sides."""

from unittest.mock import Mock

from pydantic import create_model

from foretell.frozen import replace
from foretell.kubernetes.agent.sides import ConfiguredSide, ConfiguredSides
from foretell.model.inputs.inventory import Guesses
from foretell.testing.agents import make_context, make_side


def test_targets_with_different_assumed_aliases_share_no_result() -> None:
    def make_key(*aliases: str) -> str:
        raw = replace(make_side({}), guesses=Guesses(assumed_aliases=aliases))
        context = make_context("manifests", current=None, proposed=raw)
        side = ConfiguredSide(create_model("EmptyConfig")(), raw, context, frozenset(), {})
        return ConfiguredSides(None, side, context, Mock()).digest()

    assert make_key() == make_key()
    assert make_key() != make_key("https://git.example.test/acme/fleet")
