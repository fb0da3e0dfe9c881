"""Names of temporary Applications, and tracking marks in what they render."""

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.kubernetes.argocd.server.temporary_application import (
    MAX_NAME_LENGTH,
    RenderPurpose,
    make_temporary_name,
)
from foretell.kubernetes.argocd.server.tracking import restore_tracking
from foretell.model.plan import InvocationId

INVOCATION = InvocationId("i-1")


@given(st.text("a0-.", max_size=80).map(lambda middle: f"w{middle}b"))
def test_a_temporary_name_is_valid_and_has_at_most_53_characters(name: str) -> None:
    temporary = make_temporary_name(name, INVOCATION, RenderPurpose.PROPOSED)
    assert len(temporary) <= MAX_NAME_LENGTH
    stem, _, digits = temporary.rpartition("-plan-")
    assert name.startswith(stem)
    assert stem == name or len(name) > 39
    assert len(digits) == 8
    assert set(digits) <= set("0123456789abcdef")
    assert not stem.endswith(("-", "."))


def test_a_temporary_name_depends_on_invocation_original_and_render() -> None:
    long = "a" * 60
    names = {
        make_temporary_name(original, InvocationId(invocation), side)
        for original in ("web", "web-2", long, long + "b")
        for invocation in ("i-1", "i-2")
        for side in (RenderPurpose.CURRENT, RenderPurpose.PROPOSED)
        for _ in range(2)
    }
    assert len(names) == 16


TEMPORARY = "web-plan-1a2b3c4d"


def restore_name(item: dict[str, Any], namespace: str = "") -> tuple[Any, list[str]]:
    (text,), leaks = restore_tracking([json.dumps(item)], TEMPORARY, "web", namespace)
    return json.loads(text), leaks


def test_only_tracking_marks_with_the_whole_name_are_renamed() -> None:
    deployment = {
        "kind": "Deployment",
        "metadata": {
            "name": "web",
            "labels": {"a": TEMPORARY, "b": f"{TEMPORARY}-x", "c": f"argo_{TEMPORARY}"},
            "annotations": {
                "argocd.argoproj.io/tracking-id": f"{TEMPORARY}:apps/Deployment:n/web",
                "note": TEMPORARY,
            },
        },
        "spec": {"template": {"metadata": {"labels": {"app": TEMPORARY}}}},
    }
    value, leaks = restore_name(deployment, "argo")
    assert value["metadata"]["labels"] == {"a": "web", "b": f"{TEMPORARY}-x", "c": "argo_web"}
    annotations = value["metadata"]["annotations"]
    assert annotations["argocd.argoproj.io/tracking-id"] == "web:apps/Deployment:n/web"
    assert annotations["note"] == TEMPORARY
    assert value["spec"]["template"]["metadata"]["labels"] == {"app": "web"}
    assert leaks == ["Deployment/web"]


@pytest.mark.parametrize(
    "item",
    [
        {"kind": "ConfigMap", "metadata": {"name": "web", "labels": None}, "data": {"a": "b"}},
        {"kind": "ConfigMap", "metadata": None, "spec": None},
        {"kind": "ConfigMap", "metadata": {"labels": {"a": TEMPORARY}}, "spec": {"template": "x"}},
    ],
)
def test_unusual_objects_without_the_name_are_no_leak(item: dict[str, Any]) -> None:
    assert restore_name(item)[1] == []


def test_a_truncated_name_is_still_recognized() -> None:
    assert restore_name({"kind": "Job", "metadata": {"name": TEMPORARY[:-3]}})[1] == [
        f"Job/{TEMPORARY[:-3]}"
    ]
