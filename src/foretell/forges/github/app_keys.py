"""Read the private keys of a GitHub App, and sign the JWTs with which the App authenticates.

No error message contains a key. Source: GitHub REST docs, "Generating a JSON Web Token for a GitHub
App".
"""

import base64
import json
import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import TYPE_CHECKING

from foretell.errors import InvalidRequest

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey

_CLOCK_SKEW_ALLOWANCE = timedelta(seconds=60)
"""A JWT is backdated by this much, in case GitHub's clock is behind ours."""
_JWT_LIFETIME = timedelta(minutes=9)  # GitHub accepts up to ten
_PEM_PRIVATE_KEY = re.compile(
    r"-----BEGIN [A-Z ]*PRIVATE KEY-----(?>(?!-----).)*+-----END [A-Z ]*PRIVATE KEY-----", re.S
)


def split_pem_keys(text: str) -> list[str]:
    r"""Return each private key in PEM text. A literal `\n` counts as a line break.

    >>> key = "-----BEGIN RSA PRIVATE KEY-----\nAAAA\n-----END RSA PRIVATE KEY-----"
    >>> public_key = key.replace("PRIVATE", "PUBLIC")
    >>> split_pem_keys(f"{key}\n{public_key}\n{key}") == [key, key]
    True
    """
    keys = _PEM_PRIVATE_KEY.findall(text.replace("\\n", "\n"))
    if not keys:
        raise InvalidRequest(
            "cannot use the GitHub App's private key: expected PEM text with"
            " BEGIN RSA PRIVATE KEY; download a key from the App's settings"
        )
    return keys


def validate_private_keys(text: str) -> None:
    """Raise InvalidRequest unless every key in a PEM file can sign a JWT."""
    for key in split_pem_keys(text):
        # The JWT is discarded, so any App id and time will do.
        sign_jwt(key, app_id="0", now=datetime.fromtimestamp(0, UTC))


def sign_jwt(private_key: str, app_id: str, now: datetime) -> str:
    """Return a JWT that is signed with RS256, as in RFC 7515, appendix A.2."""
    # These are slow to import, and CI jobs with a token never need them.
    from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
    from cryptography.hazmat.primitives.hashes import SHA256

    header = {"alg": "RS256", "typ": "JWT"}
    claims = {
        "iat": int((now - _CLOCK_SKEW_ALLOWANCE).timestamp()),
        "exp": int((now + _JWT_LIFETIME).timestamp()),
        "iss": app_id,
    }
    message = ".".join(_encode(json.dumps(part).encode()) for part in (header, claims))
    signature = _load_key(private_key).sign(message.encode(), PKCS1v15(), SHA256())
    return f"{message}.{_encode(signature)}"


def _encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


@lru_cache(maxsize=4)
def _load_key(pem: str) -> "RSAPrivateKey":
    """Parse a private key. Cached, because parsing takes longer than signing."""
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    # The library's error isn't kept as the cause, because its message can quote the key.
    with suppress(ValueError, TypeError, UnsupportedAlgorithm):
        key = load_pem_private_key(pem.encode(), password=None)
        if isinstance(key, RSAPrivateKey):
            return key
    raise InvalidRequest(
        "cannot use the GitHub App's private key: expected an RSA key in PEM format, as"
        " downloaded from GitHub"
    )
