"""Sources of an Application, and ApplicationSets at a proposed commit."""

from typing import Any

import pytest

from foretell.formats.argo_inventory.application import (
    has_multiple_sources,
    list_dry_sources,
    list_sources,
    pin_git_generators,
    replace_sources,
)

ONE = {"repoURL": "https://git.example.test/a.git", "path": "one"}
OTHER = {"repoURL": "https://git.example.test/a.git", "path": "other"}
DRY = {"repoURL": "https://git.example.test/a.git", "path": "dry", "targetRevision": "main"}
HYDRATOR = {"drySource": DRY, "syncSource": {"targetBranch": "environments/dev", "path": "wet"}}
HYDRATED = {**DRY, "path": "wet", "targetRevision": "environments/dev"}


@pytest.mark.parametrize(
    ("spec", "expected", "are_several"),
    [
        ({"source": ONE}, [ONE], False),
        ({"sources": [ONE]}, [ONE], True),
        ({"sources": [ONE, OTHER], "source": OTHER}, [ONE, OTHER], True),
        ({"sources": [], "source": ONE}, [ONE], False),
        ({"sourceHydrator": HYDRATOR, "sources": [ONE], "source": OTHER}, [HYDRATED], False),
        ({"sourceHydrator": None, "source": ONE}, [ONE], False),
        ({}, [], False),
        ({"sources": None, "source": None}, [], False),
    ],
)
def test_a_hydrator_comes_before_sources_and_these_before_source(
    spec: dict[str, Any], expected: list[Any], are_several: bool
) -> None:
    assert list_sources(spec) == expected
    assert has_multiple_sources(spec) is are_several
    assert list_dry_sources(spec) == ([DRY] if expected == [HYDRATED] else [])


@pytest.mark.parametrize(
    "spec",
    [
        {"source": ONE},
        {"sources": [ONE], "source": OTHER},
        {"sourceHydrator": HYDRATOR, "sources": [ONE, OTHER]},
    ],
)
def test_replaced_sources_are_the_ones_that_count(spec: dict[str, Any]) -> None:
    """A single source in `sources` stays there, because it may have a `ref`."""
    spec_with_sources = replace_sources({"project": "shop", **spec}, [OTHER])
    assert list_sources(spec_with_sources) == [OTHER]
    assert has_multiple_sources(spec_with_sources) is has_multiple_sources(spec)
    assert spec_with_sources["project"] == "shop"


HERE, ELSEWHERE = "https://git.example.com/shop/platform.git", "https://git.example.com/shop/other"


def git(repository: str = HERE, **more: str) -> dict[str, Any]:
    return {"git": {"repoURL": repository, "directories": [{"path": "apps/*"}], **more}}


@pytest.mark.parametrize(
    ("generator", "moved"),
    [
        (git(), True),
        (git(revision="main"), True),
        (git(revision="HEAD"), True),
        (git(revision="release"), False),
        (git(revision="4" * 40), False),
        (git(ELSEWHERE), False),
        ({"list": {"elements": [{"git": "x"}]}}, False),
        ({"matrix": {"generators": [{"list": {"elements": []}}, git()]}}, True),
        ({"merge": {"mergeKeys": ["path"], "generators": [git(), git(ELSEWHERE)]}}, True),
    ],
)
def test_git_generators_that_follow_the_branch_read_the_commit(
    generator: dict[str, Any], moved: bool
) -> None:
    application_set = {"kind": "ApplicationSet", "spec": {"generators": [generator]}}
    source = pin_git_generators(application_set, "shop/platform", "abc", "main")
    assert ("'revision': 'abc'" in str(source)) is moved
    assert (source != application_set) is moved
