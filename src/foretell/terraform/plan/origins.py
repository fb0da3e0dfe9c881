"""Find the strings of a plan that are secret because of where they come from.

A *secret origin* is a prepared variables file, a prepared file that a git filter decrypts, or in
Terragrunt a quiet `run_cmd` or `sops_decrypt_file`. A stack that reads the outputs of a stack with
an origin has one too. Terraform marks none of these strings, and they can look like anything.

An origin's current strings are known. Its earlier ones exist only in a state, where nothing tells
them from other strings. So the test is reversed there: a string is public if the *plain files* have
it, which are the stack's files without its origins.

    seat  = "quiet harbor" -> "none"     no plain file of the base has it: masked
    river = "canal"        -> "stream"   the base's main.tf has it: readable
"""

import ipaddress
import json
import re
import unicodedata
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from foretell.frozen import Frozen, NoRepr, replace
from foretell.secrets.common_values import is_ambiguous_reference, is_common_value
from foretell.secrets.documents import is_config_file, parse_fields
from foretell.secrets.identifiers import is_public_identifier
from foretell.secrets.masking import Secrets
from foretell.secrets.names import DEFAULT_NAMES
from foretell.secrets.randomness import UUID
from foretell.secrets.readable import is_name
from foretell.secrets.references import is_ref_or_setting
from foretell.secrets.search import find_phrases
from foretell.secrets.sensitivity import SensitiveFlags, normalize_flags
from foretell.secrets.tracing import may_be_credential
from foretell.terraform.plan.plan import list_resources
from foretell.text.encoded_text import decode_text
from foretell.text.exact_json import parse_json_container
from foretell.text.nested import find_maps, find_strings, get_map, get_maps

_INSTANCE_KEY: Final = re.compile(r'\[("(?>[^"\\]|\\.)*+")\]')
"""The key in `aws_vpc.main["eu"]`, with its quotes."""
_ID_NAME: Final = re.compile(r"(?:\A|_)ids?\Z")


class SecretOrigins(Frozen):
    """The secret origins of one stack. `SecretOrigins()` is a stack without any.

    Attributes:
        exist: The stack has an origin, in the base or the head, or gets the outputs of one.
        strings: The origins' current strings.
        plain_files: The text of the base's plain files, and of those of its upstreams.
        are_upstream: An upstream has an origin, so the outputs that the stack reads are suspect.
        upstream_files: The text of the upstreams' plain files, in the base and the head.
        public_outputs: The names of the outputs that only upstreams without an origin declare.
    """

    exist: bool = False
    strings: NoRepr[frozenset[str]] = frozenset()
    plain_files: NoRepr[frozenset[str]] = frozenset()
    are_upstream: bool = False
    upstream_files: NoRepr[frozenset[str]] = frozenset()
    public_outputs: frozenset[str] = frozenset()

    def merge(self, other: SecretOrigins) -> SecretOrigins:
        return SecretOrigins(
            exist=self.exist or other.exist,
            strings=self.strings | other.strings,
            plain_files=self.plain_files | other.plain_files,
            are_upstream=self.are_upstream or other.are_upstream,
            upstream_files=self.upstream_files | other.upstream_files,
            public_outputs=self.public_outputs | other.public_outputs,
        )

    def add_values(self, values: Any) -> SecretOrigins:
        """Add the strings of values that come from an origin, and the keys that may be secret."""
        values = [values, *map(_parse_document, set(find_strings(values)))]
        strings = set(find_strings(values))
        # Terraform keeps a heredoc's line endings, so its lines count on their own too.
        strings |= {line.strip() for text in strings for line in text.splitlines()}
        strings |= {unicodedata.normalize("NFC", text) for text in strings}  # as Terraform does
        keys = set(list_credential_keys(values))

        # A file of secrets also has settings such as `prod`, which the plain files give away.
        common = {text for text in strings if is_common_value(text) or is_public_identifier(text)}
        public = self.find_plain((common | keys) - {""})
        return replace(self, strings=self.strings | (strings | keys) - public - {""})

    def add_outputs(self, outputs: Iterable[tuple[str, Any]]) -> SecretOrigins:
        """Add the strings in the upstreams' (name, value) outputs that may come from an origin."""
        if not self.are_upstream:
            return self

        values = [value for name, value in outputs if not self._is_public_output(name, value)]
        suspects = _list_suspects(values) | set(list_credential_keys(values))
        public = _find_in_files(suspects, self.plain_files | self.upstream_files)
        return replace(self, strings=self.strings | (suspects - public))

    def _is_public_output(self, name: str, value: Any) -> bool:
        is_named_so = bool(_ID_NAME.search(name)) and not DEFAULT_NAMES.is_secret(name)
        is_id = is_named_so and all(map(UUID.fullmatch, find_strings(value)))
        return is_id or name in self.public_outputs

    def find_plain(self, texts: Collection[str]) -> set[str]:
        """Return those of the texts that the base's plain files have."""
        return _find_in_files(texts, self.plain_files)


NO_ORIGINS: Final = SecretOrigins()


class OldStrings(Frozen):
    """The strings on the old side of a plan that an origin may have had.

    Attributes:
        parts: Masked wherever they occur, unless they're common values.
        values: Masked where they're a whole value. They are, or contain, one of the common parts.
    """

    parts: NoRepr[frozenset[str]] = frozenset()
    values: NoRepr[frozenset[str]] = frozenset()


