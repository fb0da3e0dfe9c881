"""Validated string types for the pydantic models of agent configs."""

import re
from typing import Annotated

from pydantic import AfterValidator, Field
from pydantic_core import PydanticCustomError

from foretell.errors import InvalidRequest
from foretell.model.digest import MIN_KEY_BYTES
from foretell.text.urls import parse_url_or_path


def make_pattern_validator(pattern: str, expected: str) -> AfterValidator:
    """Return a pydantic validator for text that matches all of `pattern`.

    `expected` describes the pattern in the error message.
    """
    compiled = re.compile(pattern)

    def check(value: str) -> str:
        if not compiled.fullmatch(value):
            raise PydanticCustomError("pattern", "expected {expected}", {"expected": expected})
        return value

    return AfterValidator(check)


def _check_key_length(key: str) -> str:
    if len(key.encode()) < MIN_KEY_BYTES:
        raise PydanticCustomError(
            "key", "expected a key of at least {minimum} bytes", {"minimum": MIN_KEY_BYTES}
        )
    return key


def _check_url_or_path(value: str) -> str:
    try:
        parse_url_or_path(value)
    except InvalidRequest as error:
        raise PydanticCustomError("address", "{problem}", {"problem": error.message}) from None
    return value


OneLine = Annotated[
    str, Field(min_length=1, max_length=2048), make_pattern_validator(r"[^\0\n]*", "one line")
]
UrlOrPathText = Annotated[OneLine, AfterValidator(_check_url_or_path)]
"""The URL or path of a repository, for `text.urls.parse_url_or_path`."""
PlanKey = Annotated[str, AfterValidator(_check_key_length)]
"""`planKey`: the key that is used to hash a Terraform plan."""
Token = Annotated[str, make_pattern_validator(r"[\x21-\x7e]+", "one word")]
"""Text for an HTTP header: no spaces or line breaks."""
