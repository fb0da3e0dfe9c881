"""Damage a directory of the cache, as a power cut or a cleaner of old files does."""

import os
from pathlib import Path

from foretell.system.cache_entries import is_seal

DAMAGES = (
    "emptied",
    "truncated",
    "zeroed",
    "one deleted",
    "all deleted",
    "seal emptied",
    "seal deleted",
)


def damage_files(directory: Path, damage: str, pattern: str = "*") -> None:
    """Apply one of `DAMAGES` to the files that match `pattern`. All directories stay."""
    for parent, _, _ in os.walk(directory):
        os.chmod(parent, 0o700)
    files = sorted(filter(Path.is_file, directory.rglob(pattern)))
    files = [file for file in files if is_seal(file) == damage.startswith("seal")]
    assert files, "there is nothing to damage"

    for file in files[-1:] if damage == "one deleted" else files:
        if damage.endswith("deleted"):
            file.unlink()
            continue

        content = file.read_bytes()
        damaged = {"truncated": content[: len(content) // 2], "zeroed": bytes(len(content))}
        mode = file.stat().st_mode
        file.chmod(0o600)
        file.write_bytes(damaged.get(damage, b""))
        file.chmod(mode)
