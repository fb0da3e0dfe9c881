"""Run `opa eval` on untrusted rules, in a child process with limits on time and memory.

The child doesn't inherit our environment variables, and has no network if the system supports that.
It gets the input, which can contain secrets, on standard input, and can't write to files.

This module runs any Rego that it's given. Callers must first reject `rego.FORBIDDEN_FUNCTIONS`.
"""

import asyncio
import json
import re
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import Any, Final

from foretell.errors import ForetellError
from foretell.frozen import Frozen
from foretell.system.cache_keys import Service
from foretell.system.isolation.limit_factor import advise_higher_limit
from foretell.system.isolation.process import Limits, MemoryExceeded, ProcessError, TimedOut, run
from foretell.system.isolation.scratch import get_scratch_directory
from foretell.system.memory_cache import ToolCache
from foretell.system.tool_log import explain_tools
from foretell.system.toolchain import OPA, Toolchain

LIMITS: Final = Limits(
    timeout=timedelta(seconds=5),
    memory_bytes=1024**3,
    output_bytes=32 * 1024**2,
    network=False,
    grace_period=timedelta(),
    file_bytes=0,
)
_MAX_PROCESSES: Final = 2
_MAX_REPORTED_ERRORS: Final = 5

_GO_MEMORY_RATIO: Final = 0.75

_CAPABILITIES_FILE: Final = "capabilities.json"

_ERROR_WITH_LINE: Final = re.compile(
    r"(?<![\w-])([\w-]++\.rego):(\d+): (?:\w+_error: )*(.*?):?$", re.MULTILINE
)


@dataclass(frozen=True, slots=True)
class RegoError:
    """An error in a rule. `line` starts at 1, and is 0 if the error has no known line."""

    line: int
    message: str
    file: str = field(default="", compare=False)

    def __str__(self) -> str:
        return f"line {self.line}: {self.message}" if self.line else self.message


class EvaluationFailed(ForetellError):
    """OPA can't compile the modules, or evaluating the query ended in an error.

    Create it from parsed errors, or from a text such as OPA's output.
    """

    def __init__(self, errors: Sequence[RegoError] | str) -> None:
        if isinstance(errors, str):
            errors = _parse_errors(errors)
        super().__init__(summarize_errors(errors))
        self.errors = tuple(errors)

    @property
    def suggests_rego_v0(self) -> bool:
        """Whether a module seems to use the syntax from before OPA 1.0."""
        return any("keyword is required" in error.message for error in self.errors)


def summarize_errors(errors: Sequence[RegoError | str]) -> str:
    """Join the first few errors into one message, and count the others.

    >>> summarize_errors("abcdefg")
    'a; b; c; d; e; and 2 more'
    """
    texts = list(map(str, errors[:_MAX_REPORTED_ERRORS]))
    if count := len(errors) - len(texts):
        texts.append(f"and {count} more")
    return "; ".join(texts)


def assign_file_names(sources: Iterable[str]) -> dict[str, str]:
    """Number the modules, so that no path from a user reaches the file system.

    >>> assign_file_names(["package a", "package b"])
    {'0.rego': 'package a', '1.rego': 'package b'}
    """
    return {f"{number}.rego": source for number, source in enumerate(sources)}


def dump_input(document: object) -> str:
    """Return the JSON text of an input. Raises ValueError for a value that JSON can't represent."""
    # Parsed data has no circular references. Skipping that check saves a fifth of the time.
    return json.dumps(document, default=_convert_to_json, allow_nan=False, check_circular=False)


def _convert_to_json(value: object) -> object:
    if isinstance(value, Mapping):
        return dict(value)
    raise ValueError(f"{type(value).__name__} isn't a JSON type")


def describe_failure(error: ForetellError) -> str:
    """Return the reason for a failed run of OPA, with the limit that it exceeded."""
    advice = f"simplify the rule, avoid nested loops over all objects, or {advise_higher_limit()}"
    limits = LIMITS.apply_factor()
    match error:
        case TimedOut():
            return f"timed out after {limits.timeout.total_seconds():g} s of CPU time: {advice}"
        case MemoryExceeded():
            return f"needs more than {limits.memory_bytes / 2**30:g} GiB of memory: {advice}"
        case _:
            return error.message


def _parse_errors(output: str) -> Sequence[RegoError]:
    """Parse OPA's errors, and drop the duplicates that `rego.parse_module` can cause.

    Errors can quote secrets. They aren't shortened, because a part of a secret can't be masked.

    >>> _parse_errors("0.rego:3: rego_type_error: undefined function f")
    [RegoError(line=3, message='undefined function f', file='0.rego')]
    """
    errors = [
        RegoError(int(line), text, file) for file, line, text in _ERROR_WITH_LINE.findall(output)
    ]
    if errors:
        return list(dict.fromkeys(errors))
    return [RegoError(0, output.strip() or "unknown error")]


