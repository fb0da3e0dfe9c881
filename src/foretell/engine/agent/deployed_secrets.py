"""Mask the secrets in values that are read back from a cluster, such as a Helm release's values.

The proposed values have a placeholder for each secret (see `placeholders.py`), but the deployed
ones have the real secret. A diff of the two would leak it, and show a change where there is none.
So the deployed values get the same placeholders. If the secret is `hunter-2`:

    proposed                  deployed             masked
    password=<placeholder>    password=hunter-2    password=<placeholder>
    password=<placeholder>    password=hunter-1    password=<rotated>

In the second row, the secret was rotated. Its old value is unknown, so it's found by its position.
"""

import re
from base64 import b64encode
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any

from foretell.inventory.secrets import MaskedSecret

_MIN_SECRET_LENGTH = 6  # a shorter secret is masked only in a field that should contain it
_ROTATED_SECRET_PLACEHOLDER = b64encode(b"an older secret, unknown").decode()
_DISTINCTIVE_SECRET = re.compile(r"(?=.*[^A-Za-z])(?=.*\D).{8,}", re.DOTALL)
"""At least 8 characters that aren't all letters or all digits, so a match is no coincidence."""


def mask_deployed_secrets(
    deployed: object, proposed: object, placeholders: Mapping[str, MaskedSecret]
) -> Any:
    """Return a copy of the JSON value `deployed`, with placeholders instead of secrets."""

    def mask(text: str, proposed_text: str) -> str:
        # Current secrets go first: the second pass treats a missing placeholder as a rotation.
        text = _mask_known_secrets(text, proposed_text, placeholders)
        return _mask_rotated_secrets(text, proposed_text, placeholders)

    return _map_string_pairs(deployed, proposed, mask)


def mask_current_secrets(
    deployed: object, proposed: object, placeholders: Mapping[str, MaskedSecret]
) -> Any:
    """Like `mask_deployed_secrets`, for a config whose older secrets are placeholders already."""

    def mask(text: str, proposed_text: str) -> str:
        if text == proposed_text:  # masking only one side would invent a change
            return text
        return _mask_known_secrets(text, proposed_text, placeholders)

    return _map_string_pairs(deployed, proposed, mask)


def list_replaced_secrets(
    deployed: object, proposed: object, placeholders: Collection[str]
) -> set[str]:
    """Return the plain texts of a deployed config in whose place the proposed one has a secret.

    >>> list_replaced_secrets({"url": "db://me:old@db"}, {"url": "db://me:XXXX@db"}, ["XXXX"])
    {'old'}
    """
    replaced = set()

    def collect(text: str, proposed_text: str) -> str:
        proposed_lines = proposed_text.split("\n")
        old_lines = set(text.split("\n")).difference(proposed_lines)
        used = [placeholder for placeholder in placeholders if placeholder in proposed_text]
        for proposed_line in proposed_lines if used else ():
            parts = re.split("|".join(map(re.escape, used)), proposed_line)
            for line in old_lines if len(parts) > 1 else ():
                if line.startswith(parts[0]):
                    replaced.add(line.removeprefix(parts[0]).removesuffix(parts[-1]))
        return text

    _map_string_pairs(deployed, proposed, collect)
    return {text for text in replaced if text and not any(map(text.__contains__, placeholders))}


def _map_string_pairs(deployed: object, proposed: object, mask: Callable[[str, str], str]) -> Any:
    """Replace each string of `deployed` with `mask(string, its proposed counterpart or "")`."""
    if isinstance(deployed, Mapping):
        counterparts = proposed if isinstance(proposed, Mapping) else {}
        return {
            key: _map_string_pairs(value, counterparts.get(key), mask)
            for key, value in deployed.items()
        }

    if isinstance(deployed, list | tuple):
        # Pair entries by name if they have one, as in a container's `env`, and else by position.
        proposed_entries = proposed if isinstance(proposed, list | tuple) else ()
        by_name = {entry["name"]: entry for entry in proposed_entries if _has_name(entry)}
        by_index = dict(enumerate(proposed_entries))
        masked = []
        for index, entry in enumerate(deployed):
            counterpart = by_name.get(entry["name"]) if _has_name(entry) else by_index.get(index)
            masked.append(_map_string_pairs(entry, counterpart, mask))
        return masked

    if isinstance(deployed, str):
        return mask(deployed, proposed if isinstance(proposed, str) else "")
    return deployed


