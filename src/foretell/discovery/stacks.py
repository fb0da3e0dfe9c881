"""Work out how a root module is planned: in which workspaces, and with which files.

A wrong guess hides a change or invents a deletion. So where the repository doesn't say, a stack
gets a doubt, and its result is Unknown until the inventory answers that.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from typing import Any

from foretell.discovery.atlantis import ATLANTIS_FILE, AtlantisProject, read_projects
from foretell.discovery.layout import RepositoryLayout, is_skipped
from foretell.discovery.names import is_shared, is_stage
from foretell.discovery.stack_files import StackFile, find_stack_files, list_assigned
from foretell.errors import InvalidRequest
from foretell.inventory.load.schema import DiscoveryModel
from foretell.terraform.graph.configuration import AUTO_VAR_FILE, CONFIGURATION_SUFFIXES
from foretell.terraform.graph.workspaces import find_workspace_use
from foretell.terraform.plan.approval import DEFAULT_WORKSPACE
from foretell.text.paths import find_reachable, join, list_parents, matches_any
from foretell.text.wording import join_names

_LOCAL_SOURCE = re.compile(r'\bsource"? *+[=:] *+"(\.\.?/[^"]*+)"')
_BACKEND = re.compile(r'\bbackend(?: ++"?\w++"? *+\{|" *+:)')
_SCRIPTS = ("Makefile", "*.sh", "scripts/*.sh", ".github/workflows/*", ".gitlab-ci.yml")
_SELECTS_WORKSPACE = re.compile(rb"workspace_key_prefix|workspace ++select|TF_WORKSPACE\b")
_STATE_KEYS = ("workspace", "backendConfig", "backendFiles")


@dataclass(frozen=True, slots=True)
class Doubt:
    """What the repository doesn't say. Each of the agent's config `keys` would answer it."""

    question: str
    keys: tuple[str, ...]
    other_answer: str = ""


@dataclass(frozen=True, slots=True)
class StackVariant:
    """One state of a root module. `name` tells it from the others, and may be ""."""

    name: str = ""
    workspace: str | None = None
    var_files: tuple[str, ...] = ()
    backend_files: tuple[str, ...] = ()
    backend_values: tuple[tuple[str, str], ...] = ()
    values: tuple[tuple[str, str], ...] = ()
    doubts: tuple[Doubt, ...] = ()


@dataclass(slots=True)
class _Workspaces:
    """The workspaces that the code names. With `are_all`, there are no others."""

    is_used: bool = False
    names: set[str] = field(default_factory=set)
    are_all: bool = False


class RootModules:
    """The root modules of all revisions that aren't Terragrunt's, in `folders`."""

    def __init__(self, layout: RepositoryLayout, settings: DiscoveryModel) -> None:
        self._files, self._settings = layout.files, settings
        self._doubts: tuple[Doubt, ...] = ()
        self._projects = [self._read_projects(x) for x in range(len(layout.files.revisions))]
        modules = {
            folder
            for folder in layout.root_modules
            if "modules" not in folder.split("/") and not is_skipped(f"{folder}/")
        }
        # A module that others call isn't applied on its own, unless it has a state.
        modules -= {
            called
            for folder in modules
            for revision in self.list_revisions(folder)
            for called in self._list_called(folder, revision)
            if self.list_revisions(called)[:1] == [revision]
            if not self._has_backend(called, revision)
        }
        modules |= {folder for projects in self._projects for folder in projects}
        modules = {x for x in modules - layout.units.modules if self.list_revisions(x)}
        self.folders = sorted(x for x in modules if not matches_any(x, settings.exclude))
        self._stack_files = find_stack_files(layout.files, modules) if modules else {}

    def _read_projects(self, revision: int) -> Mapping[str, Sequence[AtlantisProject]]:
        try:
            return read_projects(self._files.revisions[revision])
        except InvalidRequest as error:
            question = f"How does Atlantis plan it? Foretell can't read {error.message}."
            self._doubts = (Doubt(question, ("varFiles", *_STATE_KEYS), "correct that file"),)
            return {}

    def list_revisions(self, folder: str) -> list[int]:
        """Return the positions of the revisions in which a folder has code."""
        code = (x for x in self._files.list_children(folder) if x.endswith(CONFIGURATION_SUFFIXES))
        return sorted({position for file in code for position in self._files.list_revisions(file)})

    def list_variants(self, folder: str, revision: int) -> list[StackVariant]:
        """Return the states of a root module. Its first revision decides by which convention."""
        first = self.list_revisions(folder)[0]
        projects = self._projects[first].get(folder, ())
        if any(project.options for project in projects):
            return [self._convert_project(folder, revision, x, len(projects)) for x in projects]
        listed = [project.workspace for project in projects]
        for pattern, names in self._settings.workspaces.items():
            listed = names if fnmatchcase(folder, join(pattern)) else listed
        stack_files = self._select_files(folder, revision)
        variants = self._group_files(folder, stack_files)
        if listed and listed != [DEFAULT_WORKSPACE]:
            variants = _assign_workspaces(variants, listed, stack_files)
        elif not listed:
            variants = self._find_workspaces(folder, variants, stack_files, first, revision)
        doubts = (*self._doubts, *_ask_about_states(variants))
        return [replace(variant, doubts=(*variant.doubts, *doubts)) for variant in variants]

    def _convert_project(
        self, folder: str, revision: int, project: AtlantisProject, count: int
    ) -> StackVariant:
        def list_values(option: str) -> list[str]:
            return [value for name, value in project.options if name == option]

        backend = list_values("backend-config")
        own = {join(folder, f"env/{project.workspace}.tfvars")}  # Atlantis always passes it
        var_files = [join(folder, name) for name in list_values("var-file")]
        var_files += own.intersection(self._files.revisions[revision].files).difference(var_files)
        question = f"Which values does its workflow in {ATLANTIS_FILE} compute?"
        is_unclear = any("$" in value for _, value in project.options)
        name = project.workspace if project.workspace != DEFAULT_WORKSPACE else ""
        if not name and count > 1:
            name = project.name
        return StackVariant(
            name,
            project.workspace,
            tuple(var_files),
            tuple(join(folder, entry) for entry in backend if "=" not in entry),
            tuple(entry.partition("=")[::2] for entry in backend if "=" in entry),
            tuple(entry.partition("=")[::2] for entry in list_values("var")),
            (Doubt(question, ("varFiles", "vars", "backendConfig")),) if is_unclear else (),
        )

    def _select_files(self, folder: str, revision: int) -> list[StackFile]:
        has_backend = self._has_backend(folder, revision)
        shared = [pattern for pattern, answer in self._settings.shared_values.items() if answer]
        return [
            replace(file, name="") if matches_any(file.path, shared) else file
            for file in self._stack_files.get(folder, ())
            if file.path in self._files.revisions[revision].files
            if has_backend or not file.is_backend
            if not matches_any(file.path, self._settings.exclude)
        ]

    def _group_files(self, folder: str, stack_files: Sequence[StackFile]) -> list[StackVariant]:
        """Return a variant for each environment that has files, or else one for the folder."""
        names = {file.name for file in stack_files} - {""}
        # `prod` is only a layer if there is `prod-eu`, unless it has a state of its own.
        states = {file.name for file in stack_files if file.is_backend}
        names -= {x for x in names - states if any(other.startswith(f"{x}-") for other in names)}
        variants = [_make_variant(name, stack_files) for name in sorted(names) or [""]]
        doubts = tuple(self._ask_about_files(folder, variants, stack_files))
        return [replace(variant, doubts=doubts) for variant in variants]

    def _ask_about_files(
        self, folder: str, variants: Sequence[StackVariant], stack_files: Sequence[StackFile]
    ) -> Iterator[Doubt]:
        """Ask about files that may not be environments, and about environments that lack one."""
        own = {
            variant.name: [x for x in stack_files if x.name and x.name == variant.name]
            for variant in variants
        }
        assigned = {
            name: list_assigned(self._files, (x.path for x in files if not x.is_backend))
            for name, files in own.items()
        }
        children = self._files.list_children(folder)
        automatic = list_assigned(
            self._files, (x for x in children if AUTO_VAR_FILE.search(posixpath.basename(x)))
        )
        has_backends = any(file.is_backend for files in own.values() for file in files)
        has_var_files = any(not file.is_backend for files in own.values() for file in files)
        unclear = []
        for name, files in own.items():
            # Environments set the same variables. A single file that overrides some is optional.
            others = set[str]().union(*(assigned[other] for other in own if other != name))
            is_environment = is_stage(name) or not assigned[name].isdisjoint(others)
            is_clear = is_environment if len(own) > 1 else assigned[name].isdisjoint(automatic)
            if has_backends:
                is_clear = len({file.is_backend for file in files}) == 1 + has_var_files
            unclear += [] if is_clear else [file.path for file in files]
        if unclear:
            question = f"In which environments is it planned with {join_names(unclear)}?"
            answer = "list the files under `discovery.exclude` or `discovery.sharedValues`"
            yield Doubt(question, ("varFiles",), answer)

    def _find_workspaces(
        self,
        folder: str,
        variants: list[StackVariant],
        stack_files: Sequence[StackFile],
        first: int,
        revision: int,
    ) -> list[StackVariant]:
        """Give the variants their workspaces. A change of the code can't remove one."""
        old, new = (self._read_workspaces(folder, position) for position in (first, revision))
        if not old.is_used:
            return variants
        names, from_files = old.names | new.names, {x.name for x in variants if x.name}
        has_own_backends = bool(from_files) and all(x.backend_files for x in variants)
        if has_own_backends and names == {DEFAULT_WORKSPACE}:  # the others are temporary copies
            return variants
        if (
            from_files
            and names - {DEFAULT_WORKSPACE} <= from_files
            and (names or not has_own_backends)
        ):
            return [replace(variant, workspace=variant.name) for variant in variants]
        known = f", besides {join_names(sorted(names))}" if names and not from_files else ""
        question = f"It uses `terraform.workspace`. Which workspaces does it have{known}?"
        doubt = Doubt(question, ("workspace",), "list them under `discovery.workspaces`")
        unclear = [replace(variant, doubts=(*variant.doubts, doubt)) for variant in variants]
        if from_files:
            return unclear
        named = _assign_workspaces(variants, sorted(names), stack_files)
        return named if old.are_all else [*(x for x in named if x.name), *unclear]

    def _read_workspaces(self, folder: str, revision: int) -> _Workspaces:
        files, code = self._files, self._read_code(folder, revision)
        states = {*map(posixpath.basename, files.find(join(folder, "terraform.tfstate.d/*")))}
        if states:
            has_default = join(folder, "terraform.tfstate") in files.files
            return _Workspaces(True, states | ({DEFAULT_WORKSPACE} if has_default else set()), True)
        if use := find_workspace_use(code):
            required = {name for name in use.required if not _is_fallback(name)}
            for pattern in (join(folder, name) for name in use.files):
                start, _, end = pattern.partition("*")
                paths = files.revisions[revision].files.intersection(files.find(pattern))
                required |= {path.removeprefix(start).removesuffix(end) for path in paths}
            optional = {name for name in use.named if not _is_fallback(name)}
            return _Workspaces(True, required or optional, bool(required))
        modules = self._list_called(folder, revision)
        is_used = any(find_workspace_use(self._read_code(module, revision)) for module in modules)
        named = [file for file in self._stack_files.get(folder, ()) if file.name]
        has_environments = bool(named) and not any(file.is_backend for file in named)
        return _Workspaces(
            is_used or (has_environments and self._selects_workspaces(folder, revision))
        )

    def _selects_workspaces(self, folder: str, revision: int) -> bool:
        """Return whether the backend, or a script in or above the folder, is for workspaces."""
        files, folders = self._files, (folder, *list_parents(folder))
        scripts = (x for up in folders for name in _SCRIPTS for x in files.find(join(up, name)))
        texts = (
            files.revisions[revision].read(x) or b""
            for x in (*files.find(join(folder, "*.tf")), *scripts)
        )
        return any(map(_SELECTS_WORKSPACE.search, texts))

    def _list_called(self, folder: str, revision: int) -> set[str]:
        def list_sources(module: str) -> list[str]:
            texts = self._read_code(module, revision).values()
            return [join(module, path) for text in texts for path in _LOCAL_SOURCE.findall(text)]

        return find_reachable(folder, list_sources) - {folder}

    def _has_backend(self, folder: str, revision: int) -> bool:
        return any(map(_BACKEND.search, self._read_code(folder, revision).values()))

    def _read_code(self, folder: str, revision: int) -> dict[str, str]:
        tree = self._files.revisions[revision]
        return {
            posixpath.basename(path): (tree.read(path) or b"").decode("utf-8-sig", "replace")
            for path in self._files.list_children(folder)
            if path.endswith(CONFIGURATION_SUFFIXES)
            or AUTO_VAR_FILE.search(posixpath.basename(path))
            if path in tree.files
        }


