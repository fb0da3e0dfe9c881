"""Find the files that the objects of a chart depend on."""

import posixpath
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from foretell.errors import AgentRejected
from foretell.kubernetes.helm.fingerprint import find_unused_data_files
from foretell.kubernetes.helm.helmignore import HELMIGNORE, make_ignore_check
from foretell.kubernetes.helm.metadata import METADATA_FILES, read_dependencies
from foretell.kubernetes.inputs import InputFinder, Inputs, read_input
from foretell.system.reads import Reads


async def find_chart_inputs(finder: InputFinder, root: Path, path: str) -> Inputs:
    """Return the inputs of the chart at `path`.

    A file that looks like values, and that no template seems to read, is only watched. Its change
    renders the chart again, but isn't shown by that render.
    """
    inputs, (is_local, unused) = await finder.run(root, _add_chart, path)
    return replace(
        inputs, paths=inputs.paths - unused, watched=unused, has_remote_charts=not is_local
    )


def _add_chart(reads: Reads, path: str) -> tuple[bool, frozenset[str]]:
    """Record the files of a chart and of its local dependencies.

    Return whether it has no other dependencies, and the data files that no template seems to read.
    """
    pending, directories, is_local = [path], set[str](), True
    unused = set[str]()
    while pending:
        directory = reads.add(pending.pop())
        if directory is None or directory in directories:
            continue
        directories.add(directory)
        try:
            unused |= _find_unused_files(reads, _add_files(reads, directory))
            locations = list(_list_dependency_locations(reads, directory))
        except AgentRejected:
            reads.add_possible_inputs(directory)
            continue
        pending += (posixpath.join(directory, item) for item in locations if item is not None)
        is_local = is_local and None not in locations
    return is_local, frozenset(unused)


def _add_files(reads: Reads, directory: str) -> dict[str, str]:
    """Record each file that Helm loads. Return their paths by their names in the chart."""
    loaded = {}
    files = {
        posixpath.relpath(path, directory or "."): path for path in reads.list_files(directory)
    }
    ignore_file = reads.add(posixpath.join(directory, HELMIGNORE))
    is_ignored = make_ignore_check(read_input(reads.root, ignore_file) if ignore_file else b"")
    for name, path in files.items():
        if (reads.root / path).is_symlink():
            reads.add_possible_inputs(path)
        elif name == "." or not is_ignored(name):  # "." is a packed chart
            reads.add(path)
            loaded[name] = path
    return loaded


def _find_unused_files(reads: Reads, paths: Mapping[str, str]) -> set[str]:
    files = {name: read_input(reads.root, path) for name, path in paths.items()}
    return {paths[name] for name in find_unused_data_files(files)}


def _list_dependency_locations(reads: Reads, directory: str) -> Iterator[str | None]:
    """Yield the `file://` path of each dependency, or None if it has none."""
    paths = {name: reads.add(posixpath.join(directory, name)) for name in METADATA_FILES}
    metadata = {name: read_input(reads.root, path) for name, path in paths.items() if path}
    for dependency in read_dependencies(metadata):
        yield str(dependency.location) if isinstance(dependency.location, Path) else None
