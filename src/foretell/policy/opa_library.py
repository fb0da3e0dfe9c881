"""Evaluate Rego with OPA's C library.

This module runs in a sandboxed child process, so it imports only the standard library.
"""

import ctypes
import json
from collections.abc import Mapping
from functools import cache
from typing import Any, Final

_MAX_CACHED_ENGINES: Final = 16
"""The number of compiled module sets to cache. A set of ten rules holds about 5 MB."""

_engines: dict[tuple[tuple[str, str], ...], int] = {}


def evaluate(request: Mapping[str, Any]) -> dict[str, Any]:
    """Return `{"result": …}` as `opa eval --format json` does, or `{"error": text}`.

    `request` has the keys `library` (a path), `modules` (source code by file name), `query` and
    `input` (JSON text).
    """
    opa = _load_library(request["library"])
    modules = request["modules"]
    key = tuple(modules.items())
    try:
        engine = _engines.pop(key) if key in _engines else _create_engine(opa, modules)
        _engines[key] = engine  # the most recently used engine comes last
        # The two zeros turn off coverage and tracing.
        return _call(opa, "OpaEvalQuery", engine, request["query"], request["input"], 0, 0)
    except ValueError as error:
        return {"error": str(error)}
    except RecursionError:
        return {"error": "nested too deeply"}
    finally:
        while len(_engines) > _MAX_CACHED_ENGINES:
            opa.OpaDestroy(_engines.pop(next(iter(_engines))))


def _create_engine(opa: Any, modules: Mapping[str, str]) -> int:
    """Return the handle of a new OPA engine with the modules loaded."""
    engine = int(opa.OpaNew())
    try:
        for name, text in modules.items():
            _call(opa, "OpaAddPolicy", engine, name, text)
    except ValueError:
        opa.OpaDestroy(engine)
        raise
    return engine


@cache
def _load_library(path: str) -> Any:
    """Load the library and declare the functions that we call, as its Python bindings do."""
    opa = ctypes.CDLL(path)
    opa.OpaNew.restype = ctypes.c_uint64
    opa.OpaDestroy.argtypes = [ctypes.c_uint64]
    opa.OpaFreeString.argtypes = [ctypes.c_void_p]
    text, number = ctypes.c_char_p, ctypes.c_int
    opa.OpaAddPolicy.argtypes = [ctypes.c_uint64, text, text]
    opa.OpaEvalQuery.argtypes = [ctypes.c_uint64, text, text, number, number]
    # Not c_char_p: ctypes would copy the text and lose the pointer, which has to be freed.
    opa.OpaAddPolicy.restype = opa.OpaEvalQuery.restype = ctypes.c_void_p
    return opa


def _call(opa: Any, function: str, engine: int, *arguments: str | int) -> dict[str, Any]:
    """Call a function of the library and parse its result. Raises ValueError with OPA's error."""
    encoded = [
        argument.encode() if isinstance(argument, str) else argument for argument in arguments
    ]
    pointer = getattr(opa, function)(engine, *encoded)
    try:
        response: dict[str, Any] = json.loads(ctypes.string_at(pointer))
    finally:
        opa.OpaFreeString(pointer)
    if response.get("error"):
        raise ValueError(response["error"]["message"])
    return response
