"""Find the variables files and backend files of root modules, and the environment of each."""

import posixpath
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from foretell.discovery.layout import is_skipped
from foretell.discovery.names import is_stage, read_stack_names
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.terraform.graph.configuration import (
    AUTO_VAR_FILE,
    CONFIGURATION_SUFFIXES,
    VAR_FILE_SUFFIXES,
)
from foretell.text.paths import list_parents

_MAY_BE_BACKEND = re.compile(r"\.hcl$|backend.{0,100}\.(?:conf|config|tfvars|tfvars\.json)$")
_EXTENSION = re.compile(r"(?:\.\w++\.tfbackend|(?:\.auto)?\.tfvars(?:\.json)?|\.\w++)$")
"""The convention for a backend file is `NAME.BACKEND.tfbackend`."""
_FILLER = re.compile(
    r"backends?|conf|configs?|envs?|environments?|inputs|main|params|remote|secrets?|settings"
    r"|base|common|defaults|global|shared"
    r"|stages|state|terraform|tf|tfvars|values|variables|vars|workspaces?|s3|gcs|azurerm"
)
_LOCATION = {"address", "bucket", "conn_str", "key", "path", "prefix", "storage_account_name"}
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
    """Return the files of each root module: those in its directory, and those next to it."""
    modules_below = defaultdict(list)
    for module in sorted(modules):
        for directory in list_parents(module):
            modules_below[directory].append(module)
    found = defaultdict(list)
    for path in sorted(files.files):
        is_input = path.endswith(VAR_FILE_SUFFIXES) or _is_backend_file(files, path)
        if not is_input or is_skipped(path) or _EXAMPLE.search(posixpath.basename(path)):
            continue
        # The file belongs to the nearest directory that is a root module, or has some below it.
        homes = (item for item in list_parents(path) if item in modules or item in modules_below)
        home = next(homes, None)
        if home is None or _is_used_otherwise(files, path, home):
            continue
        relative = posixpath.relpath(path, home or ".")
        is_backend = _is_backend_file(files, path)
        words = re.split(r"[/._-]", _EXTENSION.sub("", relative))
        owners = [home] if home in modules else _select_owners(modules_below[home], words)
        for module in owners:
            is_own_variables_file = module == home and not is_backend
            sets_variables = is_own_variables_file or _sets_variable(files, path, module)
            if sets_variables or is_backend:
                name = _name_file(relative, module)
                found[module].append(StackFile(path, name, is_backend, sets_variables))
    return found


def list_assigned(files: RepositoryFiles, paths: Iterable[str]) -> set[str]:
    """Return the variables that files set."""
    return {
        native or json for path in paths for native, json in _ASSIGNED.findall(files.read(path))
    }


def _is_used_otherwise(files: RepositoryFiles, path: str, home: str) -> bool:
    """Return whether a file is in the directory of another module, or Terraform loads it anyway."""
    directory, name = posixpath.split(path)
    has_code = any(file.endswith(CONFIGURATION_SUFFIXES) for file in files.list_children(directory))
    return has_code and (directory != home or bool(AUTO_VAR_FILE.search(name)))


def _is_backend_file(files: RepositoryFiles, path: str) -> bool:
    has_location = _MAY_BE_BACKEND.search(path) and _LOCATION & list_assigned(files, [path])
    return bool(has_location) or path.endswith(".tfbackend")


def _select_owners(modules: list[str], words: list[str]) -> Iterator[str]:
    """Yield the modules that a file outside of them is for, as `vars/dns/prod.tfvars` names one."""
    dashed_path = f"-{'-'.join(words)}-"
    named_modules = []
    for module in modules:
        dashed_name = re.sub("[._]", "-", posixpath.basename(module))
        if f"-{dashed_name}-" in dashed_path:
            named_modules.append(module)
    stages = set(filter(is_stage, words))
    for module in named_modules or modules:
        environment = read_stack_names(module).environment
        is_for_another_stage = stages and environment and environment.split("-")[0] not in stages
        if not is_for_another_stage:
            yield module


def _sets_variable(files: RepositoryFiles, path: str, module: str) -> bool:
    """Return whether a file sets a variable of the module, and isn't loaded by it already."""
    if not path.endswith(VAR_FILE_SUFFIXES):
        return False
    own_texts = [
        files.read(file)
        for file in files.list_children(module)
        if file != path and file.endswith((".tf", ".tofu", ".tfvars"))
    ]
    if files.read(path) in own_texts:
        return False  # the module links to it, and passing it again would raise its precedence
    declared = {name for text in own_texts for name in _DECLARED.findall(text)}
    return not declared.isdisjoint(list_assigned(files, [path]))


def _name_file(relative: str, module: str) -> str:
    """Return what a path says beyond the module's own: `prod` for `env/backend-prod.hcl`."""
    own = {*module.split("/"), read_stack_names(module).environment}
    parts = re.split(r"[/.]", _EXTENSION.sub("", relative))
    names = []
    for part in parts:
        if part in own:
            continue
        name = ""
        for separator, word in re.findall(r"([_-]?)([^_-]+)", part):
            if not _FILLER.fullmatch(word):
                name += separator + word
        names.append(name.lstrip("_-"))
    return "-".join(name for name in dict.fromkeys(names) if name and name not in own)
