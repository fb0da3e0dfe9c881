"""Read scalars that have an explicit YAML tag, such as `!!int "3"`."""

import base64
import binascii

from foretell.text.yaml.documents import ParseError
from foretell.text.yaml.scalar import Scalar, resolve_scalar

_CORE_TAG_PREFIX = "tag:yaml.org,2002:"
"""The expansion of `!!`."""
STRING_TAG = _CORE_TAG_PREFIX + "str"
MERGE_TAG = _CORE_TAG_PREFIX + "merge"
_TYPES_BY_TAG: dict[str, tuple[type, ...]] = {
    "int": (int,),
    "float": (int, float),
    "bool": (bool,),
    "null": (type(None),),
}


def convert_tagged(tag: str, text: str, line: int) -> Scalar:
    """Convert a scalar to the type of its tag. With a custom tag, it stays a string."""
    reject_python_tag(tag, line)
    name = tag.removeprefix(_CORE_TAG_PREFIX)
    if name == "binary":
        return _decode_binary(text, line)
    if name not in _TYPES_BY_TAG or not tag.startswith(_CORE_TAG_PREFIX):
        return text

    value = resolve_scalar(text)
    if type(value) not in _TYPES_BY_TAG[name]:
        raise ParseError(line, f"the tag !!{name} doesn't fit the value")
    return value


def reject_python_tag(tag: str, line: int) -> None:
    """Raise ParseError for one of PyYAML's own tags, such as `!!python/object`."""
    if tag.startswith(_CORE_TAG_PREFIX + "python/"):
        raise ParseError(line, "the tag would run Python code; Kubernetes has no such tag")


def _decode_binary(text: str, line: int) -> str:
    try:
        return base64.b64decode("".join(text.split()), validate=True).decode(errors="replace")
    except (binascii.Error, ValueError):
        raise ParseError(line, "the tag !!binary needs a value in base64") from None
