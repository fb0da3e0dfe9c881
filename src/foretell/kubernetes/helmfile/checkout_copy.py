"""Copy a checkout for helmfile, with the edits of `placeholders.py`."""

import os
import posixpath
import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from foretell.kubernetes.helmfile.placeholders import EditedFile, edit_file
from foretell.system.isolation.landlock import ELF_MAGIC

_MAX_EDITED_BYTES = 1024**2


@dataclass(frozen=True, slots=True)
class CheckoutCopy:
    """A finished copy. Paths are relative to `root`, which is "" among the `directories`.

    Attributes:
        edited: The files that use something that a plan can't evaluate, without their text.
    """

    root: Path
    directories: Sequence[str]
    edited: Mapping[str, EditedFile] = field(repr=False)


def copy_checkout(root: Path, copy: Path) -> CheckoutCopy:
    """Create the directory `copy`. Unedited files may be hard links, so never write into them."""
    edited = {}
    directories = [""]
    for directory in directories:  # it grows during the loop
        (copy / directory).mkdir()
        for entry in list(os.scandir(root / directory)):
            path = posixpath.join(directory, entry.name)
            if entry.name == ".git":
                continue
            if entry.is_symlink():
                (copy / path).symlink_to(os.readlink(entry))
            elif entry.is_dir():
                directories.append(path)
            elif entry.is_file() and (file := _copy_file(Path(entry), copy / path)):
                edited[path] = replace(file, text="")
    return CheckoutCopy(copy, directories, edited)


def _copy_file(source: Path, destination: Path) -> EditedFile | None:
    with source.open("rb") as stream:
        content = stream.read(_MAX_EDITED_BYTES)
    if content.startswith(ELF_MAGIC):
        return None  # even confined, helmfile could start an executable that it can read

    text = content.decode(errors="surrogateescape")
    if len(content) < _MAX_EDITED_BYTES:
        file = edit_file(source.name, text)
    else:
        file = EditedFile(
            text, hidden_uses=frozenset({f"anything in the large file {source.name}"})
        )

    if file.text != text:
        destination.write_bytes(file.text.encode(errors="surrogateescape"))
    else:
        try:
            os.link(source, destination)
        except OSError:
            shutil.copyfile(source, destination)
    return file if file.features or file.hidden_uses else None
