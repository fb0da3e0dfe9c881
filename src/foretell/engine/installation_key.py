"""Read the installation's secret key, or create it on first use.

A plain hash of a short secret can be guessed, so content with secrets is hashed with this key
(HMAC). All workers of a server need the same key, because they compare each other's digests.
"""

import os
import secrets
from pathlib import Path

from foretell.errors import InvalidRequest
from foretell.model.digest import MIN_KEY_BYTES
from foretell.system.settings import Settings

FILE_NAME = "secret.key"


def read_installation_key(settings: Settings) -> bytes:
    """Return FORETELL_SECRET_KEY, or else the key in the data directory, created on first use.

    Raises InvalidRequest if the key has less than 32 bytes, or the file can't be read or written.
    """
    if settings.secret_key is not None:
        return _check_length(settings.secret_key.get_secret_value().encode(), "FORETELL_SECRET_KEY")

    path = settings.data_dir / FILE_NAME
    try:
        return _check_length(_read_or_create(path), str(path))
    except OSError as error:
        raise InvalidRequest(
            f"cannot read or write the secret key {path}: {error.strerror}. Set"
            " FORETELL_SECRET_KEY, or set FORETELL_DATA_DIR to a writable directory"
        ) from error


def _read_or_create(path: Path) -> bytes:
    """Read the key file, creating it if needed. If two processes create it, the first wins."""
    if not path.exists():
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        temp_file = path.with_name(f"{FILE_NAME}.{secrets.token_hex(8)}")
        with open(os.open(temp_file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            file.write(secrets.token_hex(MIN_KEY_BYTES).encode() + b"\n")

        # A link publishes the complete file at once. Unlike a rename, it never replaces a key that
        # another process has created in the meantime.
        try:
            os.link(temp_file, path)
        except FileExistsError:
            pass
        finally:
            temp_file.unlink()
    return path.read_bytes().strip()


def _check_length(key: bytes, source: str) -> bytes:
    if len(key) < MIN_KEY_BYTES:
        raise InvalidRequest(
            f"{source}: the key has {len(key)} bytes, but needs at least {MIN_KEY_BYTES}. Create"
            " one with: python3 -c 'import secrets; print(secrets.token_hex(32))'"
        )
    return key
