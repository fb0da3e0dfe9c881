"""Read the documents for the tests of this directory."""

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.paths import ROOT


@pytest.fixture(scope="session")
def documents() -> dict[Path, str]:
    """Return the text of every Markdown file by its path."""
    output = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "*.md"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=True,
    ).stdout
    paths = [Path(name) for name in output.split("\0") if name]
    return {path: (ROOT / path).read_text(encoding="utf-8") for path in sorted(paths)}


@pytest.fixture(scope="session")
def undocumented(documents: dict[Path, str]) -> Callable[..., list[str]]:
    """Return a function that lists the names that no document in a directory contains as code.

    A name counts in a code span or a fenced block. In a sentence, the same letters may be an
    English word.
    """

    def find_missing(names: list[str], *, below: str = "docs") -> list[str]:
        texts = [text for path, text in documents.items() if path.is_relative_to(below)]
        spans = [span for text in texts for span in _extract_code(text)]
        return [name for name in names if not any(_occurs_as_word(name, span) for span in spans)]

    return find_missing


def _extract_code(text: str) -> list[str]:
    # Fences are runs of backticks as well, so every odd piece between backticks is code.
    return text.replace("```", "`").split("`")[1::2]


def _occurs_as_word(name: str, span: str) -> bool:
    before, separator, after = span.partition(name)
    while separator:
        if not _is_word_character(before[-1:]) and not _is_word_character(after[:1]):
            return True
        before, separator, after = after.partition(name)
    return False


def _is_word_character(character: str) -> bool:
    return character.isalnum() or character in ("_", "-") if character else False
