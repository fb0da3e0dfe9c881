"""Read versions of Kubernetes."""

import re
from typing import Final

KUBE_VERSION: Final = re.compile(r"v?1\.(\d{1,3})(?:\.\d{1,3})?")
"""Matches a version without the suffix of its distribution, such as `-eks-1`."""


def read_minor_version(version: str) -> int | None:
    """Return 34 for `v1.34.3`, and None for a text that is no version of Kubernetes."""
    match = KUBE_VERSION.match(version)
    return int(match[1]) if match else None
