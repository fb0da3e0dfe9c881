"""ApplicationSets at a proposed commit."""

from typing import Any

import pytest

from foretell.kubernetes.argocd.application_sets.generator_revisions import pin_git_generators

REPO_URL = "https://git.example.com/shop/platform.git"
OTHER_REPO_URL = "https://git.example.com/shop/other"


def git_generator(repository: str = REPO_URL, **fields: str) -> dict[str, Any]:
    return {"git": {"repoURL": repository, "directories": [{"path": "apps/*"}], **fields}}


@pytest.mark.parametrize(
    ("generator", "is_pinned"),
    [
        (git_generator(), True),
        (git_generator(revision="main"), True),
        (git_generator(revision="HEAD"), True),
        (git_generator(revision="release"), False),
        (git_generator(revision="4" * 40), False),
        (git_generator(OTHER_REPO_URL), False),
        ({"list": {"elements": [{"git": "x"}]}}, False),
        ({"matrix": {"generators": [{"list": {"elements": []}}, git_generator()]}}, True),
        (
            {
                "merge": {
                    "mergeKeys": ["path"],
                    "generators": [git_generator(), git_generator(OTHER_REPO_URL)],
                }
            },
            True,
        ),
    ],
)
def test_git_generators_that_follow_the_branch_read_the_commit(
    generator: dict[str, Any], is_pinned: bool
) -> None:
    application_set = {"kind": "ApplicationSet", "spec": {"generators": [generator]}}
    pinned = pin_git_generators(application_set, "shop/platform", "abc", "main")
    assert ("'revision': 'abc'" in str(pinned)) is is_pinned
    assert (pinned != application_set) is is_pinned
