"""Evaluate Jsonnet in a child process with the limits of helm, and read its objects."""

import json
import os
import re
from collections.abc import Iterator
from datetime import timedelta
from time import monotonic
from typing import Any, NoReturn

from foretell.engine.agent.errors import RendererError, mask_quoted_secrets
from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected, NotRenderable, ToolUnusable
from foretell.frozen import replace
from foretell.kubernetes.file_search import read_input_text
from foretell.kubernetes.helm.client import MAX_MEMORY_BYTES, MAX_OUTPUT_BYTES, make_go_memory_env
from foretell.kubernetes.jsonnet import child, tanka
from foretell.kubernetes.jsonnet.program import JsonnetProgram
from foretell.kubernetes.sources.objects import RenderResult, YamlDocument
from foretell.reasons import Reason
from foretell.secrets.names import SecretNames
from foretell.system.isolation.limit_factor import read_limit_factor
from foretell.system.isolation.process import Limits, OutputTooLarge, ProcessError
from foretell.system.isolation.sandbox import FunctionFailed, Sandbox
from foretell.system.tool_log import log_tool, report_activity

_MISSING_VARIABLE = re.compile(
    r"RUNTIME ERROR: (?:Undefined external variable: (.*)|Missing argument: (.*)\n\tTop-level)"
)
_FROM_QUOTED_CODE_ON = re.compile(r'["(].*')
_MAX_ERROR_LENGTH = 1500
_ENTRY_POINT = f"{child.__name__}:evaluate"
_LIMITS = Limits(timedelta(days=1), MAX_MEMORY_BYTES, 4 * MAX_OUTPUT_BYTES, network=False)
"""Each call has a timeout of its own. The output is escaped, which can triple its size."""


async def render_program(
    tools: AgentTools,
    program: JsonnetProgram,
    *,
    timeout: timedelta,
    secret_names: SecretNames,
) -> RenderResult:
    """Return the objects of a program.

    Args:
        secret_names: Identifies the values to mask in an error message.

    Raises:
        NotRenderable: The program may be valid, but needs something that isn't in the repository.
        AgentRejected: The program is invalid.
    """
    response = await tools.cache.call(_evaluate, tools, _make_request(program), timeout)
    if response["status"] != "done":
        await tools.isolation.run(_raise_error, response, program, secret_names)

    documents = await tools.isolation.run(_read_output, response["text"], program)
    return RenderResult(documents, values=(program.source.values,))


def _make_request(program: JsonnetProgram) -> child.JsonnetRequest:
    variables: dict[str, dict[str, str]] = {}
    for variable in program.variables:
        if variable.is_argument:
            keyword = "tla_codes" if variable.is_code else "tla_vars"
        else:
            keyword = "ext_codes" if variable.is_code else "ext_vars"
        variables.setdefault(keyword, {})[variable.name] = variable.value

    return {
        "root": str(program.root),
        "file": program.file,
        "imports": program.imports,
        "variables": variables,
        "has_tanka_builtins": program.source.is_standalone,
    }


async def _evaluate(
    tools: AgentTools, request: child.JsonnetRequest, timeout: timedelta
) -> child.JsonnetResponse:
    if _ENTRY_POINT not in tools.sandboxes:
        tools.sandboxes[_ENTRY_POINT] = Sandbox(
            _ENTRY_POINT, _LIMITS, max_processes=os.cpu_count() or 1, go_env=make_go_memory_env()
        )

    sandbox = tools.sandboxes[_ENTRY_POINT]
    prefix = f"cannot evaluate {request['file']}"
    started = monotonic()
    try:
        with report_activity("jsonnet"):
            response: child.JsonnetResponse = await sandbox.call(
                request, timeout * read_limit_factor(), name="jsonnet"
            )
    except ProcessError as error:
        raise type(error)(f"{prefix}: {error.message}") from error
    except FunctionFailed as error:  # its message may quote a secret
        raise AgentRejected(f"{prefix}: Jsonnet failed with {error.error_type}") from None
    finally:
        log_tool("jsonnet", monotonic() - started)

    if len(response["text"].encode()) > MAX_OUTPUT_BYTES:
        raise OutputTooLarge(
            f"{prefix}: jsonnet printed more than {MAX_OUTPUT_BYTES:,} bytes: reduce its output"
        )
    return response


