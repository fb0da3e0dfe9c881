"""The page of reasons for Unknown has the words of the real messages."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs/reference/unknown.md").read_text()
QUOTES = [
    quote
    for start in re.findall(r"(?m)^- ((?:`[^`]+`(?:, )?)+)", PAGE)
    for quote in start.split("`")[1::2]
]
"""The code spans at the start of each list item."""
SOURCES = {path: path.read_text() for path in (ROOT / "src").rglob("*.py")}
GAP = re.compile(r"\b(NotRenderable|RenderGap|record_gap)\b")
ERRORS = {"failed to decode Kubernetes YAML", "namespace not specified.", "is SOPS encrypted"}
"""Gaps for which Flux refuses a change. They say what to do, and fail the target."""


def list_messages(source: str) -> Iterator[str]:
    """Yield the literal reasons of gaps: first arguments, and variables called `reason`."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Call(func, [value, *_]) if GAP.search(ast.unparse(func)):
                pass
            case ast.Assign([ast.Name("reason")], value):
                pass
            case _:
                continue
        parts = value.values if isinstance(value, ast.JoinedStr) else [value]
        yield " ".join(str(part.value) for part in parts if isinstance(part, ast.Constant))


def test_every_reason_for_a_gap_is_explained() -> None:
    # In errors.py, `reason` is a code, and not a message.
    sources = filter(GAP.search, (SOURCES[path] for path in SOURCES if path.name != "errors.py"))
    messages = [text for source in sources for text in list_messages(source) if text.strip(" .")]
    assert len(messages) > 60
    assert [text for text in messages if not any(q in text for q in (*QUOTES, *ERRORS))] == []


def test_every_quoted_message_exists() -> None:
    code = re.sub(r'"\n\s*f?"', "", "".join(SOURCES.values()))  # joins the lines of a string
    assert [quote for quote in QUOTES if quote not in code] == []