class RegoDialect(Frozen):
    """How OPA reads and evaluates modules.

    Attributes:
        is_v0: Accept the syntax from before OPA 1.0, as in `deny[msg] { … }`.
        is_strict: Fail if a built-in function fails. Otherwise, its result is undefined.
    """

    is_v0: bool = False
    is_strict: bool = True

    @property
    def syntax_options(self) -> list[str]:
        return ["--v0-compatible"] if self.is_v0 else []


_NATIVE: Final = RegoDialect()


class OpaCli(Service):
    """The `opa` executable, 1.0 or newer. It's found, or downloaded, for the first query."""

    def __init__(self, toolchain: Toolchain, limits: Limits) -> None:
        self._toolchain = toolchain
        self._limits = limits
        self._semaphore = asyncio.Semaphore(_MAX_PROCESSES)
        self._capabilities = ToolCache()

    async def evaluate(
        self,
        modules: Mapping[str, str],
        query: str,
        input_json: str,
        dialect: RegoDialect = _NATIVE,
    ) -> Sequence[Any]:
        """Return the query's values, or an empty list if it is undefined.

        `modules` are Rego sources by file name. Raises EvaluationFailed, ProcessError if OPA
        exceeds a limit, and ToolUnusable if it's missing.
        """
        path = await self._toolchain.find(OPA)
        syntax = RegoDialect(is_v0=dialect.is_v0)
        capabilities = await self._capabilities.call(self._read_capabilities, path, syntax)

        arguments = ["eval", "--format=json", "--stdin-input", *dialect.syntax_options]
        if dialect.is_strict:
            arguments.append("--strict-builtin-errors")
        arguments.append(f"--capabilities={_CAPABILITIES_FILE}")
        arguments += [f"--data={name}" for name in modules]

        files = {**modules, _CAPABILITIES_FILE: capabilities}
        response = await self._run([*arguments, query], files, input_json)
        return [result["expressions"][0]["value"] for result in response.get("result") or ()]

    async def parse(self, source: str, dialect: RegoDialect) -> Any:
        """Return the syntax tree of a module. Raises the same errors as `evaluate`."""
        arguments = ["parse", "--format=json", *dialect.syntax_options, "module.rego"]
        return await self._run(arguments, {"module.rego": source})

    async def _run(
        self, arguments: Sequence[str], files: Mapping[str, str], stdin: str = ""
    ) -> Any:
        """Run OPA in a directory that contains `files`, and return its JSON output."""
        argv = [str(await self._toolchain.find(OPA)), *arguments]
        async with self._semaphore:
            with tempfile.TemporaryDirectory(dir=get_scratch_directory()) as directory:
                for name, text in files.items():
                    Path(directory, name).write_text(text, encoding="utf-8")
                with explain_tools("to evaluate a rule"):
                    completed = await run(
                        argv,
                        limits=self._limits,
                        cwd=Path(directory),
                        env=_make_environment(self._limits),
                        stdin=stdin.encode(),
                    )

        try:
            response = json.loads(completed.stdout or "{}")
        except ValueError:  # if OPA failed, stderr has the reason
            response = {}
        except RecursionError:
            raise EvaluationFailed("nested too deeply") from None

        if completed.returncode or "errors" in response:
            output = _format_errors(response) or completed.stderr.decode(errors="replace")
            raise EvaluationFailed(output or f"opa ended with status {completed.returncode}")
        return response

    async def _read_capabilities(self, path: Path, dialect: RegoDialect) -> str:
        """Return OPA's capabilities as JSON. `allow_net` is empty, so OPA can't fetch schemas."""
        argv = [str(path), "capabilities", "--current", *dialect.syntax_options]
        with explain_tools("to find out what rules may call"):
            completed = await run(argv, limits=self._limits, env=_make_environment(self._limits))

        try:
            capabilities = json.loads(completed.stdout)
        except ValueError:
            capabilities = {}
        if "rego_v1" not in capabilities.get("features", ()):
            raise ProcessError(f"{path} isn't OPA 1.0 or newer")
        return json.dumps({**capabilities, "allow_net": []})


def _make_environment(limits: Limits) -> dict[str, str]:
    """Make Go collect garbage rarely, but before the memory limit, and use at most two cores."""
    soft_limit = round(limits.apply_factor().memory_bytes * _GO_MEMORY_RATIO)
    return {"GOGC": "400", "GOMEMLIMIT": str(soft_limit), "GOMAXPROCS": "2", "HOME": "/nonexistent"}


def _format_errors(response: Mapping[str, Any]) -> str:
    """Format the errors of `opa eval`, one per line, as `file:line: code: message`."""
    lines = []
    for error in response.get("errors", ()):
        location = error.get("location") or {}
        prefix = f"{location['file']}:{location['row']}: " if location.get("file") else ""
        lines.append(f"{prefix}{error.get('code', 'error')}: {error.get('message', '')}")
    return "\n".join(lines)
