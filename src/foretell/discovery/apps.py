"""Read what an inventory says about paths in `discovery.apps` (ADR 54).

A line replaces the guesses about its path, and leaves the rest of the repository to discovery.
"""

import posixpath
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from pydantic import ValidationError

from foretell.discovery.layout import RepositoryLayout
from foretell.discovery.names import PathNames, make_slug
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.discovery.terraform.listed import UNNAMED_ENVIRONMENT, make_template_variables
from foretell.errors import InvalidRequest
from foretell.inventory.load.schema import (
    AppEnvironmentModel,
    AppListModel,
    AppOptionsModel,
    AppPathModel,
)
from foretell.inventory.template import render_in_process
from foretell.kubernetes.helm.render import merge_values
from foretell.model.secret_reference import find_secret_references
from foretell.text.globs import has_wildcard, matches_any
from foretell.text.paths import join, list_parents


class AppList:
    """The lines of one inventory. `deployed` has those with an environment, with globs expanded."""

    def __init__(self, model: AppListModel | None, layout: RepositoryLayout) -> None:
        self._model, self._layout = model or AppListModel(paths={}), layout
        lines = {join(path.strip("/")): line for path, line in (self._model.paths or {}).items()}
        self._undeployed = [pattern for pattern, line in lines.items() if not line.environments]
        self.deployed: dict[str, AppPathModel] = {}
        self.unused_patterns: list[str] = []
        # A path's own line wins over a glob, wherever it stands.
        for pattern in sorted(lines, key=lambda pattern: not has_wildcard(pattern)):
            paths, line = self._find_sources(pattern), lines[pattern]
            for path in paths:
                self.deployed[path] = line
                if not line.environments:
                    del self.deployed[path]
            if line.environments and not paths:
                self.unused_patterns.append(pattern)

    def _find_sources(self, pattern: str) -> list[str]:
        """Return the paths of a line. A helmfile's directory stands for that helmfile."""
        layout, sources = self._layout, []
        for path in sorted(layout.files.expand([pattern])):
            helmfiles = [root for root in layout.helmfiles.roots if posixpath.dirname(root) == path]
            if helmfiles and not layout.is_package(path):
                sources += helmfiles
            elif not has_wildcard(pattern) or self._is_source(path):
                sources.append(path)
        return sources

    def _is_source(self, path: str) -> bool:
        layout = self._layout
        files = {*layout.manifests, *layout.programs, *layout.helmfiles.roots}
        return layout.is_package(path) or not files.isdisjoint(layout.files.list_files(path))

    def is_undeployed(self, path: str) -> bool:
        """Return whether a line says that this path, or a directory around it, isn't deployed."""
        return path not in self.deployed and matches_any(path, self._undeployed)

    def is_left_out_of_directory(self, path: str) -> bool:
        """Like `is_undeployed`, unless a closer line deploys a directory around this path."""
        deployed = [directory for directory in list_parents(path) if directory in self.deployed]
        closer = [x for x in self._undeployed if not any(matches_any(y, [x]) for y in deployed)]
        return path not in self.deployed and matches_any(path, closer)

    def is_deployed(self, path: str) -> bool:
        """Return whether a line deploys this source, or the plain directory with this manifest."""
        if path in self.deployed:
            return True
        directories = (directory for directory in list_parents(path) if directory in self.deployed)
        is_file = path in self._layout.files.files and path not in self._layout.helmfiles.paths
        return is_file and not all(map(self._layout.is_package, directories))

    def is_listed(self, path: str) -> bool:
        """Return whether a line says what this path is."""
        return self.is_deployed(path) or self.is_undeployed(path)

    def declare(self, path: str, guesses: Sequence[DiscoveredTarget]) -> Iterator[DiscoveredTarget]:
        """Yield the targets of a path, given what discovery makes of it in one revision.

        Raises InvalidRequest if its line is invalid.
        """
        line = self.deployed.get(path)
        if not (line and guesses):
            return
        used_files, lacks_values = set[str](), False
        for environment in line.environments:
            target = self._make_target(line, environment, guesses)
            used_files.update(target.files)
            layers = self._model, line, environment
            names_files = any("values_files" in layer.model_fields_set for layer in layers)
            lacks_values |= not (target.files or names_files)
            yield target
        # `production` may mean `values-prod.yaml`. Until the line says so, that stays a guess.
        for guess in guesses if lacks_values else ():
            if not all(file in used_files or self.is_undeployed(file) for file in guess.files):
                yield guess

    def _make_target(
        self,
        line: AppPathModel,
        environment: AppEnvironmentModel,
        guesses: Sequence[DiscoveredTarget],
    ) -> DiscoveredTarget:
        name, _, cluster = environment.name.partition("/")
        by_name = {x.helmfile_environment: x for x in guesses} | {x.environment: x for x in guesses}
        guess = by_name.get(f"{name}-{cluster}") or by_name.get(name)
        if guess is None:
            guess = replace(guesses[0], files=())
            # A helmfile without environments of its own is deployed as it is.
            if any(x.helmfile_environment not in ("", UNNAMED_ENVIRONMENT) for x in guesses):
                guess = replace(guess, helmfile_environment=name)
        is_unnamed = name == UNNAMED_ENVIRONMENT and guess.tool is not Tool.HELMFILE
        names = PathNames(line.name or guess.deployment, "" if is_unnamed else name, cluster)

        options = self._render_options(guess, names, (self._model, line, environment))
        target = replace(
            guess,
            deployment=names.deployment,
            environment=names.environment,
            resource=cluster,
            namespace=options.namespace,
            is_declared=True,
            has_declared_name=bool(line.name),
        )
        if not guess.is_chart:
            return target
        files = guess.files
        if "values_files" in options.model_fields_set:
            files = tuple(join(guess.path, file).lstrip("/") for file in options.values_files)
        release_name = options.release_name or make_slug(line.name or guess.release_name)
        return replace(target, release_name=release_name, files=files, values=options.values)

    def _render_options(
        self, guess: DiscoveredTarget, names: PathNames, layers: Sequence[AppOptionsModel]
    ) -> AppOptionsModel:
        location = f"discovery.apps, for {guess.path or '.'}"
        if not guess.is_chart and any(x.values or x.values_files for x in layers[1:]):
            raise InvalidRequest(
                f"{location}: only a chart takes values, and this has no Chart.yaml"
            )
        keys = set(AppOptionsModel.model_fields)
        templates: dict[str, Any] = {}
        for layer in layers:
            own = layer.model_dump(include=keys, by_alias=True, exclude_unset=True)
            templates = merge_values(templates, own)
        try:
            rendered = render_in_process(templates, make_template_variables(guess.path, names))
            options = AppOptionsModel.model_validate(rendered)
        except (InvalidRequest, ValidationError) as error:
            raise InvalidRequest(f"{location}: {error}") from error
        if any(find_secret_references(options.values)):
            raise InvalidRequest(
                f"{location}: a map with only `env` or `file` would refer to a secret. Put this "
                "value into one of the valuesFiles"
            )
        return options