def _raise_error(
    response: child.JsonnetResponse, program: JsonnetProgram, secret_names: SecretNames
) -> NoReturn:
    """Raise the error for a failed evaluation. Run it in the sandbox: it reads the files."""
    file = program.file
    error_text = response["text"]

    if response["status"] == "missing library":
        raise ToolUnusable(f"{file} needs the Python package gojsonnet. Install it, which needs Go")
    if response["status"] == "missing import":
        message = f"cannot find the import {error_text} of {file}"
        if program.missing_import_hint:
            raise NotRenderable(f"{message}. {program.missing_import_hint}", Reason.MISSING_SETTING)
        raise AgentRejected(f"{message}: check the path")
    if program.source.is_standalone:
        _raise_if_not_renderable(error_text, file)

    # The message can quote a secret from a variable or from any imported file.
    files = {path for paths in program.imports.values() for path in paths.values() if path}
    texts = [read_input_text(program.root, path) for path in files]
    message = mask_quoted_secrets(
        _shorten_error(error_text), [program.source.values, *texts], secret_names
    )
    raise RendererError(f"cannot evaluate {file}: {message[:_MAX_ERROR_LENGTH]}")


def _raise_if_not_renderable(error_text: str, file: str) -> None:
    """Raise NotRenderable if the program may work with the real variables or with Tanka."""
    if match := _MISSING_VARIABLE.match(error_text):
        external_variable, argument = match.groups()
        key = "extVars" if external_variable else "tlas"
        name = external_variable or argument
        raise NotRenderable(
            f"{file} needs {name}. Add it to `{key}` in the agent's config",
            Reason.MISSING_SETTING,
        )
    if error_text.startswith("RUNTIME ERROR: failed to execute native callback"):
        raise NotRenderable(
            f"a native function failed at {_find_position(error_text)}. "
            f"{' and '.join(tanka.RENDERING_FUNCTIONS)} aren't supported"
        )


def _shorten_error(error_text: str) -> str:
    r"""Return Jsonnet's message and its position, without the stack and without quoted code.

    >>> _shorten_error("RUNTIME ERROR: no port\n\tweb.jsonnet:3:9-24\tobject <anonymous>")
    'no port (at web.jsonnet:3:9-24)'
    >>> _shorten_error('web.jsonnet:1:5-11 Unexpected: "hunter2"\n\n{a: hunter2}')
    'web.jsonnet:1:5-11 Unexpected: …'
    """
    if not error_text.startswith("RUNTIME ERROR: "):
        return _FROM_QUOTED_CODE_ON.sub("…", error_text.partition("\n")[0])
    message = error_text.removeprefix("RUNTIME ERROR: ").partition("\n\t")[0]
    return f"{message} (at {_find_position(error_text)})"


def _find_position(error_text: str) -> str:
    r"""Return the first position in a runtime error: `MESSAGE\n\tPOSITION\tFUNCTION\n\t...`."""
    stack_trace = error_text.partition("\n\t")[2]
    return stack_trace.partition("\t")[0]


def _read_output(output: str, program: JsonnetProgram) -> tuple[YamlDocument, ...]:
    documents = []
    for manifest, cluster in _list_objects(json.loads(output), program):
        document = YamlDocument.from_object(manifest, program.file)
        # Drop the parsed value, so that the text is validated like that of any other manifest.
        documents.append(replace(document, value=None, cluster=cluster))
    return tuple(documents)


def _list_objects(output: Any, program: JsonnetProgram) -> Iterator[tanka.JsonnetObject]:
    if program.tanka_project:
        return tanka.list_objects(output, program.tanka_project, program.source.environment)

    # `findManifests` (Argo CD 3.5.13) accepts one object or a list, but no nested maps.
    manifests = output if isinstance(output, list) else [output]
    return (tanka.JsonnetObject(manifest) for manifest in manifests if manifest is not None)
