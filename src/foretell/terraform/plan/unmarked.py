"""Find the secrets that reach a plan without Terraform's mark `sensitive`.

`terraform_remote_state` drops the marks of the outputs that it reads, and a state keeps the value
of a variable or a Terragrunt dependency after its source is gone. The plan has no exact record of
either, so the values count as secret if they look like credentials.
"""

import ipaddress
import re
import string
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from foretell.secrets.identifiers import is_host, is_public_identifier
from foretell.secrets.names import is_non_secret_key
from foretell.secrets.randomness import UUID, find_tokens, is_random
from foretell.secrets.readable import is_name, is_ordinary_setting, may_be_object_name
from foretell.secrets.rotation import ELEMENT, list_fields
from foretell.secrets.search import find_substrings
from foretell.secrets.secret_set import is_url_or_multiline
from foretell.secrets.tracing import may_be_credential
from foretell.terraform.plan.plan import REMOTE_STATE, list_resources
from foretell.text.encoded_text import decode_text
from foretell.text.exact_json import parse_json_container
from foretell.text.nested import find_maps, find_strings, get_map, get_maps

_WORD_SEPARATOR: Final = re.compile(r"""[\s"']+""")
_PART_SEPARATOR: Final = re.compile(r"[,;:=/@?&]")


def _list_credential_words(text: str) -> Iterator[str]:
    """Yield the words of a text that may be credentials. A URL or an assignment is split further.

    >>> list(_list_credential_words("run --seat=plum7-harbor https://db1.example.xyz/api"))
    ['plum7-harbor']
    """
    if is_public_identifier(text):  # a certificate has several words
        return
    for word in _WORD_SEPARATOR.split(text):
        if is_public_identifier(word) or _is_address(word):
            continue
        is_compound = "://" in word or word.startswith("--")
        for part in _PART_SEPARATOR.split(word) if is_compound else [word]:
            if may_be_credential(part) and not _is_address(part):
                yield part


def _is_address(word: str) -> bool:
    try:
        ipaddress.ip_network(word, strict=False)
    except ValueError:
        return is_host(word) and not find_tokens(word)
    return True


def find_possible_credentials(values: Any, public: Collection[str] = ()) -> set[str]:
    """Return the possible credentials in the strings at any depth, except in `public` strings."""
    credentials: set[str] = set()
    for text in set(find_strings(values)).difference(public):
        credentials.update(_list_credential_words(text))
        # A passphrase is secret as a whole, even if each of its words is short.
        is_phrase = _WORD_SEPARATOR.search(text) and not is_url_or_multiline(text)
        if is_phrase and may_be_credential(text):
            credentials.add(text)
    return credentials


def list_remote_states(document: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """Yield the instances of `terraform_remote_state` that a plan has read."""
    resources = list_resources(get_map(document, "prior_state", "values", "root_module"))
    return (resource for resource in resources if resource.get("type") == REMOTE_STATE)


def find_removed_secrets(document: Mapping[str, Any], secrets: Collection[str]) -> set[str]:
    """Return the random values that are only on the old side of a plan.

    Three kinds stay readable: the `id` or name of an object, a value such as a checksum, whose
    place a new random value takes, and an element of a list that keeps others of its shape. Those
    other values must not be `secrets`.
    """
    resources = get_maps(document, "resource_changes")
    for deferred in get_maps(document, "deferred_changes"):
        resources = [*resources, get_map(deferred, "resource_change")]
    planned = [get_map(entry, "change") for entry in resources]
    planned += get_map(document, "output_changes").values()
    drifted = [get_map(entry, "change") for entry in get_maps(document, "resource_drift")]

    removed: set[str] = set()
    kept = [change.get("after") for change in planned]
    for change in (*planned, *drifted):
        old = change.get("before")
        if old != change.get("after"):
            removed.update(_list_unreplaced_values(old, change.get("after"), secrets))
            kept += _list_similar_elements(old, change.get("after"), secrets)
        # The `id` of a `random_string` is its result, which may be used as a password.
        if isinstance(old, dict) and "result" not in old:
            kept.append(old.get("id"))

    if not removed:
        return removed
    return removed - find_substrings(removed, "\0".join(text for _, text in list_fields(kept)))


def _list_unreplaced_values(old: Any, new: Any, secrets: Collection[str]) -> Iterator[str]:
    old_fields = set(_list_lines(old))
    new_fields = set(_list_lines(new))
    added_shapes = set()
    for path, text in new_fields - old_fields:
        values = _list_random_values(text)
        if values and not any(secret in text for secret in secrets):
            added_shapes.add((path, _remove_values(text, values)))

    for path, text in old_fields - new_fields:
        expects_name = path and (is_non_secret_key(path[-1]) or path[-1].endswith("_id"))
        if expects_name and may_be_object_name(text):
            continue  # `name = "st01shop02prd"` tells the reviewer what is deleted
        values = _list_random_values(text)
        if (path, _remove_values(text, values)) not in added_shapes:
            yield from values


def _list_similar_elements(old: Any, new: Any, secrets: Collection[str]) -> Iterator[str]:
    """Yield the removed elements of each list in which a readable one has the same shape."""
    keys = {key for mapping in find_maps([old, new]) for key in mapping}
    old_elements, new_elements = (
        {(path, text) for path, text in _list_lines(side) if ELEMENT in path and text not in keys}
        for side in (old, new)
    )
    removed = old_elements - new_elements
    paths = {path for path, _ in removed}
    readable_shapes = {
        (path, _describe_shape(text))
        for path, text in new_elements
        if path in paths and not any(secret in text for secret in secrets)
    }
    yield from (text for path, text in removed if (path, _describe_shape(text)) in readable_shapes)


def _describe_shape(text: str) -> str:
    """Return a text with the format of each random value in its place.

    >>> _describe_shape("user 0b7e41c2-5d3a-4f6e-9a10-884412345678 q8Zt1VnR4kLw")
    'user <UUID> <12 characters>'
    """
    text = UUID.sub("<UUID>", text)
    for value in _list_random_values(text):
        unit = "hex digits" if set(value) <= set(string.hexdigits) else "characters"
        text = text.replace(value, f"<{len(value)} {unit}>")
    return text


def _list_lines(value: Any) -> Iterator[tuple[tuple[str, ...], str]]:
    """Yield each line with its field's path. JSON and base64 count only in their decoded form."""
    for path, text in list_fields(value):
        if not (is_public_identifier(text) or decode_text(text) or parse_json_container(text)):
            yield from ((path, line) for line in text.splitlines())


def _list_random_values(text: str) -> list[str]:
    values = []
    for word in _list_credential_words(text):
        if is_random(word) and not (is_name(word, allow_suffix=True) or is_ordinary_setting(word)):
            values.append(word)
        else:
            values += find_tokens(word)
    return values


def _remove_values(text: str, values: Collection[str]) -> str:
    for value in values:
        text = text.replace(value, "\0")
    return text
