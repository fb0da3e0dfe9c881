"""Links work, commands exist, and decisions have all their sections."""

import re
from pathlib import Path

import pytest

from tests.support.paths import ROOT

FENCED = re.compile(r"^(`{3,}).*?^\1`*\s*$", re.DOTALL | re.MULTILINE)
LINK = re.compile(r"\[[^\]\n]*\]\(\s*<?([^)\s>]+)")
HEADING = re.compile(r"^#+\s+(.*?)\s*#*$", re.MULTILINE)
SHELL = re.compile(r"^```sh\n(.*?)^```", re.DOTALL | re.MULTILINE)
COMMENT = re.compile(r"^(?:.*\s)?#(?:\s.*)?$", re.MULTILINE)
TARGET = re.compile(r"^([a-z-]+):", re.MULTILINE)


def list_anchors(text: str) -> set[str]:
    """Return the anchors that GitHub gives to the headings."""
    titles = (re.sub(r"[^\w\- ]", "", title.lower()) for title in HEADING.findall(text))
    return {title.replace(" ", "-") for title in titles}


def find_broken_links(path: Path, text: str, root: Path) -> list[str]:
    """Return the relative links without a target."""
    broken = []
    for link in LINK.findall(FENCED.sub("", text)):
        if re.match(r"[a-z]+:", link):
            continue
        file, _, anchor = link.partition("#")
        target = (root / path).parent / file if file else root / path
        if not target.exists() or (anchor and anchor not in list_anchors(target.read_text())):
            broken.append(link)
    return broken


def test_every_relative_link_has_a_target(documents: dict[Path, str]) -> None:
    broken = {path: find_broken_links(path, text, ROOT) for path, text in documents.items()}
    assert {path: links for path, links in broken.items() if links} == {}


def test_a_broken_link_is_found(tmp_path: Path) -> None:
    (tmp_path / "b.md").write_text("# One thing, done\n")
    text = "[x](b.md#one-thing-done) [y](c.md) [z](b.md#two) [w](https://example.invalid/)\n"
    assert find_broken_links(Path("a.md"), text, tmp_path) == ["c.md", "b.md#two"]


def test_commands_can_be_pasted_into_any_shell(documents: dict[Path, str]) -> None:
    """In zsh, the shell of macOS, a pasted comment becomes an argument."""
    blocks = [
        (str(path), block) for path, text in documents.items() for block in SHELL.findall(text)
    ]
    assert len(blocks) > 5
    assert [(path, line) for path, block in blocks for line in COMMENT.findall(block)] == []


def test_every_documented_make_target_exists(documents: dict[Path, str]) -> None:
    targets = set(TARGET.findall((ROOT / "Makefile").read_text()))
    documented = {
        (str(path), target)
        for path, text in documents.items()
        for target in re.findall(r"`make ([a-z-]+)`", text)
    }
    assert len(documented) > 5
    assert {(path, target) for path, target in documented if target not in targets} == set()


def list_decisions() -> list[Path]:
    return sorted((ROOT / "docs" / "adr").glob("[0-9]*.md"))


def test_the_specification_names_tests_that_exist() -> None:
    page = (ROOT / "docs/specification.md").read_text()
    links = re.findall(r"\[([^\]]+)\]\(\.\./(tests/[\w/]+\.py)\)", page)
    assert links
    for words, path in links:
        assert f"def test_{words.replace(' ', '_')}(" in (ROOT / path).read_text(), words


def test_decisions_are_numbered_without_gaps() -> None:
    numbers = [int(path.name[:4]) for path in list_decisions()]
    assert numbers == list(range(1, len(numbers) + 1))
    assert len(numbers) >= 10


@pytest.mark.parametrize("path", list_decisions(), ids=lambda path: str(path.stem))
def test_a_decision_has_context_decision_and_consequences(path: Path) -> None:
    text = path.read_text()
    assert re.findall(r"^## (.*)$", text, re.MULTILINE) == ["Context", "Decision", "Consequences"]
    assert re.search(r"^Status: (proposed|accepted|superseded by \[.*)$", text, re.MULTILINE)
    assert f"({path.name})" in (path.parent / "README.md").read_text()
