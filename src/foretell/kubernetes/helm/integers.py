"""Give a chart the integers that its deployer passes with `--set`.

Helm reads every number in a values file as a float64, and only `--set` gives an int64. Templates
can tell them apart:

                              tag: 20270108    --set tag=20270108
    {{ .Values.tag }}         2.0270108e+07    20270108
    {{ gt .Values.tag 1 }}    fails            true

All values reach helm as one merged file. The paths of the integers are tracked next to the values,
and each of them is passed again with `--set`, which replaces only that one value, even in a list.
"""

import re
from collections.abc import Iterable, Mapping, Sequence, Set
from typing import Any

from foretell.errors import NotRenderable
from foretell.reasons import Reason
from foretell.secrets.masking import MASK
from foretell.text.nested import FieldPath, find_scalars, get_at

INT64 = range(-(2**63), 2**63)
MAX_KEY_DEPTH = 30  # `MaxNestedNameLevel` in pkg/strvals/parser.go (Helm 3.19.0)
_MAX_INDEX = 65_536  # `MaxIndex`
_MAX_KEY_LENGTH = 1000
"""With `MAX_KEY_DEPTH`, this keeps an option below the 128 KiB that Linux allows for one."""
_MAX_OPTIONS_BYTES = 512 * 1024
"""Half of the command line that macOS allows, and a quarter of that of Linux."""
_BYTES_PER_OPTION = 9  # the kernel also counts a pointer and a terminator
_NUMBER = re.compile(r"[0-9](?:\.[0-9]++)?e\+[0-9]++|[0-9]++")
_SPECIAL_CHARACTER = re.compile(r"[.,=\[\\]")


def find_integers(values: Mapping[str, Any]) -> tuple[FieldPath, ...]:
    """Return the sorted paths of all integers that `--set` can pass.

    >>> find_integers({"ports": [80, "443"], "ratio": 0.5, "tls": True, "id": 2**64})
    (('ports', 0),)
    """
    paths = (
        path
        for path, value in find_scalars(values)
        if type(value) is int and value in INT64 and _is_valid_key(path)
    )
    return tuple(sorted(paths))


def select_integers(values: Mapping[str, Any], paths: Set[FieldPath]) -> tuple[FieldPath, ...]:
    """Return the paths that still have an integer. A later assignment may have replaced it."""
    return tuple(path for path in find_integers(values) if path in paths) if paths else ()


def _is_valid_key(path: FieldPath) -> bool:
    return len(path) <= MAX_KEY_DEPTH and all(
        step <= _MAX_INDEX
        if isinstance(step, int)
        else 0 < len(step) <= _MAX_KEY_LENGTH and step.isprintable()
        for step in path
    )


def format_set_options(values: Mapping[str, Any], paths: Iterable[FieldPath]) -> list[str]:
    """Return an option for each of the paths that has an integer.

    >>> format_set_options({"ports": [80, 443], "tag": "1"}, [("ports", 1), ("tag",)])
    ['--set=ports[1]=443']
    """
    return [
        f"--set={format_key(path)}={number}"
        for path in paths
        if type(number := get_at(values, path)) is int
    ]


def check_option_size(options: Sequence[str]) -> None:
    """Raise NotRenderable if the options of `format_set_options` don't fit on a command line."""
    size = sum(len(option.encode()) + _BYTES_PER_OPTION for option in options)
    if size > _MAX_OPTIONS_BYTES:
        raise NotRenderable(
            f"the release passes {len(options):,} integers with `--set`, which is too long for "
            "helm's command line: move some of them into a values file",
            Reason.LIMIT,
        )


def mask_integers(message: str, secrets: Iterable[int]) -> str:
    """Mask some integers in an error of helm, which may print them as floats.

    >>> mask_integers("got 1.234567e+06 or 1234567 on line 12", [1234567])
    'got *** or *** on line 12'
    """
    numbers = {abs(float(secret)) for secret in secrets}
    return _NUMBER.sub(lambda match: MASK if float(match[0]) in numbers else match[0], message)


def format_key(path: FieldPath) -> str:
    r"""Return a path in the syntax of `--set`.

    >>> print(format_key(("ports", 0, "example.com/weight")))
    ports[0].example\.com/weight
    """
    steps = (
        f"[{step}]" if isinstance(step, int) else "." + _SPECIAL_CHARACTER.sub(r"\\\g<0>", step)
        for step in path
    )
    return "".join(steps).removeprefix(".")
