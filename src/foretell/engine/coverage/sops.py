"""Notice when the keys that can decrypt a SOPS file change.

Decryption drops the `sops` section, which lists these keys (the *recipients*), so no object shows
such a change. But a cluster whose key is removed can no longer deploy the file.

Source: the SOPS documentation, "Encryption Protocol".
"""

import re

_METADATA = re.compile(r"""(?m)^[ \t]*+["']?sops(?:["']? *+:|_)|^\[sops\]""")
_RECIPIENT = re.compile(
    r"""(?:\b|_)(?:recipient|fp|arn|resource_id|vault_url|vault_address|key_name|key_id)
        ["']?\s*+[:=]\s*+["']?([^"'\n]++)""",
    re.VERBOSE,
)
"""Matches the fields that identify an age, PGP or KMS key, in YAML, JSON, INI and dotenv files."""
_AZURE_KEY = re.compile(
    r"""vault_url[^\n]{0,300}+((?>\s{1,40}+["']?(?:name|version)\b[^\n]*+)++)"""
)
"""Matches an Azure key's `name` and `version`, which are too generic without the `vault_url`."""
_CIPHERTEXT = re.compile(r"ENC\[AES256_GCM,[^\]\n]{0,400}+")


def find_ciphertext(text: str) -> str | None:
    """Return the start of the first encrypted value. It identifies a file that is renamed."""
    match = _CIPHERTEXT.search(text)
    return match[0] if match else None


def describe_recipient_change(old_text: str, new_text: str) -> str | None:
    """Return a note if two versions of a file are encrypted for different keys."""
    if not (find_ciphertext(old_text) and find_ciphertext(new_text)):
        return None

    old = _find_recipients(old_text)
    new = _find_recipients(new_text)
    if not (old or new) and old_text == new_text:
        # The file has changed, so equal texts are the truncated start of a large file. The
        # recipients are at its end.
        return "its SOPS recipients may change: check that the cluster can still decrypt it"
    if not (old and new) or old == new:
        return None
    if old <= new:
        return "its SOPS recipients change: check who gets access to these secrets"
    return "its SOPS recipients change: check that the cluster can still decrypt it"


def _find_recipients(text: str) -> set[str]:
    metadata = _METADATA.search(text)
    if metadata is None:
        return set()

    fields = (*_RECIPIENT.findall(text, metadata.start()), *_AZURE_KEY.findall(text))
    names = (" ".join(field.split()) for field in fields)
    # In a file with several documents, the next one may have data such as `arn: ENC[...]`.
    return {name for name in names if not name.startswith("ENC[")}
