"""Match variables files and backend files to Terraform root modules and environments.

    db/main.tf
    db/common.tfvars           variables for db, in all environments
    db/env/backend-prod.hcl    backend for db, in prod
    dns/main.tf
    vars/dns/prod.tfvars       variables for dns, in prod, if dns declares one of them
    vars/backend.tfvars        backend for db and dns, in all environments

A file's *scope* is the nearest parent directory that is or contains a root module: `db` for the
files in it, and the repository root for those in `vars`. Only modules in its scope can use a file.
A file is *shared* if it's outside of a module, and isn't named after it. If the module has backend
files of its own, shared ones neither override them nor add environments.
"""

import posixpath
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence

from foretell.discovery.names import is_stage, read_stack_names
from foretell.discovery.scan.layout import is_skipped_for_terraform
from foretell.frozen import Frozen, replace
from foretell.kubernetes.sources.files.both_revisions import RepositoryFiles
from foretell.terraform.names import AUTO_VAR_FILE, CONFIGURATION_SUFFIXES, VAR_FILE_SUFFIXES
from foretell.text.paths import list_parents

# `prod.hcl` or `backend/prod.conf`. The bound limits backtracking on untrusted paths.
_MAY_BE_BACKEND = re.compile(r"\.hcl$|backend.{0,100}\.(?:conf|config|tfvars|tfvars\.json)$")
_EXTENSION = re.compile(r"(?:\.\w++\.tfbackend|(?:\.auto)?\.tfvars(?:\.json)?|\.\w++)$")
"""Includes compound extensions, as in `prod.s3.tfbackend` and `prod.auto.tfvars.json`."""
_WORD_SEPARATOR = re.compile(r"[/._-]")
_GENERIC_WORD = re.compile(
    r"backends?|conf|configs?|envs?|environments?|inputs|main|params|remote|secrets?|settings"
    r"|base|common|defaults|global|shared"
    r"|stages|state|terraform|tf|tfvars|values|variables|vars|workspaces?|s3|gcs|azurerm"
)
"""Words in a path that aren't part of an environment's name."""
_LOCATION_KEYS = {"address", "bucket", "conn_str", "key", "path", "prefix", "storage_account_name"}
"""Backend settings that locate a state."""
_EXAMPLE = re.compile(r"(?i)(?:^|[._-])(?:example|sample|template|dist)s?[._-]")
_ASSIGNED = re.compile(r'(?m)^(?:([\w-]++) *+=|[ \t{]{1,4}"([\w-]++)" *+:)')
"""A top-level `size =` in HCL (group 1), or a JSON `"size":` indented by at most four (group 2)."""
_BACKEND_BODY = re.compile(r'\bbackend ++"?\w++"? *+\{((?>[^{}]++|\{[^{}]*+\})*+)')
"""The inside of `backend "s3" { … }`, with one level of nested braces."""
_NONEMPTY_SETTING = re.compile(r'(?m)^[ \t]*+(\w++) *+= *+"[^"]')
_DECLARED = re.compile(r'(?m)^variable ++"?([\w-]++)')


class StackFile(Frozen):
    """A file that may be passed to a root module. An empty `environment` means all of them.

    A file such as `backend.tfvars` can be for the backend and set variables too.
    """

    path: str
    environment: str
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
    scopes = {*modules, *modules_below}

    files_by_module = defaultdict(list)
    shared_by_module = defaultdict(list)
    for path in sorted(files.files):
        is_backend = _is_backend_file(files, path)
        is_input = is_backend or path.endswith(VAR_FILE_SUFFIXES)
        if (
            not is_input
            or is_skipped_for_terraform(path)
            or _EXAMPLE.search(posixpath.basename(path))
        ):
            continue
        scope = next((parent for parent in list_parents(path) if parent in scopes), None)
        if scope is None or _is_already_used(files, path, scope):
            continue

        stem = _EXTENSION.sub("", posixpath.relpath(path, scope or "."))
        users = [scope] if scope in modules else _select_modules(modules_below[scope], stem)
        for module in users:
            is_local_var_file = module == scope and not is_backend
            sets_variables = is_local_var_file or _sets_variable(files, path, module)
            if sets_variables or is_backend:
                file = StackFile(path, _read_environment(stem, module), is_backend, sets_variables)
                is_own = module == scope or _has_words(stem, posixpath.basename(module))
                if is_own or not file.environment:
                    files_by_module[module].append(file)
                else:
                    shared_by_module[module].append(file)

    for module, shared in shared_by_module.items():
        own = files_by_module[module]
        selected = [*own, *_select_shared(files, module, shared, own)]
        files_by_module[module] = sorted(selected, key=lambda file: file.path)
    return files_by_module


def _select_shared(
    files: RepositoryFiles, module: str, shared: Sequence[StackFile], own: Sequence[StackFile]
) -> Iterator[StackFile]:
    """Yield the shared files that a module may need in addition to its own ones."""
    backends = [file for file in own if file.is_backend and file.environment]
    environments = {file.environment for file in backends}
    has_variables = any(file.environment and file.sets_variables for file in own)

    for file, short_name in zip(shared, _name_environments(shared), strict=True):
        has_counterpart = any(other.environment == file.environment for other in own)
        name = file.environment if has_counterpart else short_name
        adds_environment = bool(environments) and name not in environments
        if file.is_backend:
            settings = list_assigned(files, (backend.path for backend in backends))
            # A file in `backends/` may override the module's defaults, unlike one in `scripts/`.
            if name != file.environment:
                settings |= _list_backend_settings(files, module, own)
            conflicts = settings & list_assigned(files, [file.path]) & _LOCATION_KEYS
            is_needed = not (adds_environment or conflicts)
        else:
            is_needed = not (adds_environment and has_variables)

        if is_needed:
            yield replace(file, environment=name)


