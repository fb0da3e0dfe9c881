"""Masking an error must not confirm a guessed credential."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from foretell.kubernetes.agent.sides import ConfiguredSide, ConfiguredSides
from foretell.testing.agents import make_context, make_side


@pytest.mark.parametrize("password", ["pepper-51c7", "pep\\per-51c7", "pep'per\"51c7", "pép\n51c7"])
def test_a_credential_in_the_request_is_not_masked(password: str) -> None:
    raw = replace(make_side({}), request_config={"revision": f"is it {password}?"})
    context = make_context("helm", current=None, proposed=raw)
    side = ConfiguredSide(Mock(), raw, context, frozenset({password, "other-9d2e"}), {})

    assert ConfiguredSides(None, side, context, Mock()).connection_secrets == {"other-9d2e"}
