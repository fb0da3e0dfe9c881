"""Let the tests of a process share equal runs of a real tool.

Most of a small run is the tool's start, and many tests ask the same question. Only a tool from the
tests' own cache is shared, so a script that a test puts in its place always runs.
"""

import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from foretell.model.digest import digest
from foretell.system.isolation import process
from foretell.system.isolation.process import CompletedProcess
from tests.support.tools.build import get_cache_directory

type MakeKey = Callable[[Any, Sequence[str], bytes | None, Path], str | None]
"""Returns the key of a run, given its `_Child`, command, input and directory, or else None."""

_VERSION_ARGUMENTS = {"version", "--version", "capabilities"}
_HERMETIC_TOOLS = {"kustomize", "kyverno", "opa"}
"""Their output depends only on their arguments, their input and the files in their directory."""
_results: dict[str, CompletedProcess] = {}


def share_runs(monkeypatch: pytest.MonkeyPatch, make_key: MakeKey) -> None:
    """Answer each run that has a key with the first result for that key."""
    run = process._Child.run

    async def run_once(
        child: Any, argv: Sequence[str], stdin: bytes | None, cwd: Path, env: Mapping[str, str]
    ) -> CompletedProcess:
        key = make_key(child, argv, stdin, cwd)
        if key in _results:
            return _results[key]

        result = await run(child, argv, stdin, cwd, env)
        if key and os.fsencode(cwd) not in result.stdout + result.stderr:
            _results[key] = result
        return result

    monkeypatch.setattr(process._Child, "run", run_once)


def identify_question(child: Any, argv: Sequence[str], *_: object) -> str | None:
    """Identify a question about the machine: a tool's version, or whether it can be confined."""
    if list(argv[-3:]) == ["/bin/sh", "-c", ":"]:
        return digest("probe", argv)
    command = _find_real_command(argv)
    is_question = command[1:] and command[1] in _VERSION_ARGUMENTS and not child.limits.confinement
    return digest("question", command) if is_question else None


def identify_build(child: Any, argv: Sequence[str], stdin: bytes | None, cwd: Path) -> str | None:
    """Identify a run of kustomize, Kyverno or OPA by all of its inputs."""
    command = _find_real_command(argv)
    if child.name not in _HERMETIC_TOOLS or not command[1:] or command[1] in _VERSION_ARGUMENTS:
        return None
    if command[1] == "edit":
        return None  # its result is a changed file
    paths = sorted(filter(Path.is_file, cwd.rglob("*")))
    files = [part for path in paths for part in (str(path.relative_to(cwd)), path.read_bytes())]
    return digest("build", command, stdin or b"", *files)


def _find_real_command(argv: Sequence[str]) -> list[str]:
    """Return a command without its wrappers, or [] if it doesn't run a tool from the cache."""
    tools = f"{get_cache_directory()}/"
    for index, word in enumerate(argv):
        if word.startswith("/") and (path := os.path.realpath(word)).startswith(tools):
            return [path, *argv[index + 1 :]]
    return []
