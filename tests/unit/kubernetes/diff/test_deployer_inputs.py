"""Leaving out unchanged inputs hides their values, but never a change."""

from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from foretell.kubernetes.diff.deployer_inputs import omit_unchanged_inputs
from tests.support.canary import assert_absent

LINES = st.sampled_from(["mode: wide-open", "mode: very-strict", "--auth=off"])
VALUES = st.recursive(
    st.lists(LINES, max_size=3).map("\n".join),
    lambda inner: st.lists(inner) | st.dictionaries(st.sampled_from(["name", "value"]), inner),
    max_leaves=6,
)


@given(VALUES, VALUES)
@example(["--mode=open", "--mode=strict"], ["--mode=strict", "--mode=open"])
def test_versions_differ_afterward_exactly_if_they_did_before(old: Any, new: Any) -> None:
    shown_old, shown_new = omit_unchanged_inputs({"values": old}, {"values": new})
    assert (shown_old == shown_new) == (old == new)


def test_an_appended_duplicate_is_shown() -> None:
    arguments = ["--auth=off", "--auth=on"]
    _, new = omit_unchanged_inputs({"values": arguments}, {"values": [*arguments, "--auth=off"]})
    assert new["values"][-1] == "--auth=off"


@pytest.mark.parametrize("key", ["sources", "patches"])
def test_an_unchanged_value_in_a_changed_list_item_is_left_out(key: str) -> None:
    def make_spec(timeout: str) -> Any:
        patch = f"spec:\n  timeout: {timeout}\n  values:\n    seed: canary-weak\n"
        items = {
            "sources": {"name": "web-app", "ref": timeout, "valuesObject": {"seed": "canary-weak"}},
            "patches": {"target": {"name": "web-app"}, "patch": patch},
        }
        return {key: [items[key]]}

    shown = str(omit_unchanged_inputs(make_spec("10m30s"), make_spec("20m30s")))

    assert_absent("canary", shown)
    assert all(text in shown for text in ("web-app", "10m30s", "20m30s"))


@pytest.mark.parametrize("prefix", ["seed-list:\n- ", "seed: |\n  ", '"seed": ', "'seed': "])
def test_an_unchanged_line_of_embedded_yaml_keeps_only_its_key(prefix: str) -> None:
    old, new = ({"values": f"{prefix}canary-weak\nreplicas: {count}"} for count in (1, 2))
    assert omit_unchanged_inputs(old, new) == tuple(
        {"values": f"{prefix}(unchanged, not shown)\nreplicas: {count}"} for count in (1, 2)
    )


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ({"values": {"db": {"seed": "canary-1"}}}, {"values": {"bd": {"seed": "canary-1"}}}),
        ({"values": {"seed": "canary-1"}}, {"valuse": {"seed": "canary-1"}}),
    ],
)
def test_a_value_below_a_renamed_key_is_left_out(old: Any, new: Any) -> None:
    shown_old, shown_new = omit_unchanged_inputs(old, new)
    assert shown_old != shown_new
    assert_absent("canary", str([shown_old, shown_new]))


def test_only_a_long_number_is_left_out() -> None:
    manifest = {"values": {"seed": 7391552846120937, "port": 8080, "tls": False}}
    _, new = omit_unchanged_inputs(manifest, manifest)
    assert new["values"] == {"seed": "(unchanged, not shown)", "port": 8080, "tls": False}


def test_a_value_that_replaces_another_one_is_shown() -> None:
    first, second, third = (f"postgres://db-{letter}/shop" for letter in "abc")
    old = {"values": {"primary": {"url": first}, "replica": {"url": second}}}
    new = {"values": {"primary": {"url": second}, "replica": {"url": third}}}
    assert omit_unchanged_inputs(old, new) == (old, new)
