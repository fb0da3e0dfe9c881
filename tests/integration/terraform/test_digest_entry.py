"""The digests of files are part of plan hashes, so they must never change."""

import hashlib
from pathlib import Path

from foretell.terraform.stack import digest_entry


def test_the_digests_never_change(tmp_path: Path) -> None:
    (tmp_path / "file").touch(mode=0o600)
    (tmp_path / "script").touch(mode=0o700)
    (tmp_path / "link").symlink_to("file")
    empty = hashlib.sha256().hexdigest()

    digests = [digest_entry(tmp_path / name) for name in (".", "file", "script", "link")]

    assert digests == ["directory", f"file {empty}", f"executable {empty}", "link to file"]