def describe_variant(variant: StackVariant, folder: str) -> dict[str, Any]:
    """Return the variant's part of a resource's config. Paths are relative to `folder`."""

    def make_relative(paths: Sequence[str]) -> list[str]:
        return [posixpath.relpath(f"/{path}", f"/{folder}") for path in paths]

    return {
        "files": make_relative(variant.var_files),
        "workspace": variant.workspace,
        "vars": dict(variant.values),
        "backendFiles": make_relative(variant.backend_files),
        "backendConfig": dict(variant.backend_values),
    }


def _is_fallback(name: str) -> bool:
    return is_shared(name) and name != DEFAULT_WORKSPACE


def _make_variant(name: str, stack_files: Sequence[StackFile]) -> StackVariant:
    """Return an environment with its own files, after those that it shares with others."""
    files = [x for x in stack_files if not x.name or f"{name}-".startswith(f"{x.name}-")]
    files.sort(key=lambda file: (len(file.name), file.path.count("/")))
    return StackVariant(
        name,
        var_files=tuple(file.path for file in files if file.sets_variables),
        backend_files=tuple(file.path for file in files if file.is_backend),
    )


def _assign_workspaces(
    variants: Sequence[StackVariant], workspaces: Sequence[str], stack_files: Sequence[StackFile]
) -> list[StackVariant]:
    """Return a variant for each workspace, with the files that are named after it."""
    names = {variant.name for variant in variants} - {""}
    assigned = []
    for workspace in workspaces:
        matches = (name for name in names if f"-{workspace}".endswith(f"-{name}"))
        variant = _make_variant(max(matches, key=len, default=""), stack_files)
        if not variant.name and not names <= set(workspaces):
            question = f"Which variables files does its workspace {workspace} get?"
            variant = replace(variant, doubts=(Doubt(question, ("varFiles",)),))
        name = "" if workspace == DEFAULT_WORKSPACE else workspace
        assigned.append(replace(variant, name=name, workspace=workspace))
    return assigned


def _ask_about_states(variants: Sequence[StackVariant]) -> Iterator[Doubt]:
    states = {(variant.workspace, variant.backend_files) for variant in variants}
    if len(states) < len(variants):
        names = join_names([variant.name for variant in variants])
        question = f"Do {names} have their own workspaces or backends? They can't share one state."
        yield Doubt(question, _STATE_KEYS, "list the workspaces under `discovery.workspaces`")
