"""Targets run one version only if their tags and their commits are equal."""

import pytest

from foretell.server.web.versions import TagAndCommit, label_deployed_versions

OLD, NEW = "04e7f92c5b" * 4, "9b1d3a77e0" * 4
NEAR = OLD[:-1] + "0"


@pytest.mark.parametrize(
    ("versions", "expected"),
    [
        ([("main", OLD), ("main", NEW)], ["main @ 04e7f92", "main @ 9b1d3a7"]),
        ([("v1.0.0", OLD), ("v1.0.0", NEW)], ["v1.0.0 @ 04e7f92", "v1.0.0 @ 9b1d3a7"]),
        ([("main", OLD), ("main", NEAR)], [f"main @ {OLD}", f"main @ {NEAR}"]),
        ([("main", OLD), ("main", None)], ["main @ 04e7f92", "main @ unknown commit"]),
        ([("main", OLD), ("main", OLD[:9]), ("main", OLD[:4])], ["main", "main", "main"]),
        ([("main", None), ("next", NEW)], ["main", "next"]),
        ([("v1.0.0", OLD), ("v1.0.0", None)], ["v1.0.0", "v1.0.0"]),
        ([(OLD[:9], OLD), (OLD, None)], ["04e7f92", "04e7f92"]),
    ],
)
def test_a_label_has_the_commit_if_the_tag_is_ambiguous(
    versions: list[TagAndCommit], expected: list[str]
) -> None:
    labels = label_deployed_versions(versions)

    assert [labels[version].short for version in versions] == expected
    assert len(set(labels.values())) == len(set(expected))
