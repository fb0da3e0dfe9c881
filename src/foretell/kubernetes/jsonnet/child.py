"""The child process that evaluates Jsonnet for `foretell.kubernetes.jsonnet.render`.

It reads a request as JSON from standard input, and writes the program's output. If it fails, it
exits with one of the statuses below, and writes the reason to standard error.
"""

import hashlib
import json
import os
import re
import sys
from collections.abc import Callable
from typing import Any, NoReturn

INVALID_PROGRAM, MISSING_IMPORT, MISSING_LIBRARY = 10, 11, 12
_TK = b'{env: std.extVar("tanka.dev/environment")}'
_GROUP_REFERENCE = re.compile(r"\$(?:\$|\{(\w{1,100})\}|(\w{1,100}))")


def main() -> None:
    """Evaluate the request."""
    try:
        import _gojsonnet
    except ImportError:
        _exit(MISSING_LIBRARY, "")
    request = json.load(sys.stdin)

    def import_file(directory: str, name: str) -> tuple[str, bytes]:
        if name == "tk" and request["is_standalone"]:
            return "<tk>", _TK
        path = request["imports"].get(directory.rstrip("/"), {}).get(name)
        if not path:
            # Don't raise: the library reads past the end of an exception's message.
            _exit(MISSING_IMPORT, name)
        with open(os.path.join(request["root"], path), "rb") as file:
            return path, file.read()

    try:
        output = _gojsonnet.evaluate_snippet(
            "<top>",
            f"import {json.dumps(request['file'])}",
            import_callback=import_file,
            native_callbacks=_NATIVE_FUNCTIONS if request["is_standalone"] else {},
            **request["variables"],
        )
    except RuntimeError as error:
        _exit(INVALID_PROGRAM, str(error))
    sys.stdout.buffer.write(output.encode())


def _exit(status: int, reason: str) -> NoReturn:
    # `std.trace` writes to standard error too.
    sys.stderr.buffer.write(b"\0" + reason.encode(errors="replace"))
    sys.stderr.flush()
    os._exit(status)


def _parse_yaml(text: str) -> list[Any]:
    from foretell.text.yaml import load_documents  # slow to import

    return [document.value for document in load_documents(text, source="parseYaml")]


def _format_yaml(text: str) -> str:
    from foretell.text.yaml import dump

    return dump(json.loads(text))


def _format_json(text: str, indent: float) -> str:
    return json.dumps(json.loads(text), indent=int(indent), ensure_ascii=False) + "\n"


def _replace_matches(pattern: str, text: str, replacement: str) -> str:
    """Replace as Go's `Regexp.ReplaceAllString` does, where `$1` and `${name}` are groups."""

    def expand(match: re.Match[str]) -> str:
        groups = {str(number): group for number, group in enumerate((match[0], *match.groups()))}
        groups |= {**match.groupdict(), "": "$"}
        return _GROUP_REFERENCE.sub(
            lambda reference: groups.get(reference[1] or reference[2] or "") or "", replacement
        )

    return re.sub(pattern, expand, text, flags=re.ASCII)


def _reject_call(*_: object) -> NoReturn:
    raise NotImplementedError


_NATIVE_FUNCTIONS: dict[str, tuple[tuple[str, ...], Callable[..., Any]]] = {
    "parseJson": (("json",), json.loads),
    "parseYaml": (("yaml",), _parse_yaml),
    "manifestJsonFromJson": (("json", "indent"), _format_json),
    "manifestYamlFromJson": (("json",), _format_yaml),
    "escapeStringRegex": (("str",), lambda text: re.sub(r"[\\.+*?()|\[\]{}^$]", r"\\\g<0>", text)),
    "regexMatch": (("regex", "string"), lambda *args: bool(re.search(*args))),
    "regexSubst": (("regex", "src", "repl"), _replace_matches),
    "sha256": (("str",), lambda text: hashlib.sha256(text.encode()).hexdigest()),
    "helmTemplate": (("name", "chart", "opts"), _reject_call),
    "kustomizeBuild": (("path", "opts"), _reject_call),
}
"""See "Native Functions" in Tanka's docs."""

if __name__ == "__main__":
    main()
