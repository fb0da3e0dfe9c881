"""The path patterns of discovery and of `undeployedPaths`."""

import pytest
from pydantic import ValidationError

from foretell.inventory.load.schema import DiscoveryModel
from foretell.text.globs import expand_pattern, matches_any


@pytest.mark.parametrize(
    ("pattern", "path", "expected"),
    [
        ("apps/*-test", "apps/load-test/a.yaml", True),
        ("apps/*-test", "apps/.old-test", True),
        ("apps/*-test", "apps/prod/speed-test", False),
        ("apps/*", "apps/web/prod/a.yaml", True),
        ("*.yaml", "apps/a.yaml", False),
        ("**/scratch", "scratch", True),
        ("**/scratch", "apps/web/scratch/a.yaml", True),
        ("**/scratch", "apps/scratchpad", False),
        ("scratch", "apps/scratch", False),
        ("/scratch/", "scratch/a.yaml", True),
        ("./apps/**", "apps", True),
        (".", "apps/web", True),
        ("pages/[id]", "pages/[id]/a.yaml", True),
        ("!apps*", "web", False),
        ("#a*", "#apps", True),
        ("**/a.yaml", "new\nline/\udcff/a.yaml", True),
    ],
)
def test_a_pattern_matches_from_the_root(pattern: str, path: str, expected: bool) -> None:
    assert matches_any(path, [pattern]) is expected


def test_expanding_a_pattern_leaves_out_the_contents_of_its_directories() -> None:
    paths = frozenset({"", "prod", "prod/a.yaml", "web", "web/prod", "web/prod/a.yaml"})

    assert expand_pattern("**/prod", paths) == ["prod", "web/prod"]
    assert expand_pattern("web/**", paths) == ["web"]


@pytest.mark.parametrize("pattern", ["*a" * 100 + "b", "**/a/" * 40 + "b"])
def test_a_hostile_pattern_does_not_hang(pattern: str) -> None:
    assert not matches_any("a" * 200 + "/a" * 200, [pattern])


def test_an_invalid_pattern_is_a_configuration_error() -> None:
    with pytest.raises(ValidationError, match="expected a path pattern"):
        DiscoveryModel.model_validate({"exclude": ["apps/[z-a]"]})
