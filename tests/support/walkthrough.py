"""Follow the steps on a page of the docs, and compare the page with the real output.

The steps are the code blocks between the comments `<!-- steps -->` and `<!-- end of steps -->`.
A page can have several such parts, which share one shell session. The session starts in a directory
that has the repository's `examples/`, and returns there for each command that copies an example.
Each block has one of these meanings:

    sh                          Commands. They must exit with 0, or with the code in a comment
                                such as `<!-- exit code 3 -->` above the block.
    text, after commands        Their output. Without this block, they must print nothing.
    text, `examples/NAME` ...   A tree of all files in that directory.
    diff, `# PATH` ...          An edit. Its context and removed lines must occur once in the file.
    any other, `# PATH` ...     An excerpt of the file, or its content if it doesn't exist yet.

A line with only `…` in the output stands for any number of lines.

With `FORETELL_WRITE_GOLDEN=1`, the real output replaces each `text` block that differs.
"""

import os
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.support.paths import ROOT

START_MARKER = "<!-- steps -->"
_END_MARKER = "<!-- end of steps -->"
_STEPS = re.compile(rf"(?s){START_MARKER}(.*?){_END_MARKER}")
_BLOCK = re.compile(r"(?ms)^(?:<!-- exit code (\d) -->\n+)?(`{3,})(\w+)\n(.*?)^\2$")
_TREE_ENTRY = re.compile(r"(?m)^(.*?)[├└]── (\S+)")
_TREE_INDENT = len("│   ")
_HASH = re.compile(r"\b[0-9a-f]{7,64}\b")
"""A commit id or a digest. It also matches long numbers, because an id can have only digits."""
_INSTALLED_FORETELL = Path(sys.executable).with_name("foretell")
# Each block runs in a new shell, which restores the directory and the variables of the last one.
_SCRIPT = """
. "$HOME/.session"
trap '{ export -p; echo "cd \\"$PWD\\""; } > "$HOME/.session"' EXIT
"""
_GIT_CONFIG = "[user]\nname = Reader\nemail = reader@example.com\n"


@dataclass(frozen=True)
class _Block:
    """A code block. `start` is the offset of `text` in the page."""

    language: str
    text: str
    start: int
    exit_code: int


