"""Find and read the files of an inventory that is given as files and directories."""

from collections.abc import Iterator, Sequence
from pathlib import Path

from foretell.errors import InvalidRequest
from foretell.text.decoding import decode_file

YAML_EXTENSIONS = (".yaml", ".yml")
_MAX_FILE_BYTES = 16 * 1024 * 1024


def find_inventory_files(paths: Sequence[Path]) -> list[Path]:
    """Return the files that `load_inventory` reads. Raises InvalidRequest if there are none."""
    return list(dict.fromkeys(file for path in paths for file in _find_yaml_files(path)))


def has_inventory(directory: Path) -> bool:
    """Return whether the directory contains a file that `load_inventory` would read."""
    return any(_walk_inventory_directory(directory))


def read_any_file(path: Path) -> str:
    """Return a file's text, wherever its path or a link leads. Raises InvalidRequest.

    For a path that an inventory names, use `rule_files.FilesOnDisk`, which checks it.
    """
    try:
        if path.stat().st_size > _MAX_FILE_BYTES:
            raise InvalidRequest(f"{path} is larger than {_MAX_FILE_BYTES:,} bytes; split it")
        return decode_file(path.read_bytes(), str(path)).replace("\r\n", "\n")
    except OSError as error:
        raise InvalidRequest(f"cannot read {path}: {error.strerror}") from error


def _find_yaml_files(path: Path) -> list[Path]:
    if path.is_file():
        return [path]
    if not path.is_dir():
        raise InvalidRequest(
            f"{path} not found: expected the YAML file or directory of an inventory"
        )
    files = sorted(_walk_inventory_directory(path))
    if not files:
        raise InvalidRequest(f"the directory {path} contains no .yaml or .yml file of an inventory")
    return files


def _walk_inventory_directory(directory: Path) -> Iterator[Path]:
    for file in directory.rglob("*"):
        if file.suffix in YAML_EXTENSIONS and file.is_file() and not _is_excluded(file, directory):
            yield file


def _is_excluded(file: Path, root: Path) -> bool:
    """Return whether the file is hidden, belongs to a chart, or is a rule's test input.

    A test input is named after a rule in the same directory: `limits.denied.yaml` for
    `limits.rego`.
    """
    directories = [directory for directory in file.parents if directory.is_relative_to(root)]
    return (
        any(part.startswith(".") for part in file.relative_to(root).parts)
        or any((directory / "Chart.yaml").exists() for directory in directories)
        or (file.parent / f"{file.name.partition('.')[0]}.rego").exists()
    )
