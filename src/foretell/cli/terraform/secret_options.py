"""The options that concern secrets in Terraform plans: the plan key, and the values to mask.

The options take the name of a file or of an environment variable, and never the plan key itself.
"""

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer

from foretell.errors import InvalidRequest
from foretell.model.digest import MIN_KEY_BYTES
from foretell.terraform.plan.redaction import MaskingRules
from foretell.terraform.plan_key import check_key, read_key_file
from foretell.text.exact_json import loads

MaskEnvOption = Annotated[
    list[str],
    typer.Option("--mask-env", metavar="NAME", help="Mask the value of this environment variable."),
]
MaskRegexOption = Annotated[
    list[str],
    typer.Option(
        "--mask-regex",
        metavar="REGEX",
        help="Mask everything that this regular expression matches.",
    ),
]
MaskPathOption = Annotated[
    list[str],
    typer.Option(
        "--mask-path",
        metavar="PATH",
        help="Mask the attribute at this path: TYPE.attribute.*.field",
    ),
]
Schemas = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE",
        help="The output of `terraform providers schema -json`. Masks its sensitive attributes.",
    ),
]
KeyFile = Annotated[
    Path | None,
    typer.Option(
        "--plan-key-file",
        metavar="FILE",
        help=f"A file with the plan key: at least {MIN_KEY_BYTES} random bytes.",
    ),
]
KeyEnv = Annotated[
    str, typer.Option(metavar="NAME", help="An environment variable with the plan key.")
]


def read_key(file: Path | None, variable: str) -> bytes:
    """Return the plan key of `--plan-key-file` or `--key-env`.

    Raises InvalidRequest unless exactly one of them is set.
    """
    if bool(file) == bool(variable):
        raise InvalidRequest("pass the plan key with either --plan-key-file or --key-env")
    if file is not None:
        return read_key_file(file)
    if not os.environ.get(variable):
        # Don't print the argument: the user may have passed the key itself by mistake.
        raise InvalidRequest("--key-env: the variable is not set. Pass its name, without $")
    return check_key(os.fsencode(os.environ[variable]), variable)


def make_masking_rules(
    mask_env: list[str], mask_regex: list[str], mask_path: list[str], schemas: Path | None
) -> MaskingRules:
    """Return the masking rules that the options describe."""
    secrets = tuple(_read_environment_values(mask_env))
    provider_schemas = None
    if schemas:
        provider_schemas = loads(read_file(schemas, "schema file"), source=str(schemas))

    return MaskingRules(
        secrets=frozenset(secrets),
        patterns=(*mask_regex, *map(_make_word_pattern, secrets)),
        paths=tuple(mask_path),
        schemas=provider_schemas,
    )


def _read_environment_values(names: list[str]) -> Iterator[str]:
    for name in names:
        if value := os.environ.get(name):
            yield value
        else:
            typer.echo(f"warning: {name} is not set, so its value is not masked", err=True)


def _make_word_pattern(value: str) -> str:
    """Return a regex for the value as a whole word, so that it's masked even if it's short.

    >>> re.sub(_make_word_pattern("a.1"), "***", "pin=a.1, data.1, a.12, ax1")
    'pin=***, data.1, a.12, ax1'
    """
    return rf"(?<!\w){re.escape(value)}(?!\w)"


def read_file(path: Path, description: str) -> bytes:
    """Return the file's content. Raises InvalidRequest with its name and the reason."""
    try:
        return path.read_bytes()
    except OSError as error:
        raise InvalidRequest(f"the {description} {path} can't be read: {error.strerror}") from None