class Terminal:
    """A shell session of a reader who has a clone of the repository, git and `tools`."""

    def __init__(
        self, home: Path, tools: Iterable[Path], foretell: Path = _INSTALLED_FORETELL
    ) -> None:
        self._home = home
        self.directory = home / "foretell"
        self.directory.mkdir()
        (self.directory / "examples").symlink_to(ROOT / "examples")
        (home / ".gitconfig").write_text(_GIT_CONFIG)
        (home / ".session").touch()

        (home / "bin").mkdir()
        for tool in (*tools, foretell):
            (home / "bin" / tool.name).symlink_to(tool)

    def run(self, commands: str, exit_code: int = 0) -> str:
        """Return what the commands print, with `~` for the home directory."""
        process = subprocess.run(
            ["bash", "-e", "-o", "pipefail", "-c", _SCRIPT + commands],
            cwd=self.directory,
            env={
                "PATH": f"{self._home / 'bin'}:{os.environ['PATH']}",
                "HOME": str(self._home),
                "COLUMNS": "100",
                "PYTHONUNBUFFERED": "1",  # keeps stdout and stderr in order
                "FORETELL_DOWNLOAD_TOOLS": "false",
            },
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        assert process.returncode == exit_code, f"{commands}\n{process.stdout}"

        last_line = (self._home / ".session").read_text().splitlines()[-1]
        self.directory = Path(last_line.removeprefix("cd ").strip('"'))

        output = process.stdout.replace(str(self._home), "~")
        output = re.sub(r"(?m)^\[\d+:\d\d\] .*\n", "", output)  # progress, on a slow machine
        return re.sub(r"(?m) +$", "", output).lstrip("\n")


def read_section(page: str, heading: str) -> str:
    """Return a second-level section of a page in docs/."""
    return (ROOT / "docs" / page).read_text().split(f"## {heading}\n")[1].split("\n## ")[0]


def follow_steps(page: Path, terminal: Terminal) -> None:
    """Follow the page's steps, and fail if anything differs from the page."""
    text = page.read_text()
    blocks = list(_find_blocks(text))
    assert blocks, f"{page} has no steps"

    outdated: list[tuple[_Block, str]] = []
    while blocks:
        block = blocks.pop(0)
        if block.language != "sh":
            _apply_block(block, terminal.directory)
            continue

        if block.text.startswith("cp -R examples/"):
            terminal.run("cd ~/foretell")
        output = terminal.run(block.text, block.exit_code)
        if not blocks or blocks[0].language != "text":
            assert output == "", f"add a `text` block for the output of:\n{block.text}"
            continue

        shown = blocks.pop(0)
        if not matches_output(shown.text, output):
            outdated.append((shown, output))

    updated = text
    for shown, output in reversed(outdated):
        updated = updated[: shown.start] + output + updated[shown.start + len(shown.text) :]
    if os.environ.get("FORETELL_WRITE_GOLDEN"):
        page.write_text(updated)
    assert page.read_text() == updated


def matches_output(shown: str, output: str) -> bool:
    """Return whether a page's block shows this output, apart from hashes and OpenTofu's timings."""
    parts = re.split(r"(?m)^…\n", _replace_varying_text(shown))
    pattern = r"(?:.*\n)*".join(map(re.escape, parts))
    return re.fullmatch(pattern, _replace_varying_text(output)) is not None


def _replace_varying_text(text: str) -> str:
    return re.sub(r"complete after \d+s", "complete after 0s", _HASH.sub("HASH", text))


def _find_blocks(text: str) -> Iterator[_Block]:
    assert text.count(START_MARKER) == text.count(_END_MARKER)
    for steps in _STEPS.finditer(text):
        assert "```" not in _BLOCK.sub("", steps[1]), "a block is indented, or has no language"
        for match in _BLOCK.finditer(text, *steps.span(1)):
            exit_code, _, language, content = match.groups("0")
            yield _Block(language, content, match.start(4), int(exit_code))


def _apply_block(block: _Block, directory: Path) -> None:
    """Check a tree or an excerpt, edit a file, or create one."""
    title, _, body = block.text.partition("\n")
    if title.startswith("examples/"):
        assert _list_tree(body) == _list_files(ROOT / title.split()[0])
        return

    assert title.startswith("# "), f"start this block with `# PATH`:\n{block.text}"
    file = directory / title.removeprefix("# ")
    if block.language == "diff":
        file.write_text(_apply_edit(body, file.read_text()))
    elif file.exists():
        assert f"\n{body}" in f"\n{file.read_text()}"
    else:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(body)


def _apply_edit(edit: str, text: str) -> str:
    lines = edit.splitlines()
    old = "".join(f"{line[1:]}\n" for line in lines if not line.startswith("+"))
    new = "".join(f"{line[1:]}\n" for line in lines if not line.startswith("-"))
    assert text.count(old) == 1, f"expected these lines once:\n{old}"
    return text.replace(old, new)


def _list_tree(tree: str) -> set[str]:
    """Return the paths of the leaves in the output of the command `tree`."""
    paths: set[str] = set()
    ancestors: list[str] = []
    for indent, name in _TREE_ENTRY.findall(tree):
        del ancestors[len(indent) // _TREE_INDENT :]
        paths.discard("/".join(ancestors))
        ancestors.append(name.rstrip("/"))
        paths.add("/".join(ancestors))
    return paths


def _list_files(directory: Path) -> set[str]:
    return {
        path.relative_to(directory).as_posix() for path in directory.rglob("*") if path.is_file()
    }
