"""Read the stacks that an inventory lists in `discovery.stacks`."""

import posixpath
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

import msgspec

from foretell.discovery.names import PathNames, make_slug
from foretell.discovery.terraform.directories import StackDirectories
from foretell.discovery.terraform.variants import STATE_KEYS, FoundStack, StackVariant
from foretell.errors import InvalidRequest
from foretell.inventory.load.schema import (
    OLD_DIRECTORY_VARIABLE,
    StackEnvironmentModel,
    StackListModel,
    StackOptionsModel,
    StackPathModel,
)
from foretell.inventory.template import render_in_process
from foretell.model.context import merge_config
from foretell.model.secret_reference import find_secret_references
from foretell.text.globs import has_wildcard
from foretell.text.paths import join
from foretell.text.wording import join_names

UNNAMED_ENVIRONMENT = "default"
"""In a list, this stands for the environment that the directory's path names, if any."""


class _Options(msgspec.Struct, rename="camel"):
    """The options of one stack, with their templates rendered."""

    workspace: str | None = None
    var_files: list[str] = []
    backend_files: list[str] = []
    backend_config: dict[str, Any] = {}
    vars: dict[str, str | int | float | bool] = {}


class StackList:
    """The list of one revision. `entries` has the line of each directory, with globs expanded."""

    def __init__(self, model: StackListModel, directories: StackDirectories) -> None:
        self._model, self._directories = model, directories
        self.entries: dict[str, StackPathModel] = {}
        self.unused_patterns: list[str] = []
        # A directory's own line wins over a glob, wherever it stands.
        lines = model.paths or {}
        for pattern in sorted(lines, key=lambda pattern: not has_wildcard(pattern)):
            matches = sorted(directories.files.expand([pattern]))
            if has_wildcard(pattern):
                matches = [directory for directory in matches if directory in directories.usual]
            matches = [directory for directory in matches if directories.list_revisions(directory)]
            self.entries |= dict.fromkeys(matches, lines[pattern])
            if not matches:
                self.unused_patterns.append(pattern)

    def list_stacks(self, directory: str) -> list[FoundStack]:
        """Return a stack for each environment of a directory. Raises InvalidRequest."""
        entry = self.entries.get(directory)
        if entry is None:
            return []
        stacks = [self._make_stack(directory, entry, item) for item in entry.environments]
        # A unit chooses its own backend, for example by a variable in `env`.
        if self._directories.is_unit(directory) or not self._may_share_state(stacks):
            return stacks
        names = join_names([item.name for item in entry.environments])
        ambiguity = f"Where does each of {names} have its state?"
        return [replace(x, variant=x.variant.add_ambiguity(ambiguity, STATE_KEYS)) for x in stacks]

    def _may_share_state(self, stacks: list[FoundStack]) -> bool:
        """Return whether the list seems to give several environments of a directory the same state.

        If variables choose the state instead, a team says so with `workspace: default`.
        """
        variants = [stack.variant for stack in stacks if stack.variant.workspace is None]
        return len({variant.state for variant in variants}) < len(variants)

    def _make_stack(
        self, directory: str, entry: StackPathModel, environment: StackEnvironmentModel
    ) -> FoundStack:
        names = _name_target(self._directories.read_names(directory), environment.name)
        templates = merge_config(*map(_dump_options, (self._model, entry, environment)))
        location = f"discovery.stacks, for {directory or '.'} in {environment.name}"
        options = _render_options(templates, make_template_variables(directory, names), location)
        variant = StackVariant(
            environment.name,
            options.workspace or None,
            _resolve_paths(directory, options.var_files),
            _resolve_paths(directory, options.backend_files),
            options.backend_config,
            {name: _format_value(value) for name, value in options.vars.items()},
            is_guess=False,
        )
        return FoundStack(directory, names, variant)


def make_template_variables(directory: str, names: PathNames) -> dict[str, dict[str, str]]:
    """Return what the templates of a list can use."""
    location = {"path": directory or ".", "name": posixpath.basename(directory)}
    return {
        "environment": {"name": names.environment or UNNAMED_ENVIRONMENT},
        "resource": {"name": names.cluster},
        "directory": location,
        OLD_DIRECTORY_VARIABLE: location,
        "deployment": {"name": make_slug(names.deployment)},
    }


def _name_target(path_names: PathNames, label: str) -> PathNames:
    """`label` is an environment, or an environment and a resource, as in `prod/eu`."""
    environment, _, resource = label.partition("/")
    if environment == UNNAMED_ENVIRONMENT:
        environment = path_names.environment
    return PathNames(path_names.deployment, environment, resource or path_names.cluster)


def _dump_options(model: StackOptionsModel) -> dict[str, Any]:
    keys = set(StackOptionsModel.model_fields)
    return model.model_dump(include=keys, by_alias=True, exclude_unset=True)


def _render_options(
    templates: Mapping[str, Any], variables: Mapping[str, Any], location: str
) -> _Options:
    try:
        options = msgspec.convert(render_in_process(templates, variables), _Options)
    except (InvalidRequest, msgspec.ValidationError) as error:
        raise InvalidRequest(f"{location}: {error}") from error
    # A pull request can edit the list, so the list must not give access to secrets.
    if any(find_secret_references(options.backend_config)):
        raise InvalidRequest(
            f"{location}: backendConfig can't refer to a secret. Pass the backend's credentials "
            "as environment variables, in `env`"
        )
    return options


def _resolve_paths(directory: str, names: Iterable[str]) -> tuple[str, ...]:
    """A name that starts with a slash starts at the top of the repository. "" is left out."""
    return tuple(join(directory, name).lstrip("/") for name in names if name)


def _format_value(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)
