"""Handle the files of Git LFS that a render reads. A checkout has only their pointers.

The treatment depends on how much of the render needs the content:

    The file is                          Function                The render
    parsed: values, a patch, a chart     `reject_pointer`        has no objects
    a manifest                           `make_pointer_problem`  lacks the file's objects
    data: in a generator, `.Files.Get`   `replace_pointer`       has a placeholder

The last two are in `sources/pointers.py`, and record a problem with the pointer's fingerprint. So a
changed pointer makes the result Unknown, and an unchanged one is pre-existing.
"""

from foretell.errors import NotRenderable
from foretell.frozen import Frozen
from foretell.reasons import Reason
from foretell.text.lfs import is_lfs_pointer


class ReplacedPointer(Frozen):
    """A file that helm gets a placeholder for, or an empty file if it `has_crds`."""

    path: str
    content: bytes
    has_crds: bool = False


def reject_pointer(content: bytes, name: str) -> None:
    """Raise NotRenderable for a pointer. The message calls the file `name`."""
    if is_lfs_pointer(content):
        raise NotRenderable(describe_pointer(name), Reason.GIT_LFS)


def describe_pointer(name: str) -> str:
    return f"{name} is in Git LFS, and Foretell doesn't download its content"
