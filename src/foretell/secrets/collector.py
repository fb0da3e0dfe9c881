"""Find the secrets in documents, so that their copies can be masked too.

A *copy* is a secret in a field that doesn't look secret, such as a password that is repeated in a
ConfigMap. Only copies depend on this module: `masking.py` masks the secret field itself either way.

`Walker` classifies each value and calls a `visit_*` method. A secret value is decoded and parsed,
and its fields are walked in turn, so that only the credentials in it are collected:

>>> collection = SecretCollection(SecretNames(), configured_secrets=[])
>>> url = "postgres://app:plum7-harbor@db.example.com/shop"
>>> secret = {"kind": "Secret", "stringData": {"url": url, "username": "shop-admin"}}
>>> _ = Collector(collection).walk(secret)
>>> collection.resolve_secrets()
frozenset({'plum7-harbor'})
"""

import re
from collections.abc import Iterable
from functools import cache, partial
from typing import Any, Final

from foretell.secrets.common_values import (
    MIN_SECRET_LENGTH,
    is_ambiguous_reference,
    is_common_value,
)
from foretell.secrets.documents import is_config_file, parse_fields
from foretell.secrets.identifiers import is_public_identifier
from foretell.secrets.names import SecretNames, is_non_secret_key, is_password_name
from foretell.secrets.object_names import ObjectNames, list_used_names
from foretell.secrets.randomness import UUID, find_random_words, find_tokens
from foretell.secrets.readable import field_holds_name, is_account_or_host_field, is_name
from foretell.secrets.references import list_vault_references
from foretell.secrets.scanner import scan_string
from foretell.secrets.search import find_substrings
from foretell.secrets.secret_fields import SecretFieldFinder
from foretell.secrets.secret_set import SecretSet, is_url_or_multiline
from foretell.secrets.sensitivity import SpecialFlag
from foretell.secrets.tracing import RenderInputs, find_in_entries, may_be_credential
from foretell.secrets.walker import Walker, list_descendants
from foretell.text.encoded_text import decode_text, find_base64_blocks
from foretell.text.exact_json import parse_json_container
from foretell.text.nested import find_strings, get_map

_USER_KEYS: Final = ("user", "username", "user_name", "login")
# Limits the recursion on text such as `http://a/?next=http://a/?next=…`.
_MAX_NESTED_DOCUMENTS: Final = 8

# Decoded basic authentication: `me:PASSWORD`, but not `https://host`.
_USER_AND_PASSWORD: Final = re.compile(r"[\w.@+-]+:(?!//)(?P<password>\S+)")
# Splitting `abc==` at its first `=` leaves the value `=`, which a Secret encodes as `PQ==`.
_EMPTY_VALUES: Final = ("", "=", "PQ==")
# The parts of a line of YAML, JSON, XML or a script.
_LINE_WORD: Final = re.compile(r"""[^\s"',:;<>{}\[\]]++""")
# `password: abc`, `- "password":"abc"` or `password abc`.
_NAME_AND_VALUE: Final = re.compile(r"""[-{"' ]*+([\w.-]++)["']?[:\s]++(.+)""")
# `abc` in `https://abc.hooks.test`, but nothing in `https://localhost`.
_SUBDOMAIN: Final = re.compile(r"https?://([\w-]++)\.")


class SecretCollection:
    """The state that the collectors of all documents share.

    Attributes:
        scan: Returns the offsets of secrets inside a string. The masking pass shares its cache.
        object_names: Names that aren't collected from later documents.
        inputs: The Helm values and Flux variables that the documents were rendered from.
        manifests: The rendered objects.
        guesses: Values such as `secret: shop-tls`. They're secret unless `manifests` use them as
            names, and no sensitive value contains them.
        secret_keys: The `guesses` that are keys of a Secret.
        untraced_values: Sensitive values that haven't been searched for `inputs` yet.
        vault_references: Those in any string. A path that is split off one isn't a secret.
        seen_strings, seen_secrets: Texts that are already collected, and needn't be parsed again.
    """

    def __init__(
        self, names: SecretNames, configured_secrets: Iterable[str], confirmed: Iterable[str] = ()
    ) -> None:
        self.names = names
        self.field_finder = SecretFieldFinder(names)
        self.scan = cache(partial(scan_string, names=names))
        self.object_names = ObjectNames()
        self.inputs = RenderInputs()
        self.manifests: list[Any] = []
        self.guesses = SecretSet(self.object_names)
        self.secret_keys: set[str] = set()
        self.sensitive_values: set[str] = set()
        self.untraced_values: set[str] = set()
        self.vault_references: set[str] = set()
        self.seen_strings: set[str] = set()
        self.seen_secrets: set[tuple[str, str, bool]] = set()

        self.secrets = SecretSet(self.object_names)
        for secret in map(str.strip, configured_secrets):
            if not is_common_value(secret, is_password=True) or is_ambiguous_reference(secret):
                self.secrets.add_unfiltered(secret)
        for secret in confirmed:
            self.secrets.add_unfiltered(secret)

    def resolve_secrets(self) -> frozenset[str]:
        """Add the inputs that ended up in a sensitive value, and return all secrets so far."""
        for credential in self.inputs.find_credentials(self.untraced_values):
            self.secrets.add_fragment(credential)
        self.sensitive_values |= self.untraced_values
        self.untraced_values.clear()

        guesses = self.guesses.freeze()
        if guesses and (names := guesses.intersection(list_used_names(self.manifests))):
            guesses -= names - find_in_entries(names, self.sensitive_values)
        secrets = self.secrets.freeze() | guesses

        # `postgres://me:<path:kv/db#pw>@db` is split at the reference's own `:` and `#`.
        if self.vault_references:
            paths = [secret for secret in secrets if "/" in secret or "#" in secret]
            secrets -= find_substrings(paths, "\0".join(self.vault_references))
        return secrets


