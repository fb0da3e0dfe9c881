"""Find the repository files that a chart depends on, so that a plan can skip an unchanged chart.

The functions record each path in a `Reads` object. `reads.add` returns the resolved path, relative
to the repository's root, or None if the path leads out of the repository.
"""

import posixpath
from pathlib import Path

from foretell.errors import AgentRejected
from foretell.frozen import Frozen, replace
from foretell.kubernetes.file_search import read_input, read_original
from foretell.kubernetes.helm.files.data_files import find_unused_data_files
from foretell.kubernetes.helm.files.helmignore import HELMIGNORE, make_ignore_check
from foretell.kubernetes.helm.files.metadata import METADATA_FILES, read_dependencies
from foretell.kubernetes.inputs import InputFinder, Inputs
from foretell.system.reads import Reads


class _ChartScan(Frozen):
    has_remote_dependencies: bool
    unused_data_files: frozenset[str]


async def find_chart_inputs(finder: InputFinder, root: Path, path: str) -> Inputs:
    """Return the inputs of the chart at `path`.

    A file such as `values-prod.yaml`, which no template seems to read, is only `loaded`: an edit
    renders the chart again, but that render doesn't count as showing the edit's effect.
    """
    inputs, scan = await finder.run(root, _record_chart, path)
    return replace(
        inputs,
        paths=inputs.paths - scan.unused_data_files,
        loaded=scan.unused_data_files,
        has_remote_charts=scan.has_remote_dependencies,
    )


def _record_chart(reads: Reads, path: str) -> _ChartScan:
    """Record the files of a chart and of its `file://` dependencies."""
    pending = [path]
    visited: set[str] = set()
    unused: set[str] = set()
    has_remote_dependencies = False
    while pending:
        directory = reads.add(pending.pop())
        if directory is None or directory in visited:
            continue
        visited.add(directory)

        try:
            path_by_name = _record_files(reads, directory)
            contents = {name: read_input(reads.root, file) for name, file in path_by_name.items()}
            unused.update(path_by_name[name] for name in find_unused_data_files(contents))
            dependencies = read_dependencies(_record_and_read_metadata(reads, directory))
        except AgentRejected:
            # With an invalid Chart.yaml or .helmignore, assume that every file is an input.
            reads.add_possible_inputs(directory)
            continue

        for dependency in dependencies:
            if isinstance(dependency.location, Path):
                pending.append(posixpath.join(directory, dependency.location))
            else:
                has_remote_dependencies = True
    return _ChartScan(has_remote_dependencies, frozenset(unused))


def _record_files(reads: Reads, directory: str) -> dict[str, str]:
    """Record each file that Helm loads. Return those that aren't links, by name in the chart.

    For the directory `apps/web`, one entry is `{"values.yaml": "apps/web/values.yaml"}`.
    `directory` is "" for the repository's root, and is the archive itself for a packed chart.
    """
    paths = reads.list_files(directory)
    ignore_file = reads.add(posixpath.join(directory, HELMIGNORE))
    is_ignored = make_ignore_check(read_original(reads.root, ignore_file) if ignore_file else b"")

    loaded = {}
    for path in paths:
        name = posixpath.relpath(path, directory or ".")
        is_packed_chart = name == "."
        if (reads.root / path).is_symlink():
            reads.add_possible_inputs(path)  # Helm follows it, and it may lead to a directory
        elif is_packed_chart or not is_ignored(name):
            reads.add(path)
            loaded[name] = path
    return loaded


def _record_and_read_metadata(reads: Reads, directory: str) -> dict[str, bytes]:
    paths = {name: reads.add(posixpath.join(directory, name)) for name in METADATA_FILES}
    return {name: read_input(reads.root, path) for name, path in paths.items() if path}
