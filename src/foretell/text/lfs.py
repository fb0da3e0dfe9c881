"""Recognize the pointer that git stores in place of a file of Git LFS.

    version https://git-lfs.github.com/spec/v1
    oid sha256:4d7a…
    size 12345

Foretell never downloads the content, because a pull request can choose the server. The format is
in docs/spec.md of Git LFS.
"""

from typing import Final

POINTER_START: Final = b"version https://git-lfs.github.com/spec/"
MAX_POINTER_BYTES: Final = 1023
PLACEHOLDER: Final = b"git-lfs-content-not-available\n"
"""Stands for the content in a render. It's neither a map nor code, so parsing it fails."""


def is_lfs_pointer(content: bytes) -> bool:
    """Return whether this is all of a pointer file.

    >>> is_lfs_pointer(format_lfs_pointer("0" * 64, 12)), is_lfs_pointer(b"version 1")
    (True, False)
    """
    return len(content) <= MAX_POINTER_BYTES and content.startswith(POINTER_START)


def format_lfs_pointer(sha256: str, size_bytes: int) -> bytes:
    """Return the pointer that Git LFS writes for content with this hash and size."""
    return POINTER_START + f"v1\noid sha256:{sha256}\nsize {size_bytes}\n".encode()