class Collector(Walker):
    """Adds the secrets of each document that it walks to a collection. It replaces no value.

    Args:
        depth: The number of secret strings that the document is embedded in.
        is_config: The document is a config file inside a secret, such as `alertmanager.yaml`.
    """

    def __init__(
        self, collection: SecretCollection, *, depth: int = 0, is_config: bool = False
    ) -> None:
        super().__init__(collection.field_finder)
        self._collection = collection
        self._secrets = collection.secrets
        self._depth = depth
        self._is_config = is_config

    def visit_sensitive(self, value: Any, key: str) -> Any:
        """Collect an entry of a Kubernetes Secret, or a value that Terraform marks as sensitive."""
        self.walk(value)  # first as an ordinary value, which finds a password in a URL, for example

        if isinstance(value, str):
            self._collect_misread_line(key, value)

        if isinstance(value, dict | list):
            self._collect_sensitive_tree(value, key)
        elif value is not None:
            self._collection.untraced_values.add(str(value))
            text = self._decode_and_collect_base64(value)
            is_user_name = key.lower().endswith(_USER_KEYS) and self._holds_only_a_name(key, text)
            if not is_user_name:
                self._collect_sensitive_text(text, key)
        elif find_random_words(key):
            self._secrets.add(key)  # YAML reads `stringData: {TOKEN}` as a key without a value
        return value

    def visit_secret_manifest(self, manifest: dict[str, Any]) -> None:
        """Collect a secret that is alone on a line of an `envs` file, and so has become a key."""
        for field in ("data", "stringData"):
            for key, value in get_map(manifest, field).items():
                # `_collect_misread_line` takes the secret out of a key such as `password: abc`.
                if value not in (None, *_EMPTY_VALUES) or key.isupper() or ": " in key:
                    continue
                if may_be_credential(key):
                    self._collection.guesses.add(key)
                    self._collection.secret_keys.add(key)

    def visit_field_of_secret(self, value: Any, key: str) -> Any:
        """Collect a field of a parsed secret, unless it's just a user, an account or a host."""
        self.walk(value)
        text = self._decode_and_collect_base64(value)
        if self.names.is_secret(key):
            self._collect_sensitive_text(text, key)
        elif not (self._holds_only_a_name(key, text) or is_account_or_host_field(key, text)):
            self._collect_text(text, key, is_under_secret_name=False)
        return value

    def visit_secret_by_name(self, value: Any, key: str) -> Any:
        """Collect a value such as the `abc` in `password: abc` or `passwords: {db: abc}`."""
        self.walk(value)
        text = self._decode_and_collect_base64(value)
        may_be_a_name = self.names.is_secret(key) and self.names.get_override(key) is None
        if may_be_a_name and not is_password_name(key) and text == value and is_name(text):
            self._collection.guesses.add(text, is_password=True)
        else:
            self._collect_text(text, key, is_under_secret_name=True)
        return value

    def visit_string(self, text: str, key: str = "") -> str:
        """Collect the secrets inside an ordinary string, such as a script, JSON or base64."""
        if len(text) < MIN_SECRET_LENGTH or text in self._collection.seen_strings:
            return text
        self._collection.seen_strings.add(text)
        self._collection.vault_references.update(list_vault_references(text))

        if (document := parse_json_container(text)) is not None:
            self.walk(document)
        elif (encoded := decode_text(text)) is not None:
            self.visit_string(encoded.text)
            basic_auth = _USER_AND_PASSWORD.fullmatch(encoded.text)
            if basic_auth and not is_public_identifier(encoded.text):
                self._secrets.add(basic_auth["password"])
        else:
            for _, decoded in find_base64_blocks(text, gunzip=False):
                self.visit_string(decoded or "")
            for start, end in self._collection.scan(text):
                excerpt = text[start:end].strip("\"'")
                follows_url_scheme = text.endswith("://", 0, start)
                if not (follows_url_scheme and _is_plain_user_name(excerpt)):
                    self._secrets.add_excerpt(excerpt)
        return text

    def is_public_setting(self, value: Any, key: str) -> bool:
        """Exempt a setting from git, such as `receiver: billing`, in a Secret's config file."""
        if not self._is_config:
            return False
        return self._collection.inputs.is_public_setting(str(value), key, self.names)

    def _collect_misread_line(self, key: str, value: str) -> None:
        """Collect the `abc` in a key such as `password: abc`.

        Kustomize splits each line of an `envs` file at its first `=`, even if the file is YAML.
        """
        match = _NAME_AND_VALUE.fullmatch(key.strip())
        name, start = match.groups() if match else ("", "")
        has_value = value not in _EMPTY_VALUES
        if has_value and not (match and (": " in key or self.names.is_secret(name))):
            return  # an ordinary entry, even if its key is `export TOKEN`

        words = _LINE_WORD.findall(key)
        if len(words) == 2 and not has_value and self._holds_only_a_name(*words):
            return  # `username: shop-admin`

        for word in words:
            if word not in (key, name) or find_random_words(word):
                self._collect_sensitive_text(word, "")

        encoded = decode_text(value)
        end = encoded.text if encoded else value
        for text in (start, f"{start}={end}") if has_value else (start,):
            unquoted = text.partition(" #")[0].rstrip(",; ").strip("\"'")
            if unquoted:
                self._collect_sensitive_text(unquoted, name)

    def _collect_sensitive_tree(self, tree: dict[str, Any] | list[Any], tree_key: str) -> None:
        for key, value in list_descendants(tree, tree_key):
            # A key may itself be secret, as in the map `{TOKEN: "admin"}`.
            if key != tree_key and (not key.isidentifier() or find_random_words(key)):
                self._secrets.add_fragment(key)

            text = self._decode_and_collect_base64(value)
            if not self._holds_only_a_name(key, text):
                self._collect_sensitive_text(text, key)

    def _collect_sensitive_text(self, text: str, key: str) -> None:
        """Like `_collect_text`, but also add webhook URLs and doubtful references as a whole."""
        subdomain = _SUBDOMAIN.match(text)
        is_webhook = subdomain and find_tokens(subdomain[1])  # `https://TOKEN.hooks.test`
        if is_webhook or is_ambiguous_reference(text):  # `$ecret` may be a real password
            self._secrets.add_unfiltered(text)
        self._collect_text(text, key, is_under_secret_name=self.names.is_secret(key))

    def _collect_text(self, text: str, key: str, *, is_under_secret_name: bool) -> None:
        """Add a secret text. If it's JSON, YAML, a URL or the like, walk its fields instead.

        Args:
            is_under_secret_name: `key`, or the key of a parent, is a name such as `password`.
        """
        if (text, key, is_under_secret_name) in self._collection.seen_secrets:
            return
        self._collection.seen_secrets.add((text, key, is_under_secret_name))

        # A plain word is secret only if it's the direct value of a secret name: in `password: WORD`
        # and `{name: PASSWORD, value: WORD}`, but not in `password: {team: WORD}`.
        is_password = is_under_secret_name and (key == "value" or self.names.is_secret(key))
        if is_common_value(text, is_password=is_password):
            return

        fields = parse_fields(text) if self._depth < _MAX_NESTED_DOCUMENTS else None
        if fields is None:
            if is_under_secret_name or not self._secrets.is_identifier(text):
                self._secrets.add_with_parts(text, is_password=is_password)
            return

        is_config = is_config_file(text) and not is_under_secret_name
        nested = Collector(self._collection, depth=self._depth + 1, is_config=is_config)
        nested.walk(fields, SpecialFlag.INSIDE_SECRET, key)
        if is_under_secret_name or not is_url_or_multiline(text):
            self._secrets.add(text)  # a password such as `a=b;c=d9Xq1` may parse by chance

        # The walk classifies only values, so it misses a UUID in a key or a comment.
        in_values = UUID.findall(" ".join(find_strings(fields)))
        for uuid in set(UUID.findall(text.lower())) - set(map(str.lower, in_values)):
            self._secrets.add(uuid)

    def _decode_and_collect_base64(self, value: Any) -> str:
        """Return a string or integer as text, decoded if it's base64. Return "" for other types.

        A decoded word such as `admin` is too common to mask everywhere, so this adds its base64
        form to the secrets.
        """
        text = str(value) if type(value) in (str, int) else ""
        encoded = decode_text(text)
        if encoded is None or self._collection.object_names.has_readable_name(text):
            return text.strip()
        if is_common_value(encoded.text.strip()):
            self._secrets.add(text)
        return encoded.text.strip()

    def _holds_only_a_name(self, key: str, text: str) -> bool:
        if self.names.is_secret(key) or not is_non_secret_key(key):
            return False
        return text in self._collection.object_names or field_holds_name(key, text)


def _is_plain_user_name(userinfo: str) -> bool:
    """Return whether the part of a URL before the `@` has neither a password nor a token."""
    return ":" not in userinfo and userinfo.islower() and field_holds_name("user", userinfo)
