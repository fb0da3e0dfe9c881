"""Work out how a root module is planned: in which workspaces, and with which files.

A wrong guess hides a change or invents a deletion. So where the repository doesn't say, a stack
gets a doubt, and its result is Unknown until the inventory answers that.
"""

import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from typing import Any

from foretell.discovery.atlantis import ATLANTIS_FILE, AtlantisProject, read_projects
from foretell.discovery.layout import RepositoryLayout, is_skipped
from foretell.discovery.names import is_stage
from foretell.discovery.stack_files import StackFile, find_stack_files, list_assigned
from foretell.inventory.load.schema import DiscoveryModel
from foretell.terraform.graph.configuration import AUTO_VAR_FILE, CONFIGURATION_SUFFIXES
from foretell.terraform.graph.workspaces import WorkspaceUse, find_workspace_use
from foretell.terraform.plan.approval import DEFAULT_WORKSPACE
from foretell.text.paths import find_reachable, join, matches_any
from foretell.text.wording import join_names

_LOCAL_SOURCE = re.compile(r'\bsource"? *+[=:] *+"(\.\.?/[^"]*+)"')
_BACKEND = re.compile(r'\bbackend(?: ++"?\w++"? *+\{|" *+:)')
_LIST_WORKSPACES = "list its workspaces under `discovery.workspaces`"
_STATE_KEYS = ("workspace", "backendConfig", "backendFiles")


@dataclass(frozen=True, slots=True)
class StackQuestion:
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
    doubts: tuple[StackQuestion, ...] = ()


