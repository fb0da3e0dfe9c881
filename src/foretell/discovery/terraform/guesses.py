"""Guess in which workspaces, and with which files, a root module is planned.

A wrong guess hides a change or invents a deletion. So where the repository doesn't say, a stack
is reported as ambiguous, and its result is Unknown until the inventory lists it.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from foretell.discovery.names import is_stage
from foretell.discovery.terraform.directories import StackDirectories, is_automatic
from foretell.discovery.terraform.files import StackFile, find_stack_files, list_assigned
from foretell.discovery.terraform.variants import STATE_KEYS, StackVariant
from foretell.terraform.graph.workspaces import WorkspaceUse, find_workspace_use
from foretell.terraform.plan.approval import DEFAULT_WORKSPACE
from foretell.text.globs import matches_any
from foretell.text.wording import join_names


class VariantGuesser:
    """Guesses for the root modules `modules`. It ignores the files that match `exclude`."""

    def __init__(
        self, directories: StackDirectories, modules: Collection[str], exclude: Sequence[str]
    ) -> None:
        self._directories, self._files, self._exclude = directories, directories.files, exclude
        self._stack_files = find_stack_files(directories.files, modules) if modules else {}

    def guess(self, directory: str, revision: int, workspaces: Sequence[str]) -> list[StackVariant]:
        """Return the states of a root module. `workspaces` is empty if they aren't known."""
        stack_files = self._select_files(directory, revision)
        variants = self._group_files(directory, stack_files)
        if not workspaces:
            variants = self._find_workspaces(directory, revision, variants, stack_files)
        elif list(workspaces) != [DEFAULT_WORKSPACE]:
            variants = _assign_workspaces(variants, workspaces, stack_files)
        if len({(x.workspace, x.backend_files) for x in variants}) == len(variants):
            return variants
        ambiguity = f"Where does each of {join_names([x.name for x in variants])} have its state?"
        return [variant.add_ambiguity(ambiguity, STATE_KEYS) for variant in variants]

    def _select_files(self, directory: str, revision: int) -> list[StackFile]:
        has_backend = self._directories.has_backend(directory, revision)
        selected = []
        for file in self._stack_files.get(directory, ()):
            exists = file.path in self._files.revisions[revision].files
            can_be_used = has_backend or not file.is_backend
            if exists and can_be_used and not matches_any(file.path, self._exclude):
                selected.append(file)
        return selected

    def _group_files(self, directory: str, stack_files: Sequence[StackFile]) -> list[StackVariant]:
        """Return a variant for each environment that has files, or else one for the directory."""
        names = sorted({file.name for file in stack_files} - {""})
        variants = [_make_variant(name, stack_files) for name in names or [""]]
        files_by_name = {name: [x for x in stack_files if x.name == name] for name in names}
        unclear_paths = []
        for name, files in files_by_name.items():
            if not self._is_clear(directory, name, files_by_name):
                unclear_paths += [file.path for file in files]
        if not unclear_paths:
            return variants
        ambiguity = f"In which environments is it planned with {join_names(unclear_paths)}?"
        return [variant.add_ambiguity(ambiguity, ("varFiles",)) for variant in variants]

    def _is_clear(
        self, directory: str, name: str, files_by_name: Mapping[str, Sequence[StackFile]]
    ) -> bool:
        """Return whether a name is that of an environment which has all of its files."""
        own_files, other_names = files_by_name[name], files_by_name.keys() - {name}
        other_files = [file for other in other_names for file in files_by_name[other]]
        all_files = (*own_files, *other_files)
        if any(file.is_backend for file in all_files):
            has_backend = any(file.is_backend for file in own_files)
            has_variables = any(not file.is_backend for file in own_files)
            needs_variables = any(not file.is_backend for file in all_files)
            return has_backend and (has_variables or not needs_variables)
        assigned = list_assigned(self._files, (file.path for file in own_files))
        if not other_names:  # a file that overrides `terraform.tfvars` may be optional
            automatic = filter(is_automatic, self._files.list_children(directory))
            return assigned.isdisjoint(list_assigned(self._files, automatic))
        if any(other.startswith(f"{name}-") for other in other_names):
            return False  # `prod` may be a layer below `prod-eu`
        # Environments set the same variables.
        assigned_by_others = list_assigned(self._files, (file.path for file in other_files))
        return is_stage(name) or not assigned.isdisjoint(assigned_by_others)

    def _find_workspaces(
        self,
        directory: str,
        revision: int,
        variants: list[StackVariant],
        files: Sequence[StackFile],
    ) -> list[StackVariant]:
        """Give the variants their workspaces, or an ambiguity if the code doesn't tell.

        A workspace that the base's code names still exists if the change stops naming it.
        """
        old_use = self._read_workspaces(directory, self._directories.list_revisions(directory)[0])
        if old_use is None:
            return variants  # the code doesn't use `terraform.workspace`
        new_use = self._read_workspaces(directory, revision) or old_use
        workspaces = old_use.names | new_use.names
        known = f", besides {join_names(sorted(workspaces))}" if workspaces else ""
        ambiguity = f"It uses `terraform.workspace`. Which workspaces does it have{known}?"
        unclear = [variant.add_ambiguity(ambiguity, ("workspace",)) for variant in variants]

        # Without files for environments, only the code can name the workspaces.
        if not self._has_files_by_environment(directory):
            assigned = _assign_workspaces(variants, sorted(workspaces), files)
            if old_use.are_all:
                return assigned
            return [variant for variant in assigned if variant.name] + unclear

        # If each environment has its own backend, they can all use the default workspace.
        if all(variant.name and variant.backend_files for variant in variants):
            if workspaces == {DEFAULT_WORKSPACE}:
                return variants
            if not workspaces:
                return unclear

        # Otherwise, each environment is a workspace, unless the code names one without files.
        environments = {variant.name for variant in variants}
        without_files = workspaces - environments - {DEFAULT_WORKSPACE}
        if "" in environments or without_files:
            return unclear
        return [replace(variant, workspace=variant.name) for variant in variants]

    def _read_workspaces(self, directory: str, revision: int) -> WorkspaceUse | None:
        """A called module's names don't count, because other stacks call it too."""
        code = self._directories.read_code(directory, revision)
        if use := find_workspace_use(code):
            return use
        for module in self._directories.find_modules(directory, revision):
            if find_workspace_use(self._directories.read_code(module, revision)):
                return WorkspaceUse()
        has_prefix = any("workspace_key_prefix" in text for text in code.values())
        return WorkspaceUse() if has_prefix and self._has_files_by_environment(directory) else None

    def _has_files_by_environment(self, directory: str) -> bool:
        return any(file.name for file in self._stack_files.get(directory, ()))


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
    has_unmatched_files = not names <= set(workspaces)
    assigned = []
    for workspace in workspaces:
        # The files of `prod` also fit the workspace `shop-prod`.
        matches = (name for name in names if f"-{workspace}".endswith(f"-{name}"))
        variant = _make_variant(max(matches, key=len, default=""), stack_files)
        if not variant.name and has_unmatched_files:
            ambiguity = f"Which variables files does its workspace {workspace} get?"
            variant = variant.add_ambiguity(ambiguity, ("varFiles",))
        name = "" if workspace == DEFAULT_WORKSPACE else workspace
        assigned.append(replace(variant, name=name, workspace=workspace))
    return assigned
