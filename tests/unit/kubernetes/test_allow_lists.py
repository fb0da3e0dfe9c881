from typing import Any

import pytest

from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.sources.allow_lists import AllowList
from foretell.kubernetes.sources.fields import Fields
from tests.support.kubernetes.crds import list_mismatches

SPEC = AllowList("path", irrelevant="retry", sources=AllowList("url", unsupported="plugin"))


@pytest.mark.parametrize(
    ("spec", "undeclared"),
    [
        ({"path": "a", "retry": {"anything": 1}, "sources": [{"url": "b", "plugin": {}}]}, []),
        ({"pth": "a", "empty": None}, ["spec.pth"]),
        ({"sources": [{}, {"uri": False}]}, ["spec.sources[1].uri"]),
        ({"sources": {"uri": "b"}}, ["spec.sources.uri"]),
    ],
)
def test_returns_the_fields_that_are_not_listed(
    spec: dict[str, Any], undeclared: list[str]
) -> None:
    assert [field.path for field in SPEC.check(Fields(spec, "spec."))] == undeclared


def test_names_an_unsupported_field() -> None:
    with pytest.raises(NotRenderable, match=r"spec\.sources\[0\]\.plugin isn't supported"):
        SPEC.check(Fields({"sources": [{"plugin": {"name": "x"}}]}, "spec."))


def test_refuses_a_nested_field_that_is_not_a_map() -> None:
    with pytest.raises(AgentRejected, match=r"spec\.sources: expected a map"):
        SPEC.check(Fields({"sources": "git"}, "spec."))


def test_comparison_with_a_crd_finds_fields_that_only_one_side_has() -> None:
    source = {"properties": {"url": {}, "plugin": {}, "ref": {}}}
    schema = {"properties": {"path": {}, "sources": {"items": source}}}

    assert list(list_mismatches(SPEC, schema)) == [
        "spec.retry isn't in the CRD",
        "spec.sources.ref is listed 0 times",
    ]
