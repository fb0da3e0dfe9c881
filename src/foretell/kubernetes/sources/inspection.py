"""Find the inputs of a source without rendering it.

The *inputs* are the paths of the planned checkout that a render would read. A plan can skip a
source whose inputs are unchanged. An extra input only costs a render, but a missing one hides a
change. So where the exact files are unknown, this module records all *possible* inputs.
"""

import posixpath
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from foretell.errors import ForetellError, NotRenderable
from foretell.frozen import Frozen, replace
from foretell.kubernetes.inputs import InputFinder, Inputs
from foretell.kubernetes.sources.allowed_sources import is_unlisted
from foretell.kubernetes.sources.files.artifacts import IGNORE_FILE
from foretell.kubernetes.sources.files.includes import find_includes
from foretell.kubernetes.sources.remotes import Remote, is_named_after_repository, may_be_mirror
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import Directory, GitPath, Release, SourceSpec
from foretell.system.reads import Reads
from foretell.system.tree import list_entries


class SourceInspector(Frozen):
    """Finds the inputs of the sources that `context` would render."""

    finder: InputFinder
    context: RenderContext

    async def find_inputs(self, source: SourceSpec) -> Inputs:
        """Return the inputs of a source."""
        if isinstance(source, Directory | Release) and (location := find_includes(source)):
            return await self._find_included_inputs(source, location)
        return await self.context.services.shared.find_renderer(source).find_inputs(self, source)

    async def record[T](self, step: Callable[..., T], *args: object) -> tuple[Inputs, T | None]:
        """Run `step(reads, *args)` in the sandbox, and return the paths it read and its result.

        If the step fails, the result is None, and the paths are those that it read until then.
        """
        return await self.finder.run(self.context.root, _run_ignoring_errors, step, *args)

    async def find_possible_inputs(self, locations: Iterable[Remote]) -> Inputs:
        """Return all files below these locations, and those that they refer to as `../…`."""
        inputs = Inputs()
        for location in locations:
            if not isinstance(location, GitPath) or not self.may_be_local(location):
                continue
            # If only the directory's name matches, a `cd ..` in it must not claim all files.
            follows_root = not self._seems_foreign(location)
            at_path, _ = await self.record(Reads.add_possible_inputs, location.path, follows_root)
            inputs |= at_path
            if location.archive:
                inputs |= await self._find_artifact_inputs(location)
        return inputs

    async def _find_artifact_inputs(self, location: GitPath) -> Inputs:
        """Return the files in subdirectories from which CI may build a path of an OCI artifact.

        After `flux push artifact --path deploy`, its `apps/web` is `deploy/apps/web` in git.
        """
        # `record` would reuse the head's search for the base, and so miss a removed directory.
        root, path = self.context.root, location.path
        parents = await self.finder.compute(_find_parents, root, path)

        inputs = Inputs()
        if len(parents) == 1 or is_named_after_repository(location, self.context.access):
            for parent in parents:
                in_parent, _ = await self.record(Reads.add_possible_inputs, f"{parent}/{path}")
                inputs |= in_parent
        return inputs

    async def _find_included_inputs(self, source: Directory | Release, location: GitPath) -> Inputs:
        """Return the possible inputs of a source whose Flux GitRepository has `spec.include`."""
        assert location.artifact
        if isinstance(source, Directory):
            components = source.overrides.get("components", ())
            paths = [f"{location.path}/{name}" for name in (".", *components)]
        else:
            paths = [location.path, *source.default_values]

        locations = [replace(location, path=path) for path in paths]
        locations += (included for _, included in location.artifact.includes)
        inputs = Inputs(has_remote_files=not all(map(self.is_local, locations)))
        return add_ignore_files(inputs | await self.find_possible_inputs(locations))

    def is_local(self, location: Remote) -> bool:
        """Return whether a path is in the planned revision."""
        return self.context.is_local(location)

    def may_be_local(self, location: GitPath) -> bool:
        """Return whether a path is in the planned revision, or may get its files from there.

        An unknown URL may be a mirror, and CI may build an artifact from this repository. Without
        a list, the URL may also be this repository's old one.
        """
        # Every repository has the path ".", so it's no evidence of a link to this one.
        is_subpath = posixpath.normpath(location.path) != "."
        if location.archive:
            is_immutable = "sha256:" in location.archive.version
            return is_subpath and not is_immutable
        try:
            return self.context.is_in_planned_revision(location)
        except NotRenderable:  # the config doesn't list its URL or branch
            return is_subpath and not (
                self.context.access.is_listed and self._seems_foreign(location)
            )

    def _seems_foreign(self, location: GitPath) -> bool:
        """Return whether a URL is neither one of this repository's, nor named like a mirror."""
        access = self.context.access
        is_unknown = bool(access.planned_urls) and is_unlisted(location, access)
        return is_unknown and not may_be_mirror(location, access)


def add_ignore_files(inputs: Inputs) -> Inputs:
    """Add the `.sourceignore` files that could hide one of the inputs from Flux."""
    directories = {posixpath.dirname(path) for path in inputs.paths}
    return inputs | Inputs(
        frozenset(posixpath.join(directory, IGNORE_FILE) for directory in directories)
    )


def _find_parents(root: Path, path: str) -> set[str]:
    """Return the subdirectories of a checkout that contain the directory `path`."""
    infix = f"/{posixpath.normpath(path)}/"
    return {file.partition(infix)[0] for file in list_entries(root, "") if infix in file}


def _run_ignoring_errors[T](reads: Reads, step: Callable[..., T], *args: object) -> T | None:
    """Run a step and ignore its failure, which the render will report."""
    with suppress(ForetellError, OSError):
        return step(reads, *args)
    return None