class RootModules:
    """The root modules of all revisions that aren't Terragrunt's, in `folders`."""

    def __init__(self, layout: RepositoryLayout, settings: DiscoveryModel) -> None:
        self._files, self._settings = layout.files, settings
        self._projects, self._problems = zip(
            *map(read_projects, self._files.revisions), strict=True
        )
        modules = {x for x in layout.root_modules if "modules" not in x.split("/")}
        modules = {folder for folder in modules if not is_skipped(f"{folder}/")}
        modules |= {folder for projects in self._projects for folder in projects}
        modules = {x for x in modules - layout.units.modules if self.list_revisions(x)}
        self.folders = sorted(x for x in modules if not matches_any(x, settings.exclude))
        self._stack_files = find_stack_files(layout.files, modules) if modules else {}

    def list_revisions(self, folder: str) -> list[int]:
        """Return the positions of the revisions in which a folder has code."""
        code = (x for x in self._files.list_children(folder) if x.endswith(CONFIGURATION_SUFFIXES))
        return sorted({position for file in code for position in self._files.list_revisions(file)})

    def list_variants(self, folder: str, revision: int) -> list[StackVariant]:
        """Return the states of a root module. Its first revision decides by which convention."""
        first = self.list_revisions(folder)[0]
        projects = self._projects[first].get(folder, ())
        if problem := self._problems[first]:
            question = f"How does Atlantis plan it? Foretell can't read {problem}."
            return [
                StackVariant(doubts=(StackQuestion(question, ("varFiles",), "correct that file"),))
            ]
        if any(project.options for project in projects):
            return [self._convert(folder, revision, project) for project in projects]
        listed = sorted({project.workspace for project in projects})
        for pattern, names in self._settings.workspaces.items():
            listed = names if fnmatchcase(folder, join(pattern)) else listed
        stack_files = self._select_files(folder, revision)
        variants = self._group_files(folder, stack_files)
        if listed and listed != [DEFAULT_WORKSPACE]:
            variants = _assign_workspaces(variants, listed, stack_files)
        elif not listed:
            variants = self._find_workspaces(folder, revision, variants, stack_files)
        if len({(x.workspace, x.backend_files) for x in variants}) == len(variants):
            return variants
        question = f"Where does each of {join_names([x.name for x in variants])} have its state?"
        return _add_doubt(variants, StackQuestion(question, _STATE_KEYS, _LIST_WORKSPACES))

    def _convert(self, folder: str, revision: int, project: AtlantisProject) -> StackVariant:
        def list_values(option: str) -> list[str]:
            return [value for name, value in project.options if name == option]

        backend = list_values("backend-config")
        own = {join(folder, f"env/{project.workspace}.tfvars")}  # Atlantis always passes it
        var_files = [join(folder, name) for name in list_values("var-file")]
        var_files += own.intersection(self._files.revisions[revision].files).difference(var_files)
        question = f"Which values does its workflow in {ATLANTIS_FILE} compute?"
        is_unclear = any("$" in value for _, value in project.options)
        return StackVariant(
            project.name,
            project.workspace,
            tuple(var_files),
            tuple(join(folder, entry) for entry in backend if "=" not in entry),
            tuple(entry.partition("=")[::2] for entry in backend if "=" in entry),
            tuple(entry.partition("=")[::2] for entry in list_values("var")),
            (StackQuestion(question, ("varFiles", "vars", "backendConfig")),) if is_unclear else (),
        )

    def _select_files(self, folder: str, revision: int) -> list[StackFile]:
        has_backend = any(map(_BACKEND.search, self._read_code(folder, revision).values()))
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
        names = sorted({file.name for file in stack_files} - {""})
        variants = [_make_variant(name, stack_files) for name in names or [""]]
        own = {name: [file for file in stack_files if file.name == name] for name in names}
        unclear = [x.path for n in own if not self._is_clear(folder, n, own) for x in own[n]]
        question = f"In which environments is it planned with {join_names(unclear)}?"
        answer = "list the files under `discovery.exclude` or `discovery.sharedValues`"
        return (
            _add_doubt(variants, StackQuestion(question, ("varFiles",), answer))
            if unclear
            else variants
        )

    def _is_clear(self, folder: str, name: str, own: Mapping[str, Sequence[StackFile]]) -> bool:
        """Return whether a name is that of an environment which has all of its files."""
        kinds = {file.is_backend for files in own.values() for file in files}
        if True in kinds:
            return {file.is_backend for file in own[name]} == kinds
        assigned = list_assigned(self._files, (file.path for file in own[name]))
        if len(own) == 1:  # a file that overrides `terraform.tfvars` may be optional
            automatic = filter(_is_automatic, self._files.list_children(folder))
            return assigned.isdisjoint(list_assigned(self._files, automatic))
        # Environments set the same variables. `prod` may be a layer below `prod-eu`.
        others = (file.path for other in own if other != name for file in own[other])
        is_alike = is_stage(name) or not assigned.isdisjoint(list_assigned(self._files, others))
        return is_alike and not any(other.startswith(f"{name}-") for other in own)

    def _find_workspaces(
        self, folder: str, revision: int, variants: list[StackVariant], files: Sequence[StackFile]
    ) -> list[StackVariant]:
        """Give the variants their workspaces. A change of the code can't remove one."""
        old = self._read_workspaces(folder, self.list_revisions(folder)[0])
        if old is None:
            return variants
        names = old.names | (self._read_workspaces(folder, revision) or old).names
        known = f", besides {join_names(sorted(names))}" if names else ""
        question = f"It uses `terraform.workspace`. Which workspaces does it have{known}?"
        unclear = _add_doubt(variants, StackQuestion(question, ("workspace",), _LIST_WORKSPACES))
        if not any(file.name for file in self._stack_files.get(folder, ())):
            named = _assign_workspaces(variants, sorted(names), files)
            return named if old.are_all else [*(x for x in named if x.name), *unclear]
        if all(x.name and x.backend_files for x in variants) and names <= {DEFAULT_WORKSPACE}:
            return variants if names else unclear  # other workspaces are temporary copies
        from_files = {variant.name for variant in variants}
        if "" in from_files or not names - {DEFAULT_WORKSPACE} <= from_files:
            return unclear
        return [replace(variant, workspace=variant.name) for variant in variants]

    def _read_workspaces(self, folder: str, revision: int) -> WorkspaceUse | None:
        """A called module's names don't count, because other stacks call it too."""

        def list_sources(module: str) -> list[str]:
            texts = self._read_code(module, revision).values()
            return [join(module, path) for text in texts for path in _LOCAL_SOURCE.findall(text)]

        code = self._read_code(folder, revision)
        if use := find_workspace_use(code):
            return use
        modules = find_reachable(folder, list_sources)
        is_used = any(find_workspace_use(self._read_code(module, revision)) for module in modules)
        if any(file.name for file in self._stack_files.get(folder, ())):
            is_used |= any("workspace_key_prefix" in text for text in code.values())
        return WorkspaceUse() if is_used else None

    def _read_code(self, folder: str, revision: int) -> dict[str, str]:
        tree = self._files.revisions[revision]
        return {
            posixpath.basename(path): (tree.read(path) or b"").decode("utf-8-sig", "replace")
            for path in self._files.list_children(folder)
            if path in tree.files and (path.endswith(CONFIGURATION_SUFFIXES) or _is_automatic(path))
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


def _is_automatic(path: str) -> bool:
    return bool(AUTO_VAR_FILE.search(posixpath.basename(path)))


def _make_variant(name: str, stack_files: Sequence[StackFile]) -> StackVariant:
    """Return an environment with its own files, after those that it shares with others."""
    files = [x for x in stack_files if x.name in ("", name)]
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
            variant = replace(variant, doubts=(StackQuestion(question, ("varFiles",)),))
        name = "" if workspace == DEFAULT_WORKSPACE else workspace
        assigned.append(replace(variant, name=name, workspace=workspace))
    return assigned


def _add_doubt(variants: Sequence[StackVariant], doubt: StackQuestion) -> list[StackVariant]:
    return [replace(variant, doubts=(*variant.doubts, doubt)) for variant in variants]
