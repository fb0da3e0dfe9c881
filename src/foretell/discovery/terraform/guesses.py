"""Guess the Terraform workspaces and the files with which a root module is planned.

    db/
    ├── main.tf          uses `terraform.workspace`
    ├── common.tfvars
    ├── dev.tfvars       variant `dev`:  workspace dev,  common.tfvars and dev.tfvars
    └── prod.tfvars      variant `prod`: workspace prod, common.tfvars and prod.tfvars

Files are first grouped into one *variant* for each environment, which then gets a workspace.
A wrong guess would hide a change or invent a deletion. So a doubtful variant gets an *ambiguity*:
a note for the user, which makes its result Unknown until the inventory resolves it.
"""

from collections.abc import Collection, Mapping, Sequence, Set
from functools import cached_property

from foretell.discovery.names import is_stage
from foretell.discovery.terraform.directories import StackDirectories, is_automatic
from foretell.discovery.terraform.files import StackFile, find_stack_files, list_assigned
from foretell.discovery.terraform.variants import STATE_OPTIONS, StackVariant
from foretell.frozen import replace
from foretell.kubernetes.sources.files.both_revisions import RevisionIndex
from foretell.terraform.graph.workspaces import WorkspaceUse, find_workspace_use
from foretell.terraform.names import DEFAULT_WORKSPACE
from foretell.text.globs import matches_any
from foretell.text.wording import join_names

_NO_ENVIRONMENT = ""
"""The name of a variant that is for no particular environment, and uses the default workspace."""


class VariantGuesser:
    """Guesses for the root modules `modules`. It ignores the files that match `exclude`."""

    def __init__(
        self, directories: StackDirectories, modules: Collection[str], exclude: Sequence[str]
    ) -> None:
        self._directories = directories
        self._files = directories.files
        self._modules = modules
        self._exclude = exclude

    def guess(
        self, directory: str, revision: RevisionIndex, atlantis_workspaces: Sequence[str]
    ) -> list[StackVariant]:
        """Return a module's variants. Workspaces in `atlantis.yaml` override those in its code."""
        files = self._select_files(directory, revision)
        if not atlantis_workspaces:
            variants = self._guess_without_atlantis(directory, revision, files)
        elif list(atlantis_workspaces) == [DEFAULT_WORKSPACE]:
            variants = self._group_by_environment(directory, files)
        else:
            variants = _group_by_workspace(atlantis_workspaces, files)

        # Without workspaces or backend files, `dev.tfvars` and `prod.tfvars` would share a state.
        states = {(variant.workspace, variant.backend_files) for variant in variants}
        if len(states) == len(variants):
            return variants
        names = join_names([variant.name for variant in variants])
        text = f"Without separate workspaces or backend settings, {names} may share a state."
        return [variant.with_ambiguity(text, resolved_by=STATE_OPTIONS) for variant in variants]

    @cached_property
    def _files_by_module(self) -> Mapping[str, list[StackFile]]:
        return find_stack_files(self._files, self._modules) if self._modules else {}

    def _select_files(self, directory: str, revision: RevisionIndex) -> list[StackFile]:
        has_backend = self._directories.has_backend(directory, revision)
        selected = []
        for file in self._files_by_module.get(directory, ()):
            exists = file.path in self._files.revisions[revision].files
            can_be_used = has_backend or not file.is_backend
            if exists and can_be_used and not matches_any(file.path, self._exclude):
                selected.append(file)
        return selected

    def _group_by_environment(
        self, directory: str, files: Sequence[StackFile]
    ) -> list[StackVariant]:
        """Return a variant for each environment that has files, or else a single unnamed one."""
        environments = _list_environments(files)
        variants = [_make_variant(name, files) for name in environments or [_NO_ENVIRONMENT]]

        unclear_paths = []
        for name in environments:
            if not self._is_complete_environment(directory, name, files):
                unclear_paths += [file.path for file in files if file.environment == name]
        if not unclear_paths:
            return variants
        text = f"The environments that use {join_names(unclear_paths)} are unknown."
        return [variant.with_ambiguity(text, resolved_by=("varFiles",)) for variant in variants]

    def _is_complete_environment(
        self, directory: str, name: str, files: Sequence[StackFile]
    ) -> bool:
        """Return whether `name` is clearly an environment. The first rule that applies decides."""
        named_files = [file for file in files if file.environment]
        own_files = [file for file in named_files if file.environment == name]
        other_files = [file for file in named_files if file.environment != name]

        # Backend and variables files must pair up, unlike `backend-prod.hcl` and `live.tfvars`.
        if any(file.is_backend for file in named_files):
            has_backend = any(file.is_backend for file in own_files)
            has_variables = any(not file.is_backend for file in own_files)
            needs_variables = any(not file.is_backend for file in named_files)
            return has_backend and (has_variables or not needs_variables)

        # A single `local.tfvars` may be optional if it overrides values of `terraform.tfvars`.
        variables = list_assigned(self._files, (file.path for file in own_files))
        if not other_files:
            automatic = filter(is_automatic, self._files.list_children(directory))
            return variables.isdisjoint(list_assigned(self._files, automatic))

        # `prod.tfvars` may only hold the defaults for `prod-eu.tfvars`.
        if any(file.environment.startswith(f"{name}-") for file in other_files):
            return False

        # Environments (`eu`, `us`) have variables in common, whereas topics (`dns`, `tags`) don't.
        other_variables = list_assigned(self._files, (file.path for file in other_files))
        return is_stage(name) or not variables.isdisjoint(other_variables)

    def _guess_without_atlantis(
        self, directory: str, revision: RevisionIndex, files: Sequence[StackFile]
    ) -> list[StackVariant]:
        variants = self._group_by_environment(directory, files)

        # Editing the code deletes no workspace. So the oldest revision determines whether the
        # module uses workspaces, and a pull request can only add names.
        oldest = min(self._directories.list_revisions(directory))
        old_use = self._read_workspace_use(directory, oldest)
        if old_use is None:
            return variants
        new_use = self._read_workspace_use(directory, revision) or old_use
        names_in_code = old_use.names | new_use.names
        if self._has_environment_files(directory):
            return _assign_workspaces(variants, names_in_code)

        # Only the code has names. The keys of `local.sizes[terraform.workspace]` are all possible
        # workspaces, whereas `terraform.workspace == "prod"` leaves the others open.
        by_workspace = _group_by_workspace(sorted(names_in_code), files)
        if old_use.is_exhaustive:
            return by_workspace
        non_default = [variant for variant in by_workspace if variant.name != _NO_ENVIRONMENT]
        return non_default + _flag_unknown_workspaces(variants, names_in_code)

    def _read_workspace_use(self, directory: str, revision: RevisionIndex) -> WorkspaceUse | None:
        """Return None if a module doesn't use workspaces. It can use them without naming any."""
        code = self._directories.read_code(directory, revision)
        if use := find_workspace_use(code):
            return use

        # Ignore the names in a called module such as `../lib`, because other stacks call it too.
        for module in self._directories.find_modules(directory, revision):
            if find_workspace_use(self._directories.read_code(module, revision)):
                return WorkspaceUse(names=frozenset())

        # This setting of the S3 backend only affects workspaces other than `default`.
        has_prefix = any("workspace_key_prefix" in text for text in code.values())
        if has_prefix and self._has_environment_files(directory):
            return WorkspaceUse(names=frozenset())
        return None

    def _has_environment_files(self, directory: str) -> bool:
        """Check all revisions, so that adding a first `qa.tfvars` removes no workspace."""
        return any(file.environment for file in self._files_by_module.get(directory, ()))


