"""Evaluate Jsonnet in a child process with the limits of helm, and read its objects."""

import json
import re
import signal
import sys
from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta
from typing import Any

from foretell.engine.agent.errors import RendererError, mask_quoted_secrets
from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected, NotRenderable, ToolUnusable
from foretell.kubernetes.helm.client import GO_MEMORY_ENV, MAX_MEMORY_BYTES, MAX_OUTPUT_BYTES
from foretell.kubernetes.inputs import read_input
from foretell.kubernetes.jsonnet import child, tanka
from foretell.kubernetes.jsonnet.program import JsonnetProgram
from foretell.kubernetes.jsonnet.source import JsonnetSource
from foretell.kubernetes.sources.objects import RenderResult, YamlDocument
from foretell.model.digest import digest
from foretell.reasons import Reason
from foretell.secrets.names import SecretNames
from foretell.system.process import CompletedProcess, Limits, ProcessError, run

_MISSING_VARIABLE = re.compile(
    r"RUNTIME ERROR: (?:Undefined external variable: (.*)|Missing argument: (.*)\n\tTop-level)"
)
_QUOTED_TOKEN = re.compile(r'["(].*')
_MAX_ERROR_LENGTH = 1500


async def render_program(
    tools: AgentTools,
    source: JsonnetSource,
    program: JsonnetProgram,
    timeout: timedelta,
    names: SecretNames,
) -> RenderResult:
    """Return the objects of a program. `names` are for masking an error.

    Raises NotRenderable if it needs something that isn't in the repository, else AgentRejected.
    """
    request = json.dumps(_make_request(source, program)).encode()
    completed = await tools.cache.get_or_create(
        digest("jsonnet", request), lambda: _evaluate(request, program.file, timeout)
    )
    if completed.returncode != 0:
        await tools.isolation.run(_raise_error, completed, source, program, names)
    documents = await tools.isolation.run(_read_output, completed.stdout, source, program)
    return RenderResult(documents, values=(source.values,))


def _make_request(source: JsonnetSource, program: JsonnetProgram) -> dict[str, Any]:
    variables: dict[str, dict[str, str]] = {}
    for variable in program.variables:
        option = "tla" if variable.is_argument else "ext"
        option += "_codes" if variable.is_code else "_vars"
        variables.setdefault(option, {})[variable.name] = variable.value
    return {
        "root": str(program.root),
        "file": program.file,
        "imports": program.imports,
        "variables": variables,
        "is_standalone": source.is_standalone,
    }


async def _evaluate(request: bytes, file: str, timeout: timedelta) -> CompletedProcess:
    limits = Limits(
        timeout, MAX_MEMORY_BYTES, MAX_OUTPUT_BYTES, network=False, stop_signal=signal.SIGKILL
    )
    argv = [sys.executable, "-I", "-B", "-m", child.__name__]
    try:
        return await run(argv, limits=limits, env=GO_MEMORY_ENV, stdin=request, name="jsonnet")
    except ProcessError as error:
        raise type(error)(f"cannot evaluate {file}: {error.message}") from error


def _raise_error(
    completed: CompletedProcess, source: JsonnetSource, program: JsonnetProgram, names: SecretNames
) -> None:
    """Raise the error for a failed evaluation."""
    status, file = completed.returncode, program.file
    reason = completed.stderr.rpartition(b"\0")[2].decode(errors="replace")
    if status == child.MISSING_LIBRARY:
        raise ToolUnusable(f"{file} needs the Python package gojsonnet. Install it, which needs Go")
    if status == child.MISSING_IMPORT:
        message = f"cannot find the import {reason} of {file}"
        if program.missing_import_hint:
            raise NotRenderable(f"{message}. {program.missing_import_hint}", Reason.MISSING_SETTING)
        raise AgentRejected(f"{message}: check the path")
    if status != child.INVALID_PROGRAM:
        raise AgentRejected(f"cannot evaluate {file}: Jsonnet ended with status {status}")
    if source.is_standalone:
        _reject_missing_input(reason, file)
    files = {path for paths in program.imports.values() for path in paths.values()}
    texts = [read_input(program.root, path).decode(errors="replace") for path in files]
    message = mask_quoted_secrets(_shorten_error(reason), [source.values, *texts], names)
    raise RendererError(f"cannot evaluate {file}: {message[:_MAX_ERROR_LENGTH]}")


def _reject_missing_input(reason: str, file: str) -> None:
    """Raise NotRenderable if the program may be valid with what its own deployer provides."""
    if match := _MISSING_VARIABLE.match(reason):
        key = "extVars" if match[1] else "tlas"
        raise NotRenderable(
            f"{file} needs {match[1] or match[2]}. Add it to `{key}` in the agent's config",
            Reason.MISSING_SETTING,
        )
    if reason.startswith("RUNTIME ERROR: failed to execute native callback"):
        raise NotRenderable(
            f"a native function failed at {_find_position(reason)}. "
            f"{' and '.join(tanka.RENDERING_FUNCTIONS)} aren't supported"
        )


def _shorten_error(reason: str) -> str:
    """Return Jsonnet's message and its position, without the stack and without quoted code."""
    if not reason.startswith("RUNTIME ERROR: "):
        return _QUOTED_TOKEN.sub("…", reason.partition("\n")[0])
    message = reason.removeprefix("RUNTIME ERROR: ").partition("\n\t")[0]
    return f"{message} (at {_find_position(reason)})"


def _find_position(reason: str) -> str:
    return reason.partition("\n\t")[2].partition("\t")[0]


def _read_output(
    output: bytes, source: JsonnetSource, program: JsonnetProgram
) -> tuple[YamlDocument, ...]:
    return tuple(
        # Without `value`, the text is checked like that of any other manifest.
        replace(YamlDocument.from_object(value, program.file), value=None, cluster=cluster)
        for cluster, value in _list_objects(json.loads(output), source, program)
    )


def _list_objects(
    output: Any, source: JsonnetSource, program: JsonnetProgram
) -> Iterator[tuple[str, Any]]:
    if source.is_standalone:
        return tanka.list_objects(
            output, program.environment, program.project, program.file, source.environment
        )
    # Argo CD takes one object, or a list of them.
    items = output if isinstance(output, list) else [output]
    return (("", item) for item in items if item is not None)
