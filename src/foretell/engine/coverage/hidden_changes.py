"""Detect edits whose effect the rendered objects don't show, although a plan has read the file."""

import re
from collections.abc import Iterable, Mapping

from foretell.engine.coverage.inputs import ComparedFiles
from foretell.engine.coverage.sops import describe_recipient_change, find_ciphertext
from foretell.model.file_formats import is_renderer_code
from foretell.text.versions import VERSION

_HELMFILE_KEY = re.compile(r"(?m)^(?:releases|helmDefaults|helmfiles|templates|environments):")
_VERSION_OR_DIGEST = re.compile(rf"{VERSION.pattern}|sha256:[0-9a-f]{{64}}")
_AUTOMATION_MARKER = "$imagepolicy"
"""Marks a field that Flux updates. See "Marking images for update" in the Flux docs."""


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
    if not old_text and (ciphertext := find_ciphertext(new_text)):
        old_text = encrypted_files.get(ciphertext, "")
    return describe_recipient_change(old_text, new_text)


def index_encrypted_files(paths: Iterable[str], files: ComparedFiles) -> dict[str, str]:
    """Return the old text of each SOPS file among `paths`, keyed by its first ciphertext."""
    encrypted_files = {}
    for path in paths:
        old_text, _ = files.read(path)
        if ciphertext := find_ciphertext(old_text):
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
    if files.is_truncated(path):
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
