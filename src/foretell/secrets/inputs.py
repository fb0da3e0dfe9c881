"""Guess which inputs of a render are secret, if they can't be traced into a Secret.

If Helm or Kustomize fails, the report shows a diff of the inputs instead, such as values files and
patches. Normally an input is masked because it ends up in a rendered Secret. Without a render, this
module selects:

- Values in a Secret manifest, or in a patch for one.
- Changed values whose key has a known secret elsewhere. For example, if the base revision rendered
  the old `salt` into a Secret, the new `salt` is secret too.
- Changed values that may be credentials, by the test that `tracing.py` applies to a successful
  render. Versions, digests, and names in fields such as `namespace` stay readable.

A successful render hides the evidence too if it transforms a value, for example with `htpasswd`.
`hashed_inputs.py` then selects the changed strings. `find_transformed_secrets` adds the unchanged
values that look like credentials, and a short value that such a credential replaces.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import filterfalse
from typing import Any, NamedTuple

from foretell.errors import InvalidRequest
from foretell.secrets.common_values import is_common_value
from foretell.secrets.identifiers import is_public_identifier
from foretell.secrets.masking import Secrets
from foretell.secrets.names import SecretNames, is_non_secret_key, normalize_name
from foretell.secrets.object_names import ObjectNames
from foretell.secrets.public_fields import remove_public_fields
from foretell.secrets.randomness import find_tokens
from foretell.secrets.readable import is_ordinary_setting, may_be_object_name
from foretell.secrets.search import find_substrings
from foretell.secrets.tracing import SUSPICIOUS_KEY, list_possible_credentials, may_be_credential
from foretell.text.nested import find_maps, find_strings, get_field
from foretell.text.yaml import load_documents

_MAX_EMBEDDING_DEPTH = 3  # levels of YAML inside a string, such as an inline patch
# A line such as `salt: abc` or `SALT=abc`, but not `https://host`.
_ASSIGNMENT = re.compile(r"""[ \t-]*+["']?(?P<key>[\w./-]++)["']?(?:: ++| ?= ?)(?P<value>.++)""")
# Normalized keys whose values may look random but are public: `_image_tag_`, but not `_sasha_`.
_NON_SECRET_KEY = re.compile(
    r"(?:image|chart|repository|version|revision|commit|digest|sha256|name)_\Z"
    r"|_(?:git|image|commit)?(?:tag|ref|sha)_\Z|checksum"
)
# Hex with a prefix that identifies it as public, but not bare hex, which may be a token.
_PUBLIC_ID = re.compile(
    r"""sha(?:1|256|512):[0-9a-f]++                     # a digest: sha256:3f9a…
      | (?:git[\w./-]{0,200}[/@]|ref=)[0-9a-f]{40}\b    # a commit in a URL: ?ref=3f9a…
      | \b[a-z]{1,12}-0[0-9a-f]{16}\b                   # an AWS ID: ami-0a1b…
    """,
    re.VERBOSE,
)
# `1.2`, `1.2.x` or the end of `web-v1.2.3-rc1`, but not a part of `3.14Pie`.
VERSION = re.compile(r"(?<![\w.])v?\d++(?>\.[\dx]++)++(?:[+-][a-z\d.+-]{1,128}+)?(?![^\s,/@\"'])")
_TEMPLATE_ACTION = re.compile(r"\{\{[^{}]*+\}*+")
_MIN_SENTENCE_WORDS = 3


class Setting(NamedTuple):
    """A string or integer in an input.

    Attributes:
        key: Only the innermost key, because wrong nesting may be why the render failed.
        is_for_secret: The value is in a Secret's data, or in a patch for it.
    """

    key: str
    value: str
    is_for_secret: bool
    is_number: bool = False


def find_input_secrets(
    inputs: Iterable[tuple[Any, Any]],
    related: Any,
    known: Collection[str],
    unconfirmed: Collection[str] = (),
) -> set[str]:
    """Return the values to mask in the diff of the inputs.

    Args:
        inputs: The (old, new) content of each file, as parsed YAML or as text.
        related: Other Helm values and objects, which are searched for the keys of known secrets.
        known: The values that are already known to be secret.
        unconfirmed: The `known` values that neither a Secret nor the inputs show to be secret,
            but only a name elsewhere, such as in another release.
    """
    secrets: set[str] = set()
    changed: set[Setting] = set()
    removed: set[Setting] = set()
    object_names: set[Setting] = set()
    for old_content, new_content in inputs:
        old = set(list_settings(old_content))
        new = set(list_settings(new_content))
        secrets.update(setting.value for setting in old | new if setting.is_for_secret)
        changed |= old ^ new
        removed |= old - new
        object_names.update(_list_object_names([old_content, new_content]))

    # `loginSecret: shop-login` makes the name of that Secret look secret, but not every `name`.
    copies = {setting for setting in changed - object_names if setting.value in known}
    for setting in list_settings(related):
        if not is_public_by_key(setting) and setting.value in known:
            copies.add(setting)

    # An ordinary value can equal an unconfirmed secret by chance. That doesn't make its key secret.
    secret_keys = {
        setting.key
        for setting in copies
        if setting.value not in unconfirmed or setting in removed or _looks_like_credential(setting)
    }

    # As after a successful render, `app: oauth2-proxy` doesn't hide the object of that name.
    names = ObjectNames()
    names.update(setting.value for setting in (*object_names, *_list_object_names(related)))

    for setting in changed:
        if setting.key in secret_keys or setting in copies:
            secrets.add(setting.value)
        elif "\n" not in setting.value and not is_public_by_key(setting):
            secrets.update(filterfalse(names.has_readable_part, _list_credentials(setting)))
    return secrets


def _list_object_names(content: Any) -> Iterator[Setting]:
    """Yield the `name` of each Kubernetes object, unless it looks random."""
    for manifest in find_maps(content):
        name = get_field(manifest, "metadata", "name")
        if "kind" in manifest and isinstance(name, str) and may_be_object_name(name):
            yield Setting("name", name, is_for_secret=False)


def find_transformed_secrets(old_values: Any, new_values: Any) -> set[str]:
    """Return the values that look like credentials, for a release in which a Secret changes."""
    old = set(list_settings(old_values))
    new = set(list_settings(new_values))
    changed_by_key = defaultdict[str, set[Setting]](set)
    for setting in old ^ new:
        if not parse_embedded(setting.value):  # otherwise, its parts are listed too
            changed_by_key[setting.key].add(setting)

    secrets: set[str] = set()
    for settings in changed_by_key.values():
        credentials = {setting.value for setting in settings if _looks_like_credential(setting)}
        # If one of the two values is a credential, the other is too, even if it's weak.
        is_replacement = len(settings & old) == len(settings & new) == 1
        if credentials and is_replacement:
            credentials = {setting.value for setting in settings}
        secrets |= credentials

    # A diff shows unchanged values as context.
    for setting in old & new:
        is_one_word = len(setting.value.split()) == 1
        if is_one_word and _looks_like_credential(setting):
            secrets.add(setting.value)
    return set(Secrets(values=secrets).list_values())  # without common values, such as `true`


def find_shown_values(
    values: Collection[str], objects: Sequence[Any], names: SecretNames
) -> set[str]:
    """Return the values that one of the objects has outside of its secret fields."""
    texts = ["\0".join(find_strings(obj)) for obj in objects]
    present = find_substrings(values, "\0".join(texts))

    secrets = Secrets(names)
    masked = [
        secrets.mask_value(obj)
        for obj, text in zip(objects, texts, strict=True)
        if any(value in text for value in present)
    ]
    return find_substrings(present, "\0".join(find_strings(masked)))


def _looks_like_credential(setting: Setting) -> bool:
    """Return whether a value may be a credential, and isn't a tag, URL, path, host or user."""
    value = setting.value
    if is_public_by_key(setting) or "://" in value or is_public_identifier(value):
        return False
    if SUSPICIOUS_KEY.search(setting.key):
        return may_be_credential(value)

    if _expects_name(setting) and may_be_object_name(value):
        return False

    words = value.split()
    if len(words) >= _MIN_SENTENCE_WORDS:
        return bool(find_tokens(value))
    return any(may_be_credential(word) and not is_ordinary_setting(word) for word in words)


def is_public_by_key(setting: Setting) -> bool:
    """Return whether the key is one such as `image`, `tag` or `fullname`."""
    return _NON_SECRET_KEY.search(normalize_name(setting.key)) is not None


def _list_credentials(setting: Setting) -> set[str]:
    """Return the possible credentials among a value and its words."""
    # A line break splits the value, so that only the words around a version are candidates.
    text = VERSION.sub("\n", _PUBLIC_ID.sub("\n", setting.value))
    tokens = set(find_tokens(text))
    text = _TEMPLATE_ACTION.sub("\n", text)  # its words are code, such as `sha256sum`
    text = text.replace(": ", "\n")  # the line `replicas: 2` is no passphrase
    credentials = list(filterfalse(_is_prose, list_possible_credentials(text)))
    if _expects_name(setting):
        credentials = [word for word in credentials if not _is_path_of_names(word)]
    return tokens.union(credentials)


def _is_prose(text: str) -> bool:
    """Return whether a text is only plain words. Short ones look random together: `go to it`."""
    words = text.split()
    return not any(map(str.isdigit, text)) and all(map(is_common_value, words))


def _expects_name(setting: Setting) -> bool:
    """Return whether the key is one such as `namespace` or `hosts`."""
    return any(map(is_non_secret_key, (setting.key, setting.key.removesuffix("s"))))


def _is_path_of_names(text: str) -> bool:
    """Return True for `oauth2-proxy` and `./apps/k8s-gateway`, but not for a passphrase."""
    parts = filter(may_be_credential, text.split("/"))
    return " " not in text and all(map(may_be_object_name, parts))


def list_settings(
    value: Any, key: str = "", kind: str = "", depth: int = 0, *, is_for_secret: bool = False
) -> Iterator[Setting]:
    """Yield each string and integer, including those in embedded YAML such as an inline patch.

    Args:
        kind: The Kubernetes kind of the enclosing object, or of the enclosing patch's `target`.
        depth: The number of strings that the value is embedded in.
    """
    if isinstance(value, list):
        for element in value:
            yield from list_settings(element, key, kind, depth, is_for_secret=is_for_secret)
    elif isinstance(value, dict):
        kind = str(get_field(value, "target", "kind") or value.get("kind") or kind)
        for field, child in remove_public_fields(value).items():
            # Treat `{name: SALT, value: abc}` like `SALT: abc`.
            child_key = value.get("name", field) if field == "value" else field
            is_secret = is_for_secret or _writes_to_secret(value, field, kind)
            yield from list_settings(child, str(child_key), kind, depth, is_for_secret=is_secret)
    elif type(value) in (str, int):
        text = str(value)
        embedded = parse_embedded(text) if depth < _MAX_EMBEDDING_DEPTH else []
        yield Setting(key, text.strip(), is_for_secret, is_number=type(value) is int)
        yield from list_settings(embedded, key, kind, depth + 1, is_for_secret=is_for_secret)


def _writes_to_secret(parent: dict[str, Any], key: str, kind: str) -> bool:
    """Return whether a field is a Secret's data, or the value of a JSON patch (RFC 6902) for it."""
    is_patch_value = key == "value" and "op" in parent
    if not is_patch_value:
        return kind == "Secret" and key in ("data", "stringData")

    path = str(parent.get("path"))
    if kind == "Secret":
        return not path.startswith(("/metadata", "/type"))  # even a misspelled `/data` counts
    # A patch that doesn't specify a kind may apply to a Secret too.
    return kind != "ConfigMap" and path.startswith(("/data", "/stringData"))


def parse_embedded(text: str) -> list[Any]:
    """Return the maps and lists in a text. If it isn't YAML, read it line by line."""
    if "\n" not in text and not text.startswith(("[", "{")):
        return []

    with suppress(InvalidRequest):
        values = [document.value for document in load_documents(text, source="")]
        if values and all(isinstance(value, dict | list) for value in values):
            return values

    lines: list[Any] = []
    for line in text.splitlines():
        match = _ASSIGNMENT.fullmatch(line)
        lines.append({match["key"]: match["value"].strip(" ,\"'")} if match else line)
    return lines
