"""Find the changed inputs that a render may have hashed into a Secret.

After `htpasswd .Values.user .Values.gate`, nothing in the Secret leads back to `gate`, and a phrase
of words doesn't look like a credential. So if a Secret of a release changes, each changed string
is secret unless another rendered object has it:

>>> old = {"gate": "correct horse battery", "greeting": "good morning"}
>>> new = {"gate": "another horse staple", "greeting": "good evening"}
>>> rendered = [{"kind": "ConfigMap", "data": {"a": "good morning", "b": "good evening"}}]
>>> sorted(remove_rendered(find_changed_strings(old, new), rendered))
['another horse staple', 'correct horse battery']

Short strings, names, hosts, versions and references stay readable.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final

from foretell.secrets.common_values import is_ambiguous_reference, is_common_value
from foretell.secrets.documents import is_config_file, parse_fields
from foretell.secrets.identifiers import is_host, is_public_identifier
from foretell.secrets.inputs import VERSION, Setting, is_public_by_key, list_settings
from foretell.secrets.readable import is_name
from foretell.secrets.references import is_ref_or_setting
from foretell.secrets.search import find_substrings
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.secrets.tracing import CONNECTION_KEY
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


def find_changed_strings(old_values: Any, new_values: Any) -> set[str]:
    """Return the old and new form of each changed string, also of those in embedded YAML."""
    old = Counter(list_settings(old_values))
    new = Counter(list_settings(new_values))
    # A diff also shows a value that only moves, as when two users swap their passwords.
    moved = set(_list_replaced_strings(old_values, new_values))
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
    return set(values) - config_names - find_substrings(values, "\0".join(texts))


def _list_replaced_strings(old: Any, new: Any) -> Iterator[str]:
    for path in find_differences(old, new):
        parts = get_at(old, path), get_at(new, path)
        # Lists of different lengths differ as a whole, although most of their items may stay.
        if not all(isinstance(part, list) for part in parts):
            yield from map(str.strip, find_strings(parts))


def _is_exempt(setting: Setting) -> bool:
    value = setting.value
    if len(value) < _MIN_LENGTH or "\n" in value:  # each line is a setting of its own
        return True
    if setting.is_number:  # helm prints `10485760` as `1.048576e+07`, so no object would have it
        return is_common_value(value)

    if is_public_by_key(setting) or is_public_identifier(value) or VERSION.fullmatch(value):
        return True
    if CONNECTION_KEY.search(setting.key.removesuffix("s")) and (is_name(value) or is_host(value)):
        return True
    return is_ref_or_setting(value) and not is_ambiguous_reference(value)


def _list_config_names(secret: Any) -> Iterator[str]:
    """Yield names such as that in `receiver: team-billing`, from the config files in a Secret.

    They aren't hashed, so `tracing.py` decides which of them are secret.
    """
    for entry in find_strings([get_map(secret, "data"), get_map(secret, "stringData")]):
        encoded = decode_text(entry)
        text = encoded.text if encoded else entry
        if is_config_file(text):
            yield from filter(is_name, find_strings(parse_fields(text)))