def _assign_workspaces(variants: list[StackVariant], names_in_code: Set[str]) -> list[StackVariant]:
    """Give each environment the workspace of the same name, unless there is reason for doubt."""
    # Environments with backend files, like `dev.s3.tfbackend`, may all use the default workspace.
    if all(variant.name and variant.backend_files for variant in variants):
        if names_in_code == {DEFAULT_WORKSPACE}:
            return variants
        if not names_in_code:
            return _flag_unknown_workspaces(variants, names_in_code)

    # `prod.tfvars` is for the workspace `prod`, provided that every workspace has such a file.
    environments = {variant.name for variant in variants if variant.name}
    if environments and names_in_code <= {*environments, DEFAULT_WORKSPACE}:
        return [replace(variant, workspace=variant.name) for variant in variants]
    return _flag_unknown_workspaces(variants, names_in_code)


def _flag_unknown_workspaces(variants: list[StackVariant], known: Set[str]) -> list[StackVariant]:
    besides = f", besides {join_names(sorted(known))}" if known else ""
    text = f"It uses `terraform.workspace`, and its workspaces are unknown{besides}."
    return [variant.with_ambiguity(text, resolved_by=("workspace",)) for variant in variants]


def _list_environments(files: Sequence[StackFile]) -> list[str]:
    return sorted({file.environment for file in files if file.environment})


def _make_variant(environment: str, files: Sequence[StackFile]) -> StackVariant:
    """Return a variant with the files of `environment`, and the shared ones that name none."""
    used = [file for file in files if not file.environment or file.environment == environment]
    # In Terraform the last file wins, so shared files and outer directories come first.
    used.sort(key=lambda file: (bool(file.environment), file.path.count("/")))
    return StackVariant(
        environment,
        var_files=tuple(file.path for file in used if file.sets_variables),
        backend_files=tuple(file.path for file in used if file.is_backend),
    )


def _group_by_workspace(
    workspaces: Sequence[str], files: Sequence[StackFile]
) -> list[StackVariant]:
    """Return a variant for each workspace, with the files that are named after it."""
    environments = _list_environments(files)
    has_unmatched_files = not set(environments).issubset(workspaces)

    variants = []
    for workspace in workspaces:
        # `prod.tfvars` also fits the workspace `shop-prod`.
        matches = [name for name in environments if f"-{workspace}".endswith(f"-{name}")]
        variant = _make_variant(max(matches, key=len, default=_NO_ENVIRONMENT), files)
        if not matches and has_unmatched_files:
            text = f"The variables files of its workspace {workspace} are unknown."
            variant = variant.with_ambiguity(text, resolved_by=("varFiles",))
        name = _NO_ENVIRONMENT if workspace == DEFAULT_WORKSPACE else workspace
        variants.append(replace(variant, name=name, workspace=workspace))
    return variants
