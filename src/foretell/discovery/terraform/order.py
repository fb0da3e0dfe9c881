"""Read the order of applies that a repository declares, for Foretell, Atlantis or Terramate.

    atlantis.yaml          depends_on: [weir]        the names of projects
                           execution_order_group: 1
    sluice/stack.tm.hcl    after = ["../weir"]       all stacks in or below a directory
                           before = ["/delta"]       `/` is the top of the repository

Terramate also runs a stack after the one that it's nested in. See "Repo Level atlantis.yaml Config"
in Atlantis' docs, and "Order of Execution" in Terramate's.
"""

import glob
import posixpath
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from foretell.discovery.terraform.atlantis import ATLANTIS_FILE, read_atlantis_config
from foretell.frozen import Frozen
from foretell.inventory.load import LoadedInventory
from foretell.kubernetes.sources.files.both_revisions import RevisionTree, open_checkouts
from foretell.model.inputs.apply_order import EnvironmentOrder, OrderEntry, OrderSettings
from foretell.model.inputs.inventory import Environment
from foretell.terraform.graph.expressions import Evaluator, is_known
from foretell.terraform.graph.syntax import parse_file
from foretell.terraform.names import CONFIGURATION_SUFFIXES, UNIT_FILES
from foretell.text.paths import join, list_parents
from foretell.text.wording import shorten

_TERRAMATE_SUFFIXES: Final = (".tm", ".tm.hcl")
_MAX_QUOTED_LENGTH: Final = 80


def read_order_settings(
    loaded: LoadedInventory,
    environments: Iterable[Environment],
    base: Path,
    head: Path,
    *,
    repository: str,
) -> OrderSettings:
    """Return the order for the change between two checkouts.

    Args:
        loaded: The head's inventory, which may list the environments in their order.
        environments: All environments of the head, including the discovered ones.
        repository: The repository's name, without its owner.
    """
    listed = loaded.discovery.environments
    if loaded.lists_deployments:
        listed = list(map(glob.escape, loaded.environment_order))
    names = (environment.name for environment in environments)

    old, new = open_checkouts(base, head).revisions
    return OrderSettings(
        EnvironmentOrder.from_names(listed, names, repository),
        entries=read_entries(new),
        base_entries=read_entries(old),
    )


def read_entries(revision: RevisionTree) -> tuple[OrderEntry, ...]:
    """Return the entries of Atlantis, and then those of Terramate."""
    projects = list(_read_atlantis_entries(revision))
    return *projects, *_read_terramate_entries(revision, first_index=len(projects))


def _read_atlantis_entries(revision: RevisionTree) -> Iterator[OrderEntry]:
    text = revision.read_text(ATLANTIS_FILE) or revision.read_text("atlantis.yml")
    if "depends_on" not in text and "execution_order_group" not in text:
        return

    config = read_atlantis_config(revision)
    if config.error:
        code = (
            path for path in revision.files if path.endswith(CONFIGURATION_SUFFIXES + UNIT_FILES)
        )
        for directory in sorted(set(map(posixpath.dirname, code))):
            yield OrderEntry(directory, problems=(f"Foretell can't read {config.error}",))
        return

    projects = [(directory, one) for directory, ones in config.projects.items() for one in ones]
    indexes = defaultdict[str, list[int]](list)
    for index, (_, project) in enumerate(projects):
        indexes[project.declared_name].append(index)

    for directory, project in projects:
        after: list[int] = []
        problems = []
        for name in project.depends_on:
            if name and name in indexes:
                after += indexes[name]
            else:
                problems.append(f"{ATLANTIS_FILE} has no project named {_quote(name)}")
        yield OrderEntry(
            directory,
            project.workspace,
            project.declared_name,
            after=tuple(after),
            group=project.execution_order_group,
            problems=tuple(problems),
        )


class _Reference(Frozen):
    """An element of `after` or `before`. `text` is None if it can't be evaluated."""

    file: str
    attribute: str
    text: str | None

    @property
    def directory(self) -> str | None:
        """The directory that it names, from the top of the repository."""
        if self.text is None or self.text.startswith("tag:"):
            return None
        return join(posixpath.dirname(self.file), self.text).lstrip("/")

    def describe_problem(self) -> str:
        subject = f'"{self.attribute}" in {self.file}'
        if self.text is None:
            return f"{subject} isn't a list of plain paths"
        cause = "is a query of tags" if self.directory is None else "has no stack"
        return f"{_quote(self.text)} of {subject} {cause}"


def _read_terramate_entries(revision: RevisionTree, first_index: int) -> Iterator[OrderEntry]:
    references, problems = _read_terramate_stacks(revision)
    stacks_below = defaultdict[str, list[str]](list)
    for directory in references:
        for parent in {directory, *list_parents(directory)}:
            stacks_below[parent].append(directory)

    after = defaultdict[str, list[str]](list)
    for directory, own_references in references.items():
        after[directory] += (one for one in list_parents(directory) if one and one in references)
        for reference in own_references:
            target = reference.directory
            if target is None or target not in revision.paths or target in revision.files:
                problems[directory].append(reference.describe_problem())
                continue
            for other in stacks_below.get(target, [target]):
                later, earlier = (
                    (directory, other) if reference.attribute == "after" else (other, directory)
                )
                after[later].append(earlier)

    directories = sorted({*after, *problems}.union(*after.values()))
    indexes = {directory: index for index, directory in enumerate(directories, first_index)}
    for directory in directories:
        earlier_indexes = tuple(indexes[other] for other in after[directory])
        yield OrderEntry(directory, after=earlier_indexes, problems=tuple(problems[directory]))


def _read_terramate_stacks(
    revision: RevisionTree,
) -> tuple[dict[str, list[_Reference]], defaultdict[str, list[str]]]:
    """Return the references of each stack, and the problems of invalid files, by directory."""
    references: dict[str, list[_Reference]] = {}
    problems = defaultdict[str, list[str]](list)
    for path in sorted(path for path in revision.files if path.endswith(_TERRAMATE_SUFFIXES)):
        text = revision.read_text(path)
        if "stack" not in text or "/." in f"/{path}":  # Terramate skips hidden entries
            continue

        directory = posixpath.dirname(path)
        file = parse_file(text)
        if file is None:
            problems[directory].append(f"{path} is invalid")
            continue
        for block in file.blocks:
            if block.type == "stack":
                references[directory] = [
                    _Reference(path, attribute, element)
                    for attribute in ("after", "before")
                    for element in _list_texts(
                        Evaluator().evaluate(block.attributes.get(attribute))
                    )
                ]
    return references, problems


def _list_texts(value: object) -> list[str | None]:
    if value is None:
        return []
    elements = value if isinstance(value, list) else [None]
    return [one if isinstance(one, str) and is_known(one) else None for one in elements]


def _quote(text: str) -> str:
    return f'"{shorten(text, _MAX_QUOTED_LENGTH)}"'
