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
from foretell.discovery.terraform.directories import StackDirectories
from foretell.discovery.terraform.guesses import VariantGuesser
from foretell.discovery.terraform.list_writer import describe_directory, format_directory_line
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
"""The stacks of one directory, by the position of the revision."""


class RepositoryStackFinder:
    """The stacks of all revisions. `lists` has each revision's list, or is empty if there is none.

    Raises InvalidRequest for an invalid template in a list.
    """

    def __init__(
        self, layout: RepositoryLayout, settings: DiscoveryModel, lists: Sequence[StackListModel]
    ) -> None:
        self.directories, self._files, self._settings = (
            StackDirectories(layout),
            layout.files,
            settings,
        )
        self._lists = [StackList(model, self.directories) for model in lists]
        self._atlantis = [read_projects(revision) for revision in layout.files.revisions]
        self.stacks = {
            directory: self._find_stacks(directory)
            for directory in self._list_planned_directories()
        }

    @cached_property
    def included(self) -> set[str]:
        """The Terraform directories that `discovery.include` names, or that are below one."""
        named = self._files.expand(self._settings.include)
        directories = {
            directory for directory in named if self.directories.list_revisions(directory)
        }
        for directory in self.directories.unusual if named else ():
            if not named.isdisjoint(list_parents(directory)):
                directories.add(directory)
        return directories

    @cached_property
    def _candidates(self) -> set[str]:
        """The directories that are planned if there is no list."""
        projects = {directory for by_directory, _ in self._atlantis for directory in by_directory}
        directories = (
            self.directories.usual | self.included | (projects - self.directories.units.modules)
        )
        return {
            directory for directory in directories if self.directories.list_revisions(directory)
        }

    @cached_property
    def _guesser(self) -> VariantGuesser:
        modules = {
            directory for directory in self._candidates if not self.directories.is_unit(directory)
        }
        return VariantGuesser(self.directories, modules, self._settings.exclude)

    @cached_property
    def lines(self) -> dict[str, Any]:
        """The value of each directory's line in a list of stacks."""
        return {
            directory or ".": describe_directory(found[max(found)])
            for directory, found in self.stacks.items()
        }

    def _list_planned_directories(self) -> list[str]:
        if self._lists:
            return sorted(
                {directory for stack_list in self._lists for directory in stack_list.entries}
            )
        return sorted(x for x in self._candidates if not matches_any(x, self._settings.exclude))

    def _find_stacks(self, directory: str) -> Revisions:
        stacks = {}
        for revision in self.directories.list_revisions(directory):
            if self._lists:
                stacks[revision] = self._lists[revision].list_stacks(directory)
            else:
                stacks[revision] = self._read_or_guess(directory, revision)
        is_written_down = self._lists or any(
            directory in projects for projects, _ in self._atlantis
        )
        if is_written_down and stacks.keys() == {0, 1}:
            stacks[0], stacks[1] = _carry_over(stacks[0], stacks[1], self._files)
        return stacks

    def _read_or_guess(self, directory: str, revision: int) -> list[FoundStack]:
        names, variants = (
            self.directories.read_names(directory),
            self._list_variants(directory, revision),
        )
        stacks = []
        for variant in variants:
            variant_names = _name_variant(names, variant, is_only_variant=len(variants) == 1)
            stacks.append(FoundStack(directory, variant_names, _compare_stages(names, variant)))
        return stacks

    def _list_variants(self, directory: str, revision: int) -> list[StackVariant]:
        if self.directories.is_unit(directory):
            return [StackVariant()]
        projects_by_directory, problem = self._atlantis[revision]
        if problem:
            ambiguity = f"How does Atlantis plan it? Foretell can't read {problem}."
            is_known = revision > 0 and directory in self._atlantis[0][0]
            variants = self._list_variants(directory, 0) if is_known else [StackVariant()]
            return [variant.add_ambiguity(ambiguity, ("varFiles",)) for variant in variants]
        projects = projects_by_directory.get(directory, ())
        if not projects and directory in self._atlantis[0][0]:
            return []  # the base's projects are carried over
        if any(project.options or project.other_settings for project in projects):
            return [x.make_variant(directory, self._files.revisions[revision]) for x in projects]
        workspaces = sorted({project.workspace for project in projects})
        variants = self._guesser.guess(directory, revision, workspaces)
        if len(variants) != len(workspaces):
            return variants
        if workspaces == [DEFAULT_WORKSPACE] and variants[0].name and variants[0].var_files:
            files = join_names(variants[0].var_files)
            ambiguity = f"{ATLANTIS_FILE} doesn't pass {files}. Is the stack planned with it?"
            return [variants[0].add_ambiguity(ambiguity, ("varFiles",))]
        return [replace(variant, is_guess=False) for variant in variants]

    def is_vouched_for(self, stack: FoundStack) -> bool:
        """Return whether the base revision counts a stack's directory as one of its environment.

        It does if it has this stack, if its list names it, or if the stack is in a directory such
        as `live/prod` in which it has other stacks of that environment.
        """
        environment = stack.names.environment
        if (stack.directory, environment) in self._places_of_base:
            return True
        listed = self._lists[0].list_stacks(stack.directory) if self._lists else ()
        if any(other.names.environment == environment for other in listed):
            return True
        return (_find_environment_directory(stack), environment) in self._places_of_base

    @cached_property
    def _places_of_base(self) -> set[tuple[str, str]]:
        """Pairs of a directory and an environment, for the base's stacks and their environments."""
        places = set()
        for revisions in self.stacks.values():
            for stack in revisions.get(0, ()):
                places.add((stack.directory, stack.names.environment))
                places.add((_find_environment_directory(stack), stack.names.environment))
        return places

    def list_ambiguities(self) -> Iterator[Ambiguity]:
        """Ask about each directory that may be a stack, but isn't planned."""
        unplanned = (self._candidates | self.directories.unusual) - self.stacks.keys()
        for directory in sorted(unplanned):
            if matches_any(directory, self._settings.exclude):
                continue
            paths = tuple(sorted(self.directories.list_inputs(directory)))
            if self._lists:
                yield self._ask_about_unlisted(directory, paths)
            else:
                text = (
                    f"Do you deploy the Terraform code in {directory}? The guess is no, because of "
                    "the directory's name. To plan it, add it to `discovery.include` in the "
                    "inventory. Otherwise, add it to `discovery.exclude`."
                )
                yield Ambiguity(text, paths, {"include": [directory]})

    def _ask_about_unlisted(self, directory: str, paths: tuple[str, ...]) -> Ambiguity:
        guesses = self._read_or_guess(directory, self.directories.list_revisions(directory)[-1])
        # The list's own templates are more likely to be right than guessed files.
        names_only = [replace(stack, variant=StackVariant()) for stack in guesses]
        text = (
            f"Do you deploy {directory or 'the top directory'}? It isn't planned, because the list "
            "of stacks lacks it. To plan it, add a line with its environments to "
            f"`discovery.stacks.paths`, such as `{format_directory_line(directory, names_only)}`. "
            f"Otherwise, add `{format_directory_line(directory, [])}`."
        )
        return Ambiguity(
            text, paths, {"stacks": {"paths": {directory or ".": describe_directory(names_only)}}}
        )

    def list_missing_paths(self) -> Iterator[str]:
        """Yield a sentence for each directory and file of the newest list that doesn't exist."""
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
                            "the stack's directory, or with a leading / at the repository's root"
                        )


