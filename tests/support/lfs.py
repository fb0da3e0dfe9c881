"""Files of Git LFS, without git-lfs."""

from hashlib import sha256


def make_oid(content: str) -> str:
    return sha256(content.encode()).hexdigest()


def make_pointer(content: str) -> str:
    """Return the file that git stores in place of this content."""
    version = "https://git-lfs.github.com/spec/v1"
    return f"version {version}\noid sha256:{make_oid(content)}\nsize {len(content.encode())}\n"