def _name_environments(shared: Sequence[StackFile]) -> list[str]:
    """Name `scripts/prod.tfvars` just `prod`, unless directories distinguish it from another."""
    stems = (_EXTENSION.sub("", posixpath.basename(file.path)) for file in shared)
    names = [_read_environment(stem, "") for stem in stems]
    roles = {(name, file.is_backend) for file, name in zip(shared, names, strict=True)}
    if len(roles) == len(shared) and all(map(is_stage, names)):
        return names
    return [file.environment for file in shared]


def _list_backend_settings(
    files: RepositoryFiles, module: str, own: Sequence[StackFile]
) -> set[str]:
    """Return the settings in a module's backend block and in its own backend files."""
    settings = list_assigned(files, (file.path for file in own if file.is_backend))
    for path in files.list_children(module):
        if path.endswith(CONFIGURATION_SUFFIXES):
            for body in _BACKEND_BODY.findall(files.read(path)):
                settings.update(_NONEMPTY_SETTING.findall(body))
    return settings


def list_assigned(files: RepositoryFiles, paths: Iterable[str]) -> set[str]:
    """Return the names of the variables that these files set, in any revision."""
    return {hcl or json for path in paths for hcl, json in _ASSIGNED.findall(files.read(path))}


def _is_already_used(files: RepositoryFiles, path: str, scope: str) -> bool:
    """Return whether a file belongs to another module, or Terraform loads it automatically.

    In the scope `db`, examples are `db/modules/user/prod.tfvars` and `db/terraform.tfvars`.
    But `db/eu/terraform.tfvars` has no code next to it, so it must be passed.
    """
    directory, name = posixpath.split(path)
    has_code = any(file.endswith(CONFIGURATION_SUFFIXES) for file in files.list_children(directory))
    return has_code and (directory != scope or bool(AUTO_VAR_FILE.search(name)))


def _is_backend_file(files: RepositoryFiles, path: str) -> bool:
    if _MAY_BE_BACKEND.search(path):
        # The name isn't enough: `nginx/backend.conf` has nothing to do with Terraform.
        return not _LOCATION_KEYS.isdisjoint(list_assigned(files, [path]))
    return path.endswith(".tfbackend")


def _select_modules(modules: list[str], stem: str) -> Iterator[str]:
    """Narrow the modules down by the module name and the stage in a file's path, if it has any.

    >>> list(_select_modules(["dev/dns", "prod/db", "prod/dns"], "vars/dns/prod"))
    ['prod/dns']
    """
    named_modules = [module for module in modules if _has_words(stem, posixpath.basename(module))]
    environments = {
        module: read_stack_names(module).environment for module in named_modules or modules
    }
    stages = set(filter(is_stage, _WORD_SEPARATOR.split(stem)))
    # `prod.tfvars` fits both `prod-eu` and `prod-us`, but `prod-eu.tfvars` fits only the first.
    names_region = any(
        _WORD_SEPARATOR.search(name) and _has_words(stem, name) for name in environments.values()
    )

    for module, environment in environments.items():
        required = environment if names_region else _WORD_SEPARATOR.split(environment)[0]
        if not stages or not environment or _has_words(stem, required):
            yield module


def _has_words(text: str, words: str) -> bool:
    """Search for whole words, with any separators: `db` is in `main_db`, but not in `mongodb`."""
    return _WORD_SEPARATOR.sub("-", f"-{words}-") in _WORD_SEPARATOR.sub("-", f"-{text}-")


def _sets_variable(files: RepositoryFiles, path: str, module: str) -> bool:
    """Return whether a file sets a variable of the module, and isn't loaded by it already."""
    if not path.endswith(VAR_FILE_SUFFIXES):
        return False
    module_texts = [
        files.read(file)
        for file in files.list_children(module)
        if file != path and file.endswith((".tf", ".tofu", ".tfvars"))
    ]
    if files.read(path) in module_texts:
        return False  # symlinked into the module: passing it again would raise its precedence
    declared = {name for text in module_texts for name in _DECLARED.findall(text)}
    return not declared.isdisjoint(list_assigned(files, [path]))


def _read_environment(stem: str, module: str) -> str:
    """Return a file's path without generic words, repetitions and names from the module's path.

    >>> [_read_environment(stem, "db") for stem in ("env/backend-prod", "db/prod/eu_1", "common")]
    ['prod', 'prod-eu_1', '']
    """
    module_names = {*module.split("/"), read_stack_names(module).environment}
    names = []
    for segment in re.split(r"[/.]", stem):
        if segment in module_names:
            continue
        # Each word keeps the separator in front of it, so `backend-eu_1` becomes `eu_1`.
        words = re.findall(r"([_-]?)([^_-]+)", segment)
        kept = [separator + word for separator, word in words if not _GENERIC_WORD.fullmatch(word)]
        name = "".join(kept).lstrip("_-")
        if name and name not in module_names and name not in names:
            names.append(name)
    return "-".join(names)