def _has_name(entry: object) -> bool:
    return isinstance(entry, Mapping) and isinstance(entry.get("name"), str)


def _mask_known_secrets(text: str, proposed: str, placeholders: Mapping[str, MaskedSecret]) -> str:
    """Replace each secret, unless it may be in the text by coincidence, as `admin` may."""
    # The longest comes first, because one secret can contain another.
    for placeholder in sorted(placeholders, key=lambda name: -len(placeholders[name].value)):
        secret = placeholders[placeholder].value
        # A request could override the field, so that the diff shows the secret as the old value.
        may_be_overridden = len(secret) >= _MIN_SECRET_LENGTH and secret not in proposed
        is_expected_here = placeholder in proposed
        if is_expected_here or may_be_overridden or _DISTINCTIVE_SECRET.fullmatch(secret):
            text = text.replace(secret, placeholder)
    return text


def _mask_rotated_secrets(text: str, proposed: str, placeholders: Iterable[str]) -> str:
    """Mask whatever follows `password=`, if `proposed` has the line `password=<placeholder>`."""
    used = [placeholder for placeholder in placeholders if placeholder in proposed]
    if text == proposed or not used:
        return text

    proposed_lines = set(proposed.split("\n"))
    # A line that starts with a secret has an empty prefix, which matches every changed line. So
    # skip such lines if the deployed text has all current secrets.
    candidates = proposed_lines
    missing = [placeholder for placeholder in used if placeholder not in text]
    if not missing:
        candidates = {line for line in proposed_lines if not line.startswith(tuple(used))}
    secret_lines = _SecretLines(candidates, used)

    # If the text before a rotated secret changed too, any changed line may have the old secret.
    lines = text.split("\n")
    changed_lines = set(lines) - proposed_lines - {""}
    located = [line for line in changed_lines if secret_lines.find_rotated_prefix(line) is not None]
    if len(located) < len(missing):
        return "\n".join(
            _ROTATED_SECRET_PLACEHOLDER if line in changed_lines else line for line in lines
        )

    masked = []
    follows_secret = False
    for line in lines:
        if line in proposed_lines:
            masked.append(line)
            follows_secret = False
        elif (prefix := secret_lines.find_rotated_prefix(line)) is not None:
            masked.append(prefix + _ROTATED_SECRET_PLACEHOLDER)
            follows_secret = True
        else:
            # The old secret may go on, as a PEM key does, up to the next unchanged line.
            masked.append(_ROTATED_SECRET_PLACEHOLDER if follows_secret else line)
    return "\n".join(masked)


class _SecretLines:
    """The proposed lines that have placeholders, indexed by the *prefix* before the first one.

    >>> lines = _SecretLines(["db://USER:PASSWORD@host"], ["USER", "PASSWORD"])
    >>> lines.find_rotated_prefix("db://USER:hunter-1@host")
    'db://'
    >>> lines.find_rotated_prefix("db://USER:PASSWORD@old-host") is None
    True
    """

    def __init__(self, lines: Iterable[str], placeholders: Sequence[str]) -> None:
        self._placeholders = placeholders
        # Several lines can share a prefix, and each expects its own set of placeholders.
        self._expected: dict[str, set[frozenset[str]]] = {}
        for line in lines:
            if expected := self._find_placeholders(line):
                prefix = line[: min(map(line.find, expected))]
                self._expected.setdefault(prefix, set()).add(expected)
        # Looking prefixes up by length avoids comparing every line with every prefix.
        self._lengths = sorted(set(map(len, self._expected)))

    def find_rotated_prefix(self, line: str) -> str | None:
        """Return the shortest prefix of a deployed line, if it lacks an expected placeholder."""
        prefixes = [line[:length] for length in self._lengths if line[:length] in self._expected]
        if not prefixes:
            return None

        present = self._find_placeholders(line)
        alternatives = [expected for prefix in prefixes for expected in self._expected[prefix]]
        is_complete = any(expected <= present for expected in alternatives)
        # If in doubt, mask: `db://USER:hunter-1@a` has all placeholders of the proposed line
        # `db://USER@b`, but may be the old version of another one, `db://USER:PASSWORD@a`.
        may_lack_one = any(present < expected for expected in alternatives)
        return None if is_complete and not may_lack_one else min(prefixes, key=len)

    def _find_placeholders(self, line: str) -> frozenset[str]:
        return frozenset(placeholder for placeholder in self._placeholders if placeholder in line)
