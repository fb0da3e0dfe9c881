"""Search output for a secret."""

from base64 import b64encode
from functools import lru_cache

# Tests search one large output for many secrets.
_lower = lru_cache(maxsize=1)(str.lower)


def assert_absent(secret: str, output: str) -> None:
    """Fail if `output` has the secret, or base64 that starts with it. Case is ignored.

    Diffs show a Secret's `stringData` as `data`, so a leaked value isn't plain text.
    """
    encoded = b64encode(secret.encode()).decode()[: len(secret) * 4 // 3]
    for text in (secret, encoded):
        assert text.lower() not in _lower(output), f"the output contains {text!r}"
