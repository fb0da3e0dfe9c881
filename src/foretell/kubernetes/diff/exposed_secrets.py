"""Detect a change that adds a secret to an object that isn't a Secret, such as a ConfigMap."""

import re

from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.diff.pairing import Pair
from foretell.secrets.masking import Secrets
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.text.nested import FieldPath, find_differences, get_at

_CIPHERTEXT = re.compile(r"ENC\[AES256_GCM,|Ag[A-D][A-Za-z0-9+/]{680}")
"""The start of a SOPS value, or of a Sealed Secrets value that is encrypted with a 4096-bit key."""


def exposes_secret(pair: Pair, secrets: Secrets) -> bool:
    """Return whether the new version has an unencrypted secret that the old one lacks."""
    if is_secret_manifest(pair.new):
        return False
    new_secrets = _list_plaintext_secrets(pair.new, secrets)
    return bool(new_secrets and new_secrets - _list_plaintext_secrets(pair.old, secrets))


def _list_plaintext_secrets(manifest: KubeObject | None, secrets: Secrets) -> set[str]:
    masked = secrets.mask_manifest(manifest)
    if masked is manifest:  # nothing was masked
        return set()

    plaintexts = set[str]()
    for path in find_differences(manifest, masked):
        text = str(get_at(manifest, path))
        if _is_encrypted(path, text):
            continue
        # If the text alone reveals no secret, it was masked as a whole because of its field.
        spans = secrets.find_spans(text) or [(0, len(text))]
        plaintexts.update(text[start:end] for start, end in spans)
    return plaintexts


def _is_encrypted(path: FieldPath, text: str) -> bool:
    """Return whether a value is meant to be public, as those of a SealedSecret and of SOPS are."""
    return "encryptedData" in path or path[:1] == ("sops",) or bool(_CIPHERTEXT.match(text))
