"""Values are equal after they're written as JSON and read back."""

from collections.abc import Mapping
from dataclasses import is_dataclass
from datetime import UTC, datetime, timedelta
from enum import EnumType
from functools import cache
from typing import Any, NewType, get_args, get_origin, get_type_hints

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import Struct

from foretell.errors import InvalidRequest
from foretell.model.inputs.context import Deployed, Side
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import AgentSpec, Deployment, Environment, Policy, Resource
from foretell.model.plan import JsonObject, PlanRequest
from foretell.model.results.change import ResourceChange
from foretell.model.results.evidence import Phase
from foretell.model.results.result import PolicySides
from foretell.model.verdict import Verdict
from foretell.server.store.codec import (
    decode,
    decode_all,
    dump,
    dump_jsonb,
    escape_text,
    load,
    unescape_text,
)

STORED_TYPES = [
    PlanRequest,
    Side,
    DispatchContext,
    Deployed,
    PolicySides,
    ResourceChange,
    Phase,
    Verdict,
    Deployment,
    Environment,
    Resource,
    AgentSpec,
    Policy,
]

texts = st.one_of(
    st.text(st.characters(codec=None), max_size=8),  # surrogates too
    st.text("\x00\ud800\ue000\\un0e1", max_size=6),
)
numbers = st.one_of(
    st.integers(-(2**80), 2**80),
    st.floats(allow_nan=False, allow_infinity=False),
)
json_values = st.recursive(
    st.none() | st.booleans() | numbers | texts,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(texts, inner, max_size=3),
    max_leaves=8,
)
json_objects = st.dictionaries(texts, json_values, max_size=3)

LEAF_STRATEGIES: dict[Any, st.SearchStrategy[Any]] = {
    Any: json_values,
    JsonObject: json_objects,
    Mapping[str, str]: st.dictionaries(texts, texts, max_size=3),
    str: texts,
    int: st.integers(-(2**63), 2**63),
    bool: st.booleans(),
    float: st.floats(allow_nan=False, allow_infinity=False),
    timedelta: st.timedeltas(),
    datetime: st.datetimes(timezones=st.just(UTC)),
    type(None): st.none(),
}


@cache
def make_strategy(type_: Any) -> st.SearchStrategy[Any]:
    """Return a strategy for values of a type, with any JSON in its free-form fields."""
    if isinstance(type_, NewType):
        return make_strategy(type_.__supertype__)
    if type_ in LEAF_STRATEGIES:
        return LEAF_STRATEGIES[type_]
    if isinstance(type_, type) and (is_dataclass(type_) or issubclass(type_, Struct | tuple)):
        hints = get_type_hints(type_)
        return st.builds(type_, **{name: make_strategy(hint) for name, hint in hints.items()})
    if isinstance(type_, EnumType):
        return st.sampled_from(list(type_))
    first_type, *other_types = get_args(type_)
    if get_origin(type_) is tuple and other_types != [...]:
        return st.tuples(*map(make_strategy, get_args(type_)))
    if get_origin(type_) is tuple:
        return st.lists(make_strategy(first_type), max_size=2).map(tuple)
    return st.one_of(make_strategy(first_type), *map(make_strategy, other_types))


@pytest.mark.slow
@pytest.mark.parametrize("type_", STORED_TYPES, ids=lambda type_: type_.__name__)
def test_every_value_is_read_back_equal(type_: Any) -> None:
    @given(make_strategy(type_))
    def check_round_trip(value: Any) -> None:
        assert decode(type_, dump(value)) == value
        assert decode(type_, dump_jsonb(value)) == value
        assert decode_all(type_, dump([value, value])) == (value, value)

    check_round_trip()


@given(json_values)
def test_json_keeps_types_of_numbers_and_the_order_of_keys(value: Any) -> None:
    for loaded in (load(dump(value)), load(dump_jsonb(value))):
        assert repr(loaded) == repr(value)


@given(texts)
def test_any_text_can_be_stored(text: str) -> None:
    stored = escape_text(text)
    assert "\x00" not in stored
    stored.encode()
    assert unescape_text(stored) == text


def test_missing_fields_of_an_old_row_have_defaults() -> None:
    assert decode(PlanRequest, b'{"tag":"v1","later":{}}') == PlanRequest("v1")


def test_a_missing_required_field_is_named() -> None:
    with pytest.raises(ValueError, match="missing required field `tag`"):
        decode(PlanRequest, b"{}")


def test_a_key_must_be_text() -> None:
    with pytest.raises(InvalidRequest, match="the key 80 of an object is not text"):
        dump({"ports": {80: "http"}})
