"""Estimate the files that a helmfile may read, without running it."""

import os
import posixpath
import re

from foretell.kubernetes.inputs import read_input
from foretell.system.reads import Reads

_HAS_OWN_PATHS = re.compile(rb"releases|helmfiles|readFile|readDir|isFile|isDir|include|ref\+")
"""Matches in a file whose paths may start at its own folder, such as a nested helmfile."""


def add_possible_inputs(reads: Reads, path: str) -> None:
    """Record the helmfile's folder, and all that its files name as `../…`, recursively.

    A path in a base or a values file starts at the helmfile that uses it. So each one is tried
    from every folder that may have a helmfile.
    """
    start = reads.add(path) or ""
    folders = {start if os.path.isdir(reads.root / start) else posixpath.dirname(start)}
    visited = set[str]()
    while True:
        names = {name for file in reads.paths for name in reads.find_paths_to_parents(file)}
        patterns = {posixpath.join(folder, name) for folder in folders for name in ("", *names)}
        if not (patterns := patterns - visited):
            return
        visited |= patterns
        known = set(reads.paths)
        for pattern in patterns:
            reads.add_possible_inputs(pattern)
        for file in reads.paths - known:
            is_state = file.endswith((".yaml", ".yml", ".gotmpl")) and "/templates/" not in file
            if is_state and _HAS_OWN_PATHS.search(read_input(reads.root, file)):
                folders.add(posixpath.dirname(file))
