"""Choose the stacks of each revision: from the inventory's list, from Atlantis, or by guessing.

Each revision has its own list and its own `atlantis.yaml`, so a pull request can add a stack. But
an edit of those files can't destroy a stack, give it another name, or get it credentials.
"""

import posixpath
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from typing import Any

from foretell.discovery.ambiguities import Ambiguity
from foretell.discovery.layout import RepositoryLayout
from foretell.discovery.names import PathNames, is_stage
from foretell.discovery.terraform.atlantis import ATLANTIS_FILE, read_projects
from foretell.discovery.terraform.folders import StackFolders
from foretell.discovery.terraform.guesses import VariantGuesser
from foretell.discovery.terraform.list_writer import describe_folder, format_folder_line
from foretell.discovery.terraform.listed import StackList
from foretell.discovery.terraform.variants import FoundStack, StackVariant
from foretell.inventory.load.schema import DiscoveryModel, StackListModel
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.terraform.plan.approval import DEFAULT_WORKSPACE
from foretell.text.globs import matches_any
from foretell.text.paths import list_parents
from foretell.text.stages import rank_stage
from foretell.text.wording import join_names

Revisions = dict[int, list[FoundStack]]
"""The stacks of one folder, by the position of the revision."""


class RepositoryStackFinder:
    """The stacks of all revisions. `lists` has each revision's list, or is empty if there is none.

    Raises InvalidRequest for an invalid template in a list.
    """

    def __init__(
        self, layout: RepositoryLayout, settings: DiscoveryModel, lists: Sequence[StackListModel]
    ) -> None:
        self.folders, self._files, self._settings = StackFolders(layout), layout.files, settings
        self._lists = [StackList(model, self.folders) for model in lists]
        self._atlantis = [read_projects(revision) for revision in layout.files.revisions]
        self.stacks = {folder: self._find_stacks(folder) for folder in self._list_planned_folders()}

    @cached_property
    def included(self) -> set[str]:
        """The Terraform folders that `discovery.include` names, or that are in such a folder."""
        named = self._files.expand(self._settings.include)
        folders = {folder for folder in named if self.folders.list_revisions(folder)}
        for folder in self.folders.unusual if named else ():
            if not named.isdisjoint(list_parents(folder)):
                folders.add(folder)
        return folders

    @cached_property
    def _candidates(self) -> set[str]:
        """The folders that are planned if there is no list."""
        projects = {folder for by_folder, _ in self._atlantis for folder in by_folder}
        folders = self.folders.usual | self.included | (projects - self.folders.units.modules)
        return {folder for folder in folders if self.folders.list_revisions(folder)}

    @cached_property
    def _guesser(self) -> VariantGuesser:
        modules = {folder for folder in self._candidates if not self.folders.is_unit(folder)}
        return VariantGuesser(self.folders, modules, self._settings.exclude)

    @cached_property
    def lines(self) -> dict[str, Any]:
        """The value of each folder's line in a list of stacks."""
        return {
            folder or ".": describe_folder(found[max(found)])
            for folder, found in self.stacks.items()
        }

    def _list_planned_folders(self) -> list[str]:
        if self._lists:
            return sorted({folder for stack_list in self._lists for folder in stack_list.entries})
        return sorted(x for x in self._candidates if not matches_any(x, self._settings.exclude))

    def _find_stacks(self, folder: str) -> Revisions:
        stacks = {}
        for revision in self.folders.list_revisions(folder):
            if self._lists:
                stacks[revision] = self._lists[revision].list_stacks(folder)
            else:
                stacks[revision] = self._read_or_guess(folder, revision)
        is_written_down = self._lists or any(folder in projects for projects, _ in self._atlantis)
        if is_written_down and stacks.keys() == {0, 1}:
            stacks[0], stacks[1] = _carry_over(stacks[0], stacks[1], self._files)
        return stacks

    def _read_or_guess(self, folder: str, revision: int) -> list[FoundStack]:
        names, variants = self.folders.read_names(folder), self._list_variants(folder, revision)
        stacks = []
        for variant in variants:
            variant_names = _name_variant(names, variant, is_only_variant=len(variants) == 1)
            stacks.append(FoundStack(folder, variant_names, _compare_stages(names, variant)))
        return stacks

    def _list_variants(self, folder: str, revision: int) -> list[StackVariant]:
        if self.folders.is_unit(folder):
            return [StackVariant()]
        projects_by_folder, problem = self._atlantis[revision]
        if problem:
            ambiguity = f"How does Atlantis plan it? Foretell can't read {problem}."
            is_known = revision > 0 and folder in self._atlantis[0][0]
            variants = self._list_variants(folder, 0) if is_known else [StackVariant()]
            return [variant.add_ambiguity(ambiguity, ("varFiles",)) for variant in variants]
        projects = projects_by_folder.get(folder, ())
        if not projects and folder in self._atlantis[0][0]:
            return []  # the base's projects are carried over
        if any(project.options or project.other_settings for project in projects):
            return [x.make_variant(folder, self._files.revisions[revision]) for x in projects]
        workspaces = sorted({project.workspace for project in projects})
        variants = self._guesser.guess(folder, revision, workspaces)
        if len(variants) != len(workspaces):
            return variants
        if workspaces == [DEFAULT_WORKSPACE] and variants[0].name and variants[0].var_files:
            files = join_names(variants[0].var_files)
            ambiguity = f"{ATLANTIS_FILE} doesn't pass {files}. Is the stack planned with it?"
            return [variants[0].add_ambiguity(ambiguity, ("varFiles",))]
        return [replace(variant, is_guess=False) for variant in variants]

    def is_vouched_for(self, stack: FoundStack) -> bool:
        """Return whether the base revision counts a stack's folder as one of its environment.

        It does if it has this stack, if its list names it, or if the stack is in a folder such as
        `live/prod` in which it has other stacks of that environment.
        """
        environment = stack.names.environment
        if (stack.folder, environment) in self._places_of_base:
            return True
        listed = self._lists[0].list_stacks(stack.folder) if self._lists else ()
        if any(other.names.environment == environment for other in listed):
            return True
        return (_find_environment_folder(stack), environment) in self._places_of_base

    @cached_property
    def _places_of_base(self) -> set[tuple[str, str]]:
        """The folders of the base's stacks and of their environments, each with the environment."""
        places = set()
        for revisions in self.stacks.values():
            for stack in revisions.get(0, ()):
                places.add((stack.folder, stack.names.environment))
                places.add((_find_environment_folder(stack), stack.names.environment))
        return places

    def list_ambiguities(self) -> Iterator[Ambiguity]:
        """Ask about each folder that may be a stack, but isn't planned."""
        unplanned = (self._candidates | self.folders.unusual) - self.stacks.keys()
        for folder in sorted(unplanned):
            if matches_any(folder, self._settings.exclude):
                continue
            paths = tuple(sorted(self.folders.list_inputs(folder)))
            if self._lists:
                yield self._ask_about_unlisted(folder, paths)
            else:
                text = (
                    f"Do you deploy the Terraform code in {folder}? The guess is no, because of "
                    "the folder's name. To plan it, add it to `discovery.include` in the "
                    "inventory. Otherwise, add it to `discovery.exclude`."
                )
                yield Ambiguity(text, paths, {"include": [folder]})

    def _ask_about_unlisted(self, folder: str, paths: tuple[str, ...]) -> Ambiguity:
        guesses = self._read_or_guess(folder, self.folders.list_revisions(folder)[-1])
        # The list's own templates are more likely to be right than guessed files.
        names_only = [replace(stack, variant=StackVariant()) for stack in guesses]
        text = (
            f"Do you deploy {folder or 'the top folder'}? It isn't planned, because the list of "
            "stacks lacks it. To plan it, add a line with its environments to "
            f"`discovery.stacks.paths`, such as `{format_folder_line(folder, names_only)}`. "
            f"Otherwise, add `{format_folder_line(folder, [])}`."
        )
        return Ambiguity(
            text, paths, {"stacks": {"paths": {folder or ".": describe_folder(names_only)}}}
        )

    def list_missing_paths(self) -> Iterator[str]:
        """Yield a sentence for each folder and file of the newest list that doesn't exist."""
        if not self._lists:
            return
        for pattern in self._lists[-1].unused_patterns:
            yield f"discovery.stacks.paths: {pattern} has no Terraform code"
        for revisions in self.stacks.values():
            for stack in revisions.get(len(self._lists) - 1, ()):
                for path in stack.variant.files:
                    if path not in self._files.revisions[-1].files:
                        yield (
                            f"discovery.stacks: {path} doesn't exist. A path starts in "
                            "the stack's folder, or with a leading / at the top of the repository"
                        )


