"""Notice when the keys that can decrypt a SOPS file change.

Deployers drop the `sops` section when they decrypt a file, so no object shows such a change. But a
cluster whose key is removed can no longer deploy the file.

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


def describe_recipient_change(old_text: str, new_text: str) -> str:
    """Return a note if two versions of a file are encrypted for different keys, or else ""."""
    old, new = _find_recipients(old_text), _find_recipients(new_text)
    if not (old and new) or old == new:
        return ""
    if old <= new:
        return "its SOPS recipients change: check who gets access to these secrets"
    return "its SOPS recipients change: check that the cluster can still decrypt it"


def _find_recipients(text: str) -> set[str]:
    metadata = _METADATA.search(text)
    if metadata is None:
        return set()
    names = (name.strip() for name in _RECIPIENT.findall(text, metadata.start()))
    # In a file with several documents, an encrypted value may have the name of such a field.
    return {name for name in names if not name.startswith("ENC[")}
