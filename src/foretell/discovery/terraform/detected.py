"""Detect and name the stacks of a directory that `discovery.stacks` doesn't list.

A directory has one stack for each *variant*: a Terraform workspace with its input files.
Variants come from `atlantis.yaml` as far as it specifies them, and the rest is guessed. With
`{dir: db, workspace: prod}`, the workspace is certain, and `db/prod.tfvars` is matched by its name.
A doubtful variant gets an *ambiguity*, which the user must resolve before it's planned.
"""

import posixpath
from collections.abc import Sequence

from foretell.discovery.names import PathNames, is_stage
from foretell.discovery.terraform.atlantis import ATLANTIS_FILE, AtlantisConfig
from foretell.discovery.terraform.directories import StackDirectories
from foretell.discovery.terraform.guesses import VariantGuesser
from foretell.discovery.terraform.variants import FoundStack, StackVariant
from foretell.frozen import replace
from foretell.kubernetes.sources.files.both_revisions import BASE, RevisionIndex
from foretell.terraform.names import DEFAULT_WORKSPACE
from foretell.text.stages import rank_stage
from foretell.text.wording import join_names


class StackDetector:
    """Combines the Atlantis configuration of each revision with guesses."""

    def __init__(
        self,
        directories: StackDirectories,
        atlantis_by_revision: Sequence[AtlantisConfig],
        guesser: VariantGuesser,
    ) -> None:
        self._directories = directories
        self._atlantis = atlantis_by_revision
        self._guesser = guesser

    def list_stacks(self, directory: str, revision: RevisionIndex) -> list[FoundStack]:
        path_names = self._directories.read_names(directory)
        variants = self._list_variants(directory, revision)

        stacks = []
        for variant in variants:
            names = _name_stack(path_names, variant, is_only_variant=len(variants) == 1)
            checked = _flag_stage_mismatch(variant, path_names.environment)
            stacks.append(FoundStack(directory, names, checked))
        return stacks

    def _list_variants(self, directory: str, revision: RevisionIndex) -> list[StackVariant]:
        """Use the first source that applies: Terragrunt, an Atlantis workflow, or guesses."""
        if self._directories.is_unit(directory):
            return [StackVariant()]  # Terragrunt sets the inputs and the backend itself

        atlantis = self._atlantis[revision]
        is_base_project = directory in self._atlantis[BASE].projects
        if atlantis.error:  # checked first, or an invalid file would seem to remove its projects
            # Use the base's projects if it has any, which implies that its file is valid.
            # `flag_unknown_workflow` adds the ambiguity.
            return self._list_variants(directory, BASE) if is_base_project else [StackVariant()]

        projects = atlantis.projects.get(directory, ())
        if is_base_project and not projects:
            return []  # `stacks.py` restores the projects that the head removes
        if any(project.flags or project.unsupported_settings for project in projects):
            tree = self._directories.files.revisions[revision]
            return [project.make_variant(directory, tree) for project in projects]

        workspaces = sorted({project.workspace for project in projects})
        return _confirm_guesses(self._guesser.guess(directory, revision, workspaces), workspaces)


def _confirm_guesses(variants: list[StackVariant], workspaces: list[str]) -> list[StackVariant]:
    """Mark guessed variants as certain if there is one for each workspace in `atlantis.yaml`."""
    if len(variants) != len(workspaces):
        return variants

    if workspaces == [DEFAULT_WORKSPACE]:
        (variant,) = variants
        if variant.name and variant.var_files:  # `db/test.tfvars`, with a plain `{dir: db}`
            files = join_names(variant.var_files)
            text = f"{ATLANTIS_FILE} doesn't pass {files}, which the stack may need."
            return [variant.with_ambiguity(text, resolved_by=("varFiles",))]
    return [replace(variant, is_guess=False) for variant in variants]


def _name_stack(names: PathNames, variant: StackVariant, *, is_only_variant: bool) -> PathNames:
    """Add a variant's name to the names from its directory's path.

    The variants `eu` and `us` are environments in `db/`, and clusters of `prod` in `prod/db/`.
    A single `db/prod.tfvars` names the environment, but a single `db/local.tfvars` doesn't.
    """
    needs_name = bool(variant.workspace) or not is_only_variant
    if names.environment and needs_name:
        return replace(names, cluster="-".join(filter(None, (names.cluster, variant.name))))
    if not names.environment and (needs_name or is_stage(variant.name)):
        return replace(names, environment=variant.name)
    return names


def _flag_stage_mismatch(variant: StackVariant, environment: str) -> StackVariant:
    """Add an ambiguity if, for example, `staging/db` gets the files or workspace of `prod`."""
    directory_stage = rank_stage(environment)
    if directory_stage is None:
        return variant

    for name in (variant.workspace or "", *variant.files):
        # The last stage in a path counts, as in `staging/db/prod.tfvars`.
        stages = [stage for stage in map(rank_stage, name.split("/")) if stage is not None]
        if stages and stages[-1] != directory_stage:
            text = (
                f"Its directory is for {environment}, but {posixpath.basename(name)} seems "
                "to be for another stage."
            )
            return variant.with_ambiguity(text, resolved_by=("varFiles", "workspace"))
    return variant
