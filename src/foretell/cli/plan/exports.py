"""Read the values of `foretell plan --export CLUSTER=FILE`."""

import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from foretell.errors import InvalidRequest
from foretell.model.inputs.exports import MAX_EXPORT_BYTES, ExportFile

_STDIN = "-"


@contextmanager
def open_exports(values: Sequence[str]) -> Iterator[tuple[ExportFile, ...]]:
    """Yield the exports. A pipe can be read only once, so its content goes to a private file."""
    if not values:
        yield ()
        return
    with TemporaryDirectory(prefix="foretell-") as directory:
        exports = []
        copies: dict[str, Path] = {}
        for cluster, file in map(_parse, values):
            path = Path(file).expanduser()  # a shell expands no `~` after `prod=`
            if file != _STDIN and path.is_file() and not path.is_relative_to("/dev"):
                exports.append(ExportFile(cluster, name=path.name, path=str(path.resolve())))
                continue
            if file not in copies:
                copies[file] = Path(directory, str(len(copies)))
                copies[file].write_bytes(_read_pipe(file, path))
            exports.append(ExportFile(cluster, name=f"--export {cluster}", path=str(copies[file])))
        yield tuple(exports)


def _parse(value: str) -> tuple[str, str]:
    cluster, _, file = (part.strip() for part in value.partition("="))
    if not (cluster and file):
        raise InvalidRequest(f"--export {value}: expected CLUSTER=FILE, such as prod=prod.json")
    return cluster, file


def _read_pipe(file: str, path: Path) -> bytes:
    try:
        with sys.stdin.buffer if file == _STDIN else path.open("rb") as stream:
            return stream.read(MAX_EXPORT_BYTES + 1)  # the export's reader reports the limit
    except OSError as error:
        raise InvalidRequest(f"--export: cannot read {file}: {error.strerror}") from error
