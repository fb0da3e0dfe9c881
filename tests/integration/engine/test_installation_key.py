"""The installation's key is configured or generated once, and shared by all processes."""

import stat
from pathlib import Path

import pytest
from pydantic import SecretStr

from foretell.engine.installation_key import FILE_NAME, read_installation_key
from foretell.errors import Conflict, InvalidRequest
from foretell.server.setup import make_installation_key_id, verify_installation_key
from foretell.server.store.postgres import open_store
from foretell.system.settings import Settings

KEY = "a key that is given and long enough"


def _make_settings(directory: Path, key: str | None = None) -> Settings:
    return Settings(data_dir=directory, secret_key=None if key is None else SecretStr(key))


def test_a_configured_key_is_used_and_no_file_is_written(tmp_path: Path) -> None:
    assert read_installation_key(_make_settings(tmp_path, KEY)) == KEY.encode()
    assert list(tmp_path.iterdir()) == []


def test_the_key_is_created_once_and_readable_by_its_owner_only(tmp_path: Path) -> None:
    directory = tmp_path / "data"
    first = read_installation_key(_make_settings(directory))
    assert read_installation_key(_make_settings(directory)) == first
    assert len(first) >= 32
    assert [path.name for path in directory.iterdir()] == [FILE_NAME]
    assert stat.S_IMODE((directory / FILE_NAME).stat().st_mode) == 0o600


@pytest.mark.parametrize("key", ["", "31 bytes are one byte too short"])
def test_a_short_key_is_refused_without_showing_it(tmp_path: Path, key: str) -> None:
    with pytest.raises(InvalidRequest, match="FORETELL_SECRET_KEY: the key has") as caught:
        read_installation_key(_make_settings(tmp_path, key))
    assert not key or key not in str(caught.value)


def test_a_truncated_key_file_is_refused(tmp_path: Path) -> None:
    (tmp_path / FILE_NAME).write_text("half")
    with pytest.raises(InvalidRequest, match=r"secret\.key: the key has 4 bytes"):
        read_installation_key(_make_settings(tmp_path))


def test_an_unwritable_data_directory_is_an_error_with_a_solution(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(InvalidRequest, match="Set FORETELL_SECRET_KEY, or set FORETELL_DATA_DIR"):
        read_installation_key(_make_settings(tmp_path / "file" / "below"))


@pytest.mark.slow
async def test_a_worker_with_a_different_key_does_not_start(tmp_path: Path, database: str) -> None:
    store = await open_store(database, size=2)
    try:
        assert await verify_installation_key(_make_settings(tmp_path, KEY), store) == KEY.encode()
        assert await verify_installation_key(_make_settings(tmp_path, KEY), store) == KEY.encode()
        with pytest.raises(Conflict, match="a different secret key"):
            await verify_installation_key(_make_settings(tmp_path, KEY + "!"), store)
        async with store.begin() as tx:
            await tx.replace_installation_key_id(make_installation_key_id(f"{KEY}!".encode()))
        assert await verify_installation_key(_make_settings(tmp_path, KEY + "!"), store)
    finally:
        await store.close()
