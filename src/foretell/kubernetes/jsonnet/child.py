"""Evaluate Jsonnet in a sandbox, for `foretell.kubernetes.jsonnet.render`.

A pull request can contain code that never ends or that fills the memory, so it runs in a process
that can be killed. Starting one takes longer than most programs, so it evaluates many of them.
"""

import hashlib
import json
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Literal, NoReturn, TypedDict

from foretell.text.lfs import PLACEHOLDER, is_lfs_pointer

_TK_MODULE = b'{env: std.extVar("tanka.dev/environment")}'
"""The code behind Tanka's built-in `import "tk"`."""
_GROUP_REFERENCE = re.compile(r"\$(?:\$|\{(?P<braced>\w{1,100})\}|(?P<bare>\w{1,100}))")
"""Matches `$$`, `${name}` and `$name`."""


class JsonnetRequest(TypedDict):
    """A `JsonnetProgram` as JSON. The keys of `variables` are keyword arguments of gojsonnet."""

    root: str
    file: str
    imports: Mapping[str, Mapping[str, str | None]]
    variables: Mapping[str, Mapping[str, str]]
    has_tanka_builtins: bool


class JsonnetResponse(TypedDict):
    """The result of an evaluation. `text` is the output, Jsonnet's error or the missing name."""

    status: Literal["done", "invalid program", "missing import", "missing library"]
    text: str


def evaluate(request: JsonnetRequest) -> JsonnetResponse:
    """Run a program in a new Jsonnet VM."""
    try:
        import _gojsonnet
    except ImportError:  # it has no wheel for some platforms
        return {"status": "missing library", "text": ""}

    missing_names = []
    read_errors = []

    def import_file(directory: str, name: str) -> tuple[str, bytes]:
        if name == "tk" and request["has_tanka_builtins"]:
            return "<tk>", _TK_MODULE

        # Only the files that `program.py` has resolved inside the checkout can be read.
        if path := request["imports"].get(directory.rstrip("/"), {}).get(name):
            try:
                content = Path(request["root"], path).read_bytes()
                return path, PLACEHOLDER if is_lfs_pointer(content) else content
            except OSError as error:
                read_errors.append(error)

        # Don't raise: the library reads past the end of an exception's message.
        missing_names.append(name)
        return "<missing>", b"error ''"

    response: JsonnetResponse
    try:
        output = _gojsonnet.evaluate_snippet(
            "<top>",
            f"import {json.dumps(request['file'])}",
            import_callback=import_file,
            native_callbacks=_NATIVE_FUNCTIONS if request["has_tanka_builtins"] else {},
            **request["variables"],
        )
        response = {"status": "done", "text": output}
    except RuntimeError as error:
        response = {"status": "invalid program", "text": str(error)}
    if read_errors:
        raise read_errors[0]
    return {"status": "missing import", "text": missing_names[0]} if missing_names else response


def _parse_yaml(text: str) -> list[Any]:
    from foretell.text.yaml import load_documents  # slow to import

    return [document.value for document in load_documents(text, source="parseYaml")]


def _format_yaml(text: str) -> str:
    from foretell.text.yaml import dump

    return dump(json.loads(text))


def _format_json(text: str, indent: float) -> str:
    return json.dumps(json.loads(text), indent=int(indent), ensure_ascii=False) + "\n"


def _replace_matches(pattern: str, text: str, replacement: str) -> str:
    """Replace as Go's `Regexp.ReplaceAllString` does, where `$1` and `${name}` are groups.

    >>> _replace_matches("v([0-9]+)", "v12", "$1 $$ [$unknown]")
    '12 $ []'
    """
    return re.sub(pattern, lambda match: _expand_groups(replacement, match), text, flags=re.ASCII)


def _expand_groups(template: str, match: re.Match[str]) -> str:
    numbered = {str(number): group for number, group in enumerate((match[0], *match.groups()))}
    groups = numbered | match.groupdict()

    def look_up(reference: re.Match[str]) -> str:
        if reference[0] == "$$":
            return "$"
        return groups.get(reference["braced"] or reference["bare"]) or ""

    return _GROUP_REFERENCE.sub(look_up, template)


def _escape_regex(text: str) -> str:
    return re.sub(r"[\\.+*?()|\[\]{}^$]", r"\\\g<0>", text)


def _reject_call(*_: object) -> NoReturn:
    raise NotImplementedError


_NATIVE_FUNCTIONS: dict[str, tuple[tuple[str, ...], Callable[..., Any]]] = {
    "parseJson": (("json",), json.loads),
    "parseYaml": (("yaml",), _parse_yaml),
    "manifestJsonFromJson": (("json", "indent"), _format_json),
    "manifestYamlFromJson": (("json",), _format_yaml),
    "escapeStringRegex": (("str",), _escape_regex),
    "regexMatch": (("regex", "string"), lambda *args: bool(re.search(*args))),
    "regexSubst": (("regex", "src", "repl"), _replace_matches),
    "sha256": (("str",), lambda text: hashlib.sha256(text.encode()).hexdigest()),
    "helmTemplate": (("name", "chart", "opts"), _reject_call),
    "kustomizeBuild": (("path", "opts"), _reject_call),
}
"""The parameter names and the implementation of each function of `std.native`.

Mirrors `Funcs` in pkg/jsonnet/native/funcs.go (Tanka 0.38.0), except that the two functions which
run other tools fail.
"""
