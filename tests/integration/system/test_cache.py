import os
from pathlib import Path

import pytest

from foretell.errors import AgentRejected
from foretell.system.cache import CacheLimit

MIB = 1024**2


def write_checkout(cache: Path, name: str) -> Path:
    (directory := cache / "checkouts/trees/repository" / name).mkdir(parents=True)
    (directory / "file").write_bytes(bytes(MIB))
    return directory


async def test_a_checkout_is_measured_only_once(tmp_path: Path) -> None:
    checkout = write_checkout(tmp_path, "a")
    await CacheLimit(tmp_path, 2 * MIB).evict_if_full()
    assert (tmp_path / "sizes.json").exists(), "the next plan is another process"
    (checkout / "file").write_bytes(bytes(3 * MIB))  # a new measurement would exceed the limit
    await CacheLimit(tmp_path, 2 * MIB).evict_if_full()
    (tmp_path / "sizes.json").write_text("{")
    with pytest.raises(AgentRejected, match="cache is full"):
        await CacheLimit(tmp_path, 2 * MIB).evict_if_full()


async def test_recorded_sizes_still_lead_to_eviction(tmp_path: Path) -> None:
    old, new = write_checkout(tmp_path, "old"), write_checkout(tmp_path, "new")
    await CacheLimit(tmp_path, 9 * MIB).evict_if_full()
    os.utime(old, (0, 0))
    await CacheLimit(tmp_path, 2 * MIB).evict_if_full()
    assert (old.exists(), new.exists()) == (False, True)