def _carry_over(
    base: Sequence[FoundStack], head: Sequence[FoundStack], files: RepositoryFiles
) -> tuple[list[FoundStack], list[FoundStack]]:
    """Return the stacks of a folder in both revisions, with the base's stacks kept in the head.

    A state keeps its name, because rules and credentials go by that name. A stack that the head
    only stops listing is still planned, and isn't destroyed. Its line may have been a mistake, so
    it counts as a guess.
    """
    new_base, new_head = [], list(head)
    base_names = {stack.names for stack in base}
    for old in base:
        is_listed = any(stack.names == old.names for stack in head)
        new_names = (stack for stack in new_head if stack.names not in base_names)
        heir = next((x for x in new_names if x.variant.state == old.variant.state), None)
        stack = old
        if not is_listed and heir:
            new_head[new_head.index(heir)] = replace(heir, names=old.names)
        elif not is_listed and not (head and _are_own_files_deleted(old, base, files)):
            stack = replace(old, variant=replace(old.variant, is_guess=True))
            new_head.append(replace(stack, variant=_omit_missing_files(stack.variant, files)))
        new_base.append(stack)
    return new_base, new_head


def _are_own_files_deleted(
    stack: FoundStack, siblings: Sequence[FoundStack], files: RepositoryFiles
) -> bool:
    """Return whether the head deletes the files that only this stack has, and doesn't move them."""
    base, head = files.revisions
    shared = {path for other in siblings if other is not stack for path in other.variant.files}
    own = set(stack.variant.files) - shared
    if not own or not own.isdisjoint(head.files):
        return False
    added_contents = {head.read(path) for path in head.files - base.files}
    return added_contents.isdisjoint(map(base.read, own))


