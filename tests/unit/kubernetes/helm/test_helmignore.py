"""Patterns of `.helmignore` that mean something else as regular expressions."""

import pytest

from foretell.kubernetes.helm.files.helmignore import make_ignore_check


@pytest.mark.parametrize(
    ("pattern", "is_ignored"),
    [
        (r"[\w]OTICE", False),
        ("[[:upper:][N]OTICE", False),
        ("a[^x]NOTICE", False),
        ("NOTICE\x1f", False),
        (" [\\NA-C][^a-z]TICE\xa0\r", True),
    ],
)
def test_it_ignores_only_what_helm_ignores(pattern: str, is_ignored: bool) -> None:
    assert make_ignore_check(pattern.encode())("a/NOTICE") == is_ignored