def _carry_over(
    base: Sequence[FoundStack], head: Sequence[FoundStack], files: RepositoryFiles
) -> tuple[list[FoundStack], list[FoundStack]]:
    """Return the stacks of a directory in both revisions, with the base's stacks kept in the head.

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
    """A variant's name is its environment, or its resource if the directory has an environment."""
    needs_name = bool(variant.workspace) or not is_only_variant
    if not names.environment:
        is_environment = needs_name or is_stage(variant.name)
        return replace(names, environment=variant.name if is_environment else "")
    if not needs_name:
        return names
    return replace(names, cluster="-".join(filter(None, (names.cluster, variant.name))))


def _compare_stages(names: PathNames, variant: StackVariant) -> StackVariant:
    """Add an ambiguity if, for example, `staging/db` gets the files or workspace of `prod`."""
    directory_stage = rank_stage(names.environment)
    if directory_stage is None:
        return variant
    for name in (variant.workspace or "", *variant.files):
        # The last stage in a path counts, as in `staging/db/prod.tfvars`.
        stages = [rank_stage(part) for part in name.split("/")]
        stages = [stage for stage in stages if stage is not None]
        if stages and stages[-1] != directory_stage:
            ambiguity = (
                f"Its directory is for {names.environment}, but {posixpath.basename(name)} seems "
                "to be for another stage. To which environment does it belong?"
            )
            return variant.add_ambiguity(ambiguity, ("varFiles", "workspace"))
    return variant


def _find_environment_directory(stack: FoundStack) -> str:
    """Return the directory that names the environment: `live/prod` for `live/prod/db`.

    If none does, return the stack's own directory.
    """
    for directory in list_parents(stack.directory):
        if directory and posixpath.basename(directory) == stack.names.environment:
            return directory
    return stack.directory
