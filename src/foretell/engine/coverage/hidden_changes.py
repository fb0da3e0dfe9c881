"""Detect edits whose effect the rendered objects don't show, although a plan has read the file."""

import re
from collections.abc import Iterable, Mapping

from foretell.engine.coverage.file_types import ComparedFiles
from foretell.model.file_formats import is_renderer_code
from foretell.text.versions import VERSION

_HELMFILE_KEY = re.compile(r"(?m)^(?:releases|helmDefaults|helmfiles|templates|environments):")
_VERSION_OR_DIGEST = re.compile(rf"{VERSION.pattern}|sha256:[0-9a-f]{{64}}")
_AUTOMATION_MARKER = "$imagepolicy"
"""Marks a field that Flux updates. See "Marking images for update" in the Flux docs."""

_SOPS_METADATA = re.compile(r"""(?m)^[ \t]*+["']?sops(?:["']? *+:|_)|^\[sops\]""")
_SOPS_RECIPIENT = re.compile(
    r"""(?:\b|_)(?:recipient|fp|arn|resource_id|vault_url|vault_address|key_name|key_id)
        ["']?\s*+[:=]\s*+["']?([^"'\n]++)""",
    re.VERBOSE,
)
"""Matches the fields that identify an age, PGP or KMS key, in YAML, JSON, INI and dotenv files."""
_SOPS_AZURE_KEY = re.compile(
    r"""vault_url[^\n]{0,300}+((?>\s{1,40}+["']?(?:name|version)\b[^\n]*+)++)"""
)
"""Matches an Azure key's `name` and `version`, which are too generic without the `vault_url`."""
_SOPS_CIPHERTEXT = re.compile(r"ENC\[AES256_GCM,[^\]\n]{0,400}+")


def describe_hidden_change(
    path: str, files: ComparedFiles, encrypted_files: Mapping[str, str]
) -> str | None:
    """Return a note if a file's Flux image markers or SOPS recipients change.

    Args:
        encrypted_files: The result of `index_encrypted_files` for all changed paths.
    """
    old_text, new_text = files.read(path)
    if _list_marked_fields(old_text) != _list_marked_fields(new_text):
        return f"an `{_AUTOMATION_MARKER}` marker changes, so Flux may commit other images here"

    # A new file with the ciphertext of an old one is a rename, so compare it with that file.
    if not old_text and (ciphertext := _find_ciphertext(new_text)):
        old_text = encrypted_files.get(ciphertext, "")
    return _describe_recipient_change(old_text, new_text)


def index_encrypted_files(paths: Iterable[str], files: ComparedFiles) -> dict[str, str]:
    """Return the old text of each SOPS file among `paths`, keyed by its first ciphertext."""
    encrypted_files = {}
    for path in paths:
        old_text, _ = files.read(path)
        if ciphertext := _find_ciphertext(old_text):
            encrypted_files[ciphertext] = old_text
    return encrypted_files


def changes_template_logic(path: str, files: ComparedFiles) -> bool:
    """Return whether more than versions change in a helmfile, its templates, or code like Jsonnet.

    Such a file may have branches that a plan doesn't take, and settings that no object shows.
    """
    old_text, new_text = files.read(path)
    is_helmfile = "helmfile" in path and bool(_HELMFILE_KEY.search(f"{old_text}\n{new_text}"))
    if not (is_helmfile or path.endswith(".gotmpl") or is_renderer_code(path)):
        return False
    if files.is_partly_read(path):
        return True
    return _VERSION_OR_DIGEST.sub("", old_text) != _VERSION_OR_DIGEST.sub("", new_text)


def _list_marked_fields(text: str) -> list[tuple[str, str]]:
    """Return each marked field and its marker. Omit the tag and digest, which the diff shows.

    >>> _list_marked_fields('image: web:1.2 # {"$imagepolicy": "apps:web"}')
    [('image: web', ' {"$imagepolicy": "apps:web"}')]
    """
    fields = []
    for line in text.splitlines():
        if _AUTOMATION_MARKER in line:
            field, _, marker = line.partition("#")
            without_digest = field.partition("@")[0]
            without_tag = without_digest.rpartition(":")[0]
            fields.append((without_tag.strip(), marker))
    return fields


def _describe_recipient_change(old_text: str, new_text: str) -> str | None:
    """Return a note if two versions of a SOPS file are encrypted for different keys.

    Decryption drops the `sops` section, which lists these keys (the *recipients*), so no object
    shows such a change. But a cluster whose key is removed can no longer deploy the file.

    Source: the SOPS documentation, "Encryption Protocol".
    """
    if not (_find_ciphertext(old_text) and _find_ciphertext(new_text)):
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


def _find_ciphertext(text: str) -> str | None:
    """Return the start of the first encrypted value. It identifies a file that is renamed."""
    match = _SOPS_CIPHERTEXT.search(text)
    return match[0] if match else None


def _find_recipients(text: str) -> set[str]:
    metadata = _SOPS_METADATA.search(text)
    if metadata is None:
        return set()

    fields = (*_SOPS_RECIPIENT.findall(text, metadata.start()), *_SOPS_AZURE_KEY.findall(text))
    names = (" ".join(field.split()) for field in fields)
    # In a file with several documents, the next one may have data such as `arn: ENC[...]`.
    return {name for name in names if not name.startswith("ENC[")}
