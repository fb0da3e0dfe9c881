"""Find the variables files and backend files of root modules, and the environment of each."""

import posixpath
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from foretell.discovery.layout import is_skipped
from foretell.discovery.names import is_shared, is_stage, read_stack_names
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.terraform.graph.configuration import (
    AUTO_VAR_FILE,
    CONFIGURATION_SUFFIXES,
    VAR_FILE_SUFFIXES,
)
from foretell.text.paths import list_parents

_BACKEND_FILE = re.compile(
    r"\.tfbackend$|(?:^|[/._-])backends?(?:[/._-].*)?\.(?:hcl|conf|config|tfvars(?:\.json)?)$"
)
_EXTENSION = re.compile(r"(?:\.\w++\.tfbackend|(?:\.auto)?\.tfvars(?:\.json)?|\.\w++)$")
"""The convention for a backend file is `NAME.BACKEND.tfbackend`."""
_FILLER = re.compile(
    r"backends?|conf|configs?|envs?|environments?|inputs|main|params|remote|secrets?|settings"
    r"|stages|state|terraform|tf|tfvars|values|variables|vars|workspaces?|s3|gcs|azurerm"
)
_EXAMPLE = re.compile(r"(?i)(?:^|[._-])(?:example|sample|template|dist)s?[._-]")
_ASSIGNED = re.compile(r'(?m)^(?:([\w-]++) *+=|[ \t{]{1,4}"([\w-]++)" *+:)')
_DECLARED = re.compile(r'(?m)^variable ++"?([\w-]++)')


@dataclass(frozen=True, slots=True)
class StackFile:
    """A file that may be passed to a root module. Without a `name`, all environments get it.

    A file such as `backend.tfvars` can be for the backend and set variables too.
    """

    path: str
    name: str
    is_backend: bool
    sets_variables: bool


def find_stack_files(
    files: RepositoryFiles, modules: Collection[str]
) -> dict[str, list[StackFile]]:
    """Return the files of each root module: those in its folder, and those next to it."""
    modules_below = defaultdict(list)
    for module in sorted(modules):
        for folder in list_parents(module):
            modules_below[folder].append(module)
    found = defaultdict(list)
    for path in sorted(filter(_is_candidate, files.files)):
        top = next((x for x in list_parents(path) if x in modules or x in modules_below), None)
        folder, name = posixpath.split(path)
        has_code = any(x.endswith(CONFIGURATION_SUFFIXES) for x in files.list_children(folder))
        if top is None or (has_code and (folder != top or AUTO_VAR_FILE.search(name))):
            continue
        relative = posixpath.relpath(path, top or ".")
        is_backend = bool(_BACKEND_FILE.search(relative))
        words = re.split(r"[/._-]", _EXTENSION.sub("", relative))
        owners = [top] if top in modules else _select_owners(modules_below[top], words)
        for module in owners:
            is_own = module == top and not is_backend
            is_used = is_own or (
                path.endswith(VAR_FILE_SUFFIXES) and _sets_variable(files, path, module)
            )
            if is_used or is_backend:
                name = _name_file(relative, module)
                found[module].append(StackFile(path, name, is_backend, is_used))
    return found


def list_assigned(files: RepositoryFiles, paths: Iterable[str]) -> set[str]:
    """Return the variables that files set."""
    return {
        native or json for path in paths for native, json in _ASSIGNED.findall(files.read(path))
    }


def _is_candidate(path: str) -> bool:
    is_input = path.endswith(VAR_FILE_SUFFIXES) or _BACKEND_FILE.search(path)
    return bool(is_input) and not (is_skipped(path) or _EXAMPLE.search(posixpath.basename(path)))


def _select_owners(modules: list[str], words: list[str]) -> Iterator[str]:
    """Yield the modules that a file outside of them is for, as `vars/dns/prod.tfvars` names one."""
    name = f"-{'-'.join(words)}-"
    named = [x for x in modules if f"-{re.sub('[._]', '-', posixpath.basename(x))}-" in name]
    stages = set(filter(is_stage, words))
    for module in named or modules:
        environment = read_stack_names(module).environment
        if not (stages and environment) or environment.split("-")[0] in stages:
            yield module


def _sets_variable(files: RepositoryFiles, path: str, module: str) -> bool:
    code = (x for x in files.list_children(module) if x.endswith(CONFIGURATION_SUFFIXES))
    declared = {name for file in code for name in _DECLARED.findall(files.read(file))}
    return not declared.isdisjoint(list_assigned(files, [path]))


def _name_file(relative: str, module: str) -> str:
    """Return what a path says beyond the module's own: `prod` for `env/backend-prod.hcl`."""
    own = {*module.split("/"), *re.split(r"[/._-]", module)}
    parts = re.split(r"[/.]", _EXTENSION.sub("", relative))
    names = []
    for part in (part for part in parts if part not in own):
        pairs = re.findall(r"([_-]?)([^_-]+)", part)
        kept = [pair for pair in pairs if not (_FILLER.fullmatch(pair[1]) or is_shared(pair[1]))]
        names.append("".join(map("".join, kept)).lstrip("_-"))
    return "-".join(name for name in dict.fromkeys(names) if name and name not in own)
