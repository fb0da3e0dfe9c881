"""Find the changed inputs that a render may have hashed into a Secret.

After `htpasswd .Values.user .Values.gate`, nothing in the Secret leads back to `gate`, and a phrase
of words doesn't look like a credential. So if a Secret of a release changes, each changed string
is secret unless another rendered object has it:

>>> old = {"gate": "correct horse battery", "greeting": "good morning"}
>>> new = {"gate": "another horse staple", "greeting": "good evening"}
>>> rendered = [{"kind": "ConfigMap", "data": {"a": "good morning", "b": "good evening"}}]
>>> sorted(remove_rendered(find_changed_strings(old, new), rendered))
['another horse staple', 'correct horse battery']

Short strings, names, hosts, versions and explicit references stay readable. A value that only looks
like something else, such as a path, doesn't. A multiline string is masked line by line.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final

from foretell.secrets.common_values import is_ambiguous_reference, is_common_value
from foretell.secrets.documents import is_config_file, parse_fields
from foretell.secrets.identifiers import is_host, is_public_host_or_image
from foretell.secrets.inputs import (
    VERSION,
    Setting,
    is_public_by_key,
    list_settings,
    parse_embedded,
)
from foretell.secrets.names import is_non_secret_key
from foretell.secrets.readable import is_name
from foretell.secrets.references import is_explicit_reference
from foretell.secrets.search import find_phrases, find_substrings, get_whole_line, mark_whole_line
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.secrets.tracing import CONNECTION_KEY
from foretell.secrets.walker import list_descendants
from foretell.text.encoded_text import decode_text
from foretell.text.nested import (
    find_differences,
    find_maps,
    find_strings,
    get_at,
    get_field,
    get_map,
)

_MIN_LENGTH: Final = 8
# More keys that take a name in a config file: `receiver` or `default_team`, but not `motto`.
_RECIPIENT_KEY: Final = re.compile(r"(?i)(?:receiver|channel|team|group)\Z")


def find_changed_strings(old_values: Any, new_values: Any) -> set[str]:
    """Return the old and new form of each changed string, also of those in embedded YAML.

    The short lines of a multiline string are marked with `mark_whole_line`.
    """
    old = Counter(_list_settings_and_lines(old_values))
    new = Counter(_list_settings_and_lines(new_values))
    # A diff also shows a value that only moves, as when two users swap their passwords.
    moved = set(_list_replaced_strings(old_values, new_values))
    for text in list(filter(_has_only_short_lines, moved)):
        moved.update(_list_short_lines(text))
    return {
        setting.value
        for setting in old | new
        if (old[setting] != new[setting] or setting.value in moved) and not _is_exempt(setting)
    }


def remove_rendered(values: Collection[str], objects: Sequence[Any]) -> set[str]:
    """Return the values that none of the objects has, in a key or in a string.

    A Secret counts only with the names in it.
    """
    texts: list[str] = []
    config_names = set[str]()
    for obj in objects:
        texts += (key for fields in find_maps(obj) for key in fields)
        if is_secret_manifest(obj):
            names = (get_field(obj, "metadata", key) for key in ("name", "namespace"))
            texts += find_strings([obj.get("type"), *names])
            config_names.update(_list_config_names(obj))
        else:
            texts += find_strings(obj)

    text = "\0".join(texts)
    # A short line occurs inside other words by chance.
    lines = find_phrases(set(filter(None, map(get_whole_line, values))), text)
    rendered = find_substrings(values, text).union(map(mark_whole_line, lines))
    return set(values) - config_names - rendered


def _list_settings_and_lines(values: Any) -> Iterator[Setting]:
    for setting in list_settings(values):
        if "\n" not in setting.value:
            yield setting
        elif len(setting.value) >= _MIN_LENGTH:  # each of its long lines is a setting already
            yield from (setting._replace(value=line) for line in _list_short_lines(setting.value))


def _list_short_lines(text: str) -> list[str]:
    """Return the short lines of a text. Beside a long line, `size: 2` is a setting instead."""
    parts = text.splitlines() if _has_only_short_lines(text) else parse_embedded(text)
    lines = (part.strip() for part in parts if isinstance(part, str))
    return [mark_whole_line(line) for line in lines if 0 < len(line) < _MIN_LENGTH]


def _has_only_short_lines(text: str) -> bool:
    lines = text.splitlines()
    return len(text) >= _MIN_LENGTH and all(len(line.strip()) < _MIN_LENGTH for line in lines)


def _list_replaced_strings(old: Any, new: Any) -> Iterator[str]:
    for path in find_differences(old, new):
        parts = get_at(old, path), get_at(new, path)
        # Lists of different lengths differ as a whole, although most of their items may stay.
        if not all(isinstance(part, list) for part in parts):
            yield from map(str.strip, find_strings(parts))


def _is_exempt(setting: Setting) -> bool:
    if len(setting.value) < _MIN_LENGTH and get_whole_line(setting.value) is None:
        return True

    value = get_whole_line(setting.value) or setting.value
    if setting.is_number:  # helm prints `10485760` as `1.048576e+07`, so no object would have it
        return is_common_value(value)

    if is_public_by_key(setting) or is_public_host_or_image(value) or VERSION.fullmatch(value):
        return True
    if CONNECTION_KEY.search(setting.key.removesuffix("s")) and (is_name(value) or is_host(value)):
        return True
    return is_explicit_reference(value) and not is_ambiguous_reference(value)


def _list_config_names(secret: Any) -> Iterator[str]:
    """Yield names such as that in `receiver: team-billing`, from the config files in a Secret.

    They aren't hashed, so `tracing.py` decides which of them are secret.
    """
    for entry in find_strings([get_map(secret, "data"), get_map(secret, "stringData")]):
        encoded = decode_text(entry)
        text = encoded.text if encoded else entry
        if not is_config_file(text):
            continue
        for key, value in list_descendants(parse_fields(text)):
            if isinstance(value, str) and _is_name_key(str(key)) and is_name(value):
                yield value


def _is_name_key(key: str) -> bool:
    singular = key.removesuffix("s")
    return any(map(is_non_secret_key, (key, singular))) or bool(_RECIPIENT_KEY.search(singular))