def _omit_missing_files(variant: StackVariant, files: RepositoryFiles) -> StackVariant:
    """Return a variant of the base for the head, with an ambiguity if one of its files is gone."""
    missing = [path for path in variant.files if path not in files.revisions[1].files]
    if not missing:
        return variant
    ambiguity = f"It's no longer listed, and {join_names(missing)} is gone. Do you still deploy it?"
    return replace(variant, var_files=(), backend_files=()).add_ambiguity(ambiguity, ())


def _name_variant(names: PathNames, variant: StackVariant, *, is_only_variant: bool) -> PathNames:
    """A variant's name is its environment, or its resource if the folder has an environment."""
    needs_name = bool(variant.workspace) or not is_only_variant
    if not names.environment:
        is_environment = needs_name or is_stage(variant.name)
        return replace(names, environment=variant.name if is_environment else "")
    if not needs_name:
        return names
    return replace(names, cluster="-".join(filter(None, (names.cluster, variant.name))))


def _compare_stages(names: PathNames, variant: StackVariant) -> StackVariant:
    """Add an ambiguity if a folder such as `staging/db` gets the files or workspace of `prod`."""
    folder_stage = rank_stage(names.environment)
    if folder_stage is None:
        return variant
    for name in (variant.workspace or "", *variant.files):
        # The last stage in a path counts, as in `staging/db/prod.tfvars`.
        stages = [rank_stage(part) for part in name.split("/")]
        stages = [stage for stage in stages if stage is not None]
        if stages and stages[-1] != folder_stage:
            ambiguity = (
                f"Its folder is for {names.environment}, but {posixpath.basename(name)} seems to "
                "be for another stage. To which environment does it belong?"
            )
            return variant.add_ambiguity(ambiguity, ("varFiles", "workspace"))
    return variant


def _find_environment_folder(stack: FoundStack) -> str:
    """Return the folder that names the environment: `live/prod` for `live/prod/db`.

    If none does, return the stack's own folder.
    """
    for folder in list_parents(stack.folder):
        if folder and posixpath.basename(folder) == stack.names.environment:
            return folder
    return stack.folder
