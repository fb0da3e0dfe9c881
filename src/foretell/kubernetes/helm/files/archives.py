"""Read the files of a packed chart or a chart directory, within size limits.

Charts are untrusted, so the limits protect against decompression bombs and link loops. Foretell
inspects a chart before helm renders it, so both must see the same files in an archive.

Mirrors `LoadArchiveFiles` in pkg/chart/loader/archive.go (Helm 3.19.0), with limits of our own.
Unlike Helm, this keeps BOMs, and accepts `..` and absolute names: write files with `safe_join`.
"""

import gzip
import io
import os
import re
import tarfile
import zlib
from collections.abc import Iterator, Mapping
from pathlib import Path, PurePosixPath

from foretell.errors import AgentRejected
from foretell.kubernetes.helm.files.helmignore import list_chart_files
from foretell.kubernetes.helm.files.values_schema import SCHEMA_FILE
from foretell.kubernetes.lfs import reject_pointer

MAX_CHART_BYTES = 64 * 1024 * 1024
"""Limit for all files of a chart, unpacked. Helm's own limit is 100 MB."""
_MAX_FILES = 20_000
MAX_DEPENDENCY_DEPTH = 8
_PACKED_DEPENDENCY = re.compile(r"(?:^|/)charts/[^/]+\.tgz\Z")
_UNPACKED_DEPENDENCY = re.compile(r"(/charts/[^/]+)\.tgz(?=/)")


def read_chart_files(path: Path) -> dict[str, bytes]:
    """Return the files of a directory or packed chart by their path in it. Raises AgentRejected."""
    return dict(ChartReader().read_files(path))


def read_loaded_files(path: Path) -> dict[str, bytes]:
    """Like `read_chart_files`, but apply `.helmignore` and unpack dependencies, as Helm does."""
    reader = ChartReader()
    not_ignored = set(list_chart_files(path)) if path.is_dir() else None
    files: dict[str, bytes] = {}
    for name, data in reader.read_files(path):
        if not_ignored is None or name in not_ignored:
            files.update(reader.unpack_nested(name, data))
    return files


def pack_chart(files: Mapping[str, bytes], *, keeps_schemas: bool = False) -> bytes:
    """Return an archive of a chart's loaded files. Only a first render needs the schemas."""
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w") as archive:
        for name, content in files.items():
            # The first render has validated the values. Only a file next to a Chart.yaml is a
            # schema: a template may read another file of that name.
            is_schema = (
                name.endswith(SCHEMA_FILE) and name.replace(SCHEMA_FILE, "Chart.yaml") in files
            )
            if keeps_schemas or not is_schema:
                # Helm would take the directory of a packed dependency for an archive.
                member = tarfile.TarInfo(_UNPACKED_DEPENDENCY.sub(r"\1", f"chart/{name}"))
                member.size = len(content)
                archive.addfile(member, io.BytesIO(content))
    return gzip.compress(output.getvalue(), compresslevel=1, mtime=0)


class ChartReader:
    """Reads files against one quota of bytes and files, which all calls share.

    The methods yield (relative path, content). They raise AgentRejected if an archive is invalid
    or the quota is exceeded.
    """

    def __init__(self) -> None:
        self._bytes_left = MAX_CHART_BYTES
        self._files_left = _MAX_FILES

    def read_files(self, path: Path) -> Iterator[tuple[str, bytes]]:
        """Yield the files of a chart directory or a packed chart."""
        if path.is_dir():
            yield from self._read_directory(path)
        else:
            for name, content in self.read_archive(path):
                yield _strip_top_directory(name), content

    def read_archive(self, path: Path) -> Iterator[tuple[str, bytes]]:
        """Yield the files of any .tgz file, under their raw names in the archive."""
        self._consume_quota(path.name, size=path.stat().st_size)
        yield from self._unpack(path.read_bytes(), path.name)

    def unpack_nested(self, name: str, data: bytes, depth: int = 0) -> Iterator[tuple[str, bytes]]:
        """Yield the file itself, or each file in it if it's a `charts/*.tgz`.

        An archive counts as a directory in the paths: `charts/redis.tgz/values.yaml`.
        """
        if not _PACKED_DEPENDENCY.search(name):
            yield name, data
            return
        if depth > MAX_DEPENDENCY_DEPTH:
            raise AgentRejected(
                f"packed charts are nested more than {MAX_DEPENDENCY_DEPTH} levels deep: "
                "flatten the charts"
            )

        for member_name, content in self._unpack(data, PurePosixPath(name).name):
            path = f"{name}/{_strip_top_directory(member_name)}"
            yield from self.unpack_nested(path, content, depth + 1)

    def _read_directory(self, chart: Path) -> Iterator[tuple[str, bytes]]:
        # Helm follows links to directories. Directories count as files, so a loop hits the limit.
        for directory, subdirectories, names in os.walk(chart, followlinks=True):
            self._consume_quota(chart.name, size=0)
            subdirectories.sort()  # the chart's digest depends on the order
            for name in sorted(names):
                file = Path(directory, name)
                if file.is_file():
                    self._consume_quota(chart.name, size=file.stat().st_size)
                    yield file.relative_to(chart).as_posix(), file.read_bytes()

    def _unpack(self, data: bytes, name: str) -> Iterator[tuple[str, bytes]]:
        reject_pointer(data, name)
        try:
            with gzip.open(io.BytesIO(data)) as file:
                content = file.read(self._bytes_left + 1)  # just enough to exceed the quota
            self._consume_quota(name, size=len(content))

            with tarfile.open(fileobj=io.BytesIO(content), mode="r:") as archive:
                for member in archive:
                    self._consume_quota(name, size=0)
                    if member.issparse():  # it would expand beyond the bytes that were counted
                        raise AgentRejected(f"chart {name} has a sparse file: pack it again")
                    is_link = member.issym() or member.islnk()
                    unpacked = None if is_link else archive.extractfile(member)
                    if unpacked is not None:
                        yield member.name, unpacked.read()

                # Reject archives that Helm would read differently: `tarfile` silently stops at an
                # invalid header, and applies global PAX headers, which Helm ignores.
                unread_bytes = content[archive.offset :].strip(b"\0")
                global_headers = set(archive.pax_headers) - {"comment"}
                if unread_bytes or global_headers:
                    raise AgentRejected(f"chart {name} has unusual headers: pack it again")
        except (tarfile.TarError, EOFError, OSError, ValueError, zlib.error) as error:
            raise AgentRejected(f"{name} is not a packed chart: {error}") from error

    def _consume_quota(self, name: str, *, size: int) -> None:
        """Count one file of `size` bytes. Raises AgentRejected if the chart exceeds a limit."""
        self._bytes_left -= size
        self._files_left -= 1
        if self._bytes_left < 0:
            raise AgentRejected(
                f"chart {name} unpacks to more than {MAX_CHART_BYTES // 1024**2} MiB: "
                "remove files from it"
            )
        if self._files_left < 0:
            raise AgentRejected(
                f"chart {name} has more than {_MAX_FILES:,} files: remove files from it"
            )


def _strip_top_directory(member_name: str) -> str:
    r"""Return the path of an archive member in its chart. The archive may come from Windows.

    >>> _strip_top_directory(r"web\templates\service.yaml")
    'templates/service.yaml'
    """
    separator = "\\" if "\\" in member_name else "/"
    return os.path.normpath("/".join(member_name.split(separator)[1:]))
