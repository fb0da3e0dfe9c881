"""Store the strings that are masked everywhere, and reject those that are too ordinary.

A template often copies only part of a secret, so the likely parts are stored too:

>>> secrets = SecretSet(ObjectNames())
>>> secrets.add_with_parts("Bearer plum7-harbor")
>>> secrets.add_with_parts("postgres")
>>> sorted(secrets.freeze())
['Bearer plum7-harbor', 'plum7-harbor']

Storing too little leaks a copy of a secret. Storing too much, such as `postgres` or the name of a
Deployment, masks that word throughout the diff.
"""

import re
from collections.abc import Iterator
from typing import Final
from urllib.parse import unquote

from foretell.secrets.common_values import is_common_value
from foretell.secrets.documents import list_unquoted_parts
from foretell.secrets.identifiers import is_public_identifier
from foretell.secrets.object_names import ObjectNames
from foretell.secrets.randomness import find_random_words, find_tokens
from foretell.text.encoded_text import decode_text

# A line such as `Bearer TOKEN`, `NAME=TOKEN` or `db:5432:shop:me:PASSWORD`, but not `https://host`.
_PREFIXED_SECRET: Final = re.compile(
    r"^(?:Bearer |[A-Z][A-Z\d_]*+=|(?>[\w.@*+-]++:)++(?!//))(\S++)$", re.MULTILINE
)
# In `Bearer abc` or `me:abc`, but not in `plum7-harbor`.
_PREFIX_SEPARATOR: Final = re.compile(r"[\s:]")
# In `abc ; rotated` or `abc # old`, but not in `abc #10`.
_TRAILING_COMMENT: Final = re.compile(r" [#;] ")
# `://me:pw@db:80` in a URL, but not the path after it.
_URL_AUTHORITY: Final = re.compile(r"://[\w.:@\[\]-]*+")


class SecretSet:
    """The secrets of one cluster or Terraform workspace.

    The methods reject more as the evidence for a secret gets weaker:

        add_unfiltered   rejects nothing
        add              rejects common values (`postgres`) and the names of objects
        add_fragment     also rejects identifiers (`eu-west-1`) and parts of those names

    `add_with_parts` and `add_excerpt` split a text, and pass the pieces to these methods.

    In each method, `is_password` means that the text's own key is a name such as `password`. Then
    even a plain word or number is stored, unless it's short.
    """

    def __init__(self, object_names: ObjectNames) -> None:
        self._values: set[str] = set()
        self._object_names = object_names

    def freeze(self) -> frozenset[str]:
        return frozenset(self._values)

    def add_unfiltered(self, text: str) -> None:
        self._values.add(text)

    def add(self, text: str, *, is_password: bool = False) -> None:
        """Add a text and its URL-decoded form."""
        if self._object_names.has_readable_name(text):
            return
        if is_common_value(text, is_password=is_password):
            return

        self._values.add(text)
        url_decoded = unquote(text)
        if not is_common_value(url_decoded, is_password=True):
            self._values.add(url_decoded)

    def add_fragment(self, text: str, *, is_password: bool = False) -> None:
        """Add a text that occurs inside a secret, and may be a harmless part of it."""
        if not self.is_identifier(text):
            self.add(text, is_password=is_password)

    def add_with_parts(self, text: str, *, is_password: bool = False) -> None:
        """Add the whole value of a secret field, and the passwords and tokens inside it."""
        self.add(text, is_password=is_password)
        self._add_random_words(text)

        for credential in _find_embedded_credentials(text):
            self.add_fragment(credential)

        # YAML alters a secret that is rendered unquoted: `Winter2024 #10` becomes `Winter2024`.
        for part in list_unquoted_parts(text, split_at_commas=is_password):
            if part != text:
                self.add_fragment(part, is_password=is_password)

    def add_excerpt(self, text: str) -> None:
        """Add a secret from a longer text, such as the rest of the line after `password:`."""
        if (encoded := decode_text(text)) is not None:
            text = encoded.text
        self.add(text, is_password=True)
        self._add_random_words(text)

        # The excerpt may include a prefix (`user:`, `Bearer `, or a line with YAML's `|`) or a
        # comment, which a copy of the secret wouldn't have.
        if text.count("\n") <= 1:
            self.add(_PREFIX_SEPARATOR.split(text)[-1])
            self.add(_TRAILING_COMMENT.split(text)[0].strip(" \"'"))

    def is_identifier(self, text: str) -> bool:
        """Return whether the text is a region, an ARN or the like, or part of an object's name."""
        return is_public_identifier(text) or self._object_names.has_readable_part(text)

    def _add_random_words(self, text: str) -> None:
        """Add words such as the token in `user/TOKEN@host`."""
        if is_url_or_multiline(text):
            return

        for word in find_random_words(text):
            is_name = word.islower() and word in self._object_names  # as in `NAME.example.com`
            if not (is_name or word.isdigit()):
                self.add_fragment(word)


def is_url_or_multiline(text: str) -> bool:
    """Return whether the text can have parts that aren't secret, such as a host or a setting."""
    return "\n" in text or "://" in text


def _find_embedded_credentials(text: str) -> Iterator[str]:
    for credential in _PREFIXED_SECRET.findall(text):
        yield credential.strip("\"'")

    is_pem = "-----BEGIN" in text
    if is_url_or_multiline(text) and not is_pem:
        # A generated host name looks random, but isn't secret. `scanner.py` finds a URL's password.
        for word in _URL_AUTHORITY.sub(" ", text).split():
            if not is_public_identifier(word):
                yield from find_tokens(word)