def find_old_strings(
    document: Mapping[str, Any], origins: SecretOrigins, secrets: Collection[str]
) -> OldStrings:
    """Return the removed and replaced strings that are neither in the plain files nor shown.

    Args:
        secrets: The known secrets. The new side doesn't show the text inside them.
    """
    if not origins.exist:
        return OldStrings()

    old_values: list[Any] = []
    old_keys: list[str] = []
    for entry in _list_entries(document, "resource_changes", "resource_drift"):
        old = get_map(entry, "change", "before")
        old_values += old.values()  # the names of attributes come from a schema
        if old:
            old_keys += _list_instance_keys(entry.get("address"), entry.get("previous_address"))
    old_values += (change.get("before") for change in get_map(document, "output_changes").values())

    parts = _list_suspects(old_values)
    parts.update(list_credential_keys(old_values), filter(may_be_credential, old_keys))
    shown = set(_list_shown(document, old_values))
    parts -= shown
    parts -= origins.find_plain(parts)
    if inside_shown := find_phrases(parts, "\0".join(shown)):
        masked = Secrets(values=secrets).mask_copies(sorted(shown))
        parts -= find_phrases(inside_shown, "\0".join(masked))

    common = {part for part in parts if is_common_value(part, is_password=True)}
    values = (text for text in find_strings(old_values) if not common.isdisjoint(_split(text)))
    return OldStrings(frozenset(parts), frozenset(values))


def _parse_document(text: str) -> Any:
    """Return the fields of JSON, YAML or settings, which the code may decode. Otherwise None."""
    is_document = is_config_file(text) or parse_json_container(text) is not None
    return parse_fields(text) if is_document else None


def _list_entries(document: Mapping[str, Any], *sections: str) -> Iterator[Mapping[str, Any]]:
    """Yield the changes of resources in these sections, and the deferred ones."""
    for section in sections:
        yield from get_maps(document, section)
    for deferred in get_maps(document, "deferred_changes"):
        yield get_map(deferred, "resource_change")


def _list_shown(document: Mapping[str, Any], old_values: Any) -> Iterator[str]:
    """Yield the texts that a report shows anyway: the new side, ids and well-known identifiers."""
    values = [change.get("after") for change in get_map(document, "output_changes").values()]
    objects = [
        get_map(resource, "values")
        for resource in list_resources(get_map(document, "prior_state", "values", "root_module"))
    ]
    for entry in _list_entries(document, "resource_changes"):
        objects.append(get_map(entry, "change", "before"))
        if (new := get_map(entry, "change").get("after")) is not None:
            values.append(new)
            yield from _list_instance_keys(entry.get("address"))
    objects += (get_map(one, "change", "before") for one in get_maps(document, "resource_drift"))

    # The `id` of a `random_string` is its result, which may be used as a password.
    values += (attributes.get("id") for attributes in objects if "result" not in attributes)
    yield from _list_parts(values)
    yield from list_credential_keys(values)
    yield from filter(is_public_identifier, _list_parts(old_values))


def _list_instance_keys(*addresses: Any) -> Iterator[str]:
    for quoted in _INSTANCE_KEY.findall(" ".join(map(str, addresses))):
        with suppress(ValueError):
            yield json.loads(quoted).replace("$${", "${").replace("%%{", "%{")


def _list_suspects(values: Any) -> set[str]:
    """Return the parts of all strings, except for identifiers, networks and settings."""
    return {part for part in set(_list_parts(values)) if not _is_well_known(part)}


def _is_well_known(text: str) -> bool:
    with suppress(ValueError):
        ipaddress.ip_network(text, strict=False)
        return True
    is_setting = is_ref_or_setting(text) and not is_ambiguous_reference(text)
    return is_setting or is_public_identifier(text)


def _list_parts(values: Any) -> Iterator[str]:
    for text in set(find_strings(values)):
        yield from _split(text)


def _split(text: str) -> Iterator[str]:
    r"""Yield the strings inside JSON, or the lines of a text, so that the others stay readable.

    >>> list(_split('{"a": "b\\n  c"}'))
    ['b', 'c']
    """
    if (document := parse_json_container(text)) is not None:
        yield from _list_parts(document)
    elif (encoded := decode_text(text)) and "\n" in encoded.text.strip():
        yield from _split(encoded.text)
    elif is_public_identifier(text):  # a certificate has several lines
        yield text
    else:
        yield from filter(None, map(str.strip, text.splitlines()))


def list_credential_keys(values: Any) -> Iterator[str]:
    """Yield the keys that look like credentials, unlike a field such as `ipv6_address`."""
    documents = [values, *map(parse_json_container, set(find_strings(values)))]
    for key in {key for mapping in find_maps(documents) for key in mapping}:
        if may_be_credential(key) and not ("_" in key and is_name(key)):
            yield key


def _find_in_files(texts: Collection[str], files: Collection[str]) -> set[str]:
    """Return the texts that one of the files has, as they are or in a quoted string."""
    if not (texts and files):
        return set()
    quoted = {text: json.dumps(text, ensure_ascii=False)[1:-1] for text in texts}
    found = find_phrases({*texts, *quoted.values()}, "\0".join(files))
    return {text for text in texts if text in found or quoted[text] in found}


def flag_strings(value: Any, strings: Collection[str]) -> SensitiveFlags:
    """Return the flags of the parts of a value that equal one of the strings.

    >>> flag_strings({"a": "x", "b": "y"}, {"x"})
    {'a': True}
    """

    def flag(part: Any) -> Any:
        if isinstance(part, dict):
            return {key: flag(child) for key, child in part.items()}
        if isinstance(part, list):
            return list(map(flag, part))
        return isinstance(part, str) and part in strings

    return normalize_flags(flag(value)) if strings else None
