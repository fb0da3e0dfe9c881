"""Recognize and render Jsonnet programs."""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence, Set

from foretell.frozen import replace
from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.jsonnet.program import list_imports, prepare_program
from foretell.kubernetes.jsonnet.render import render_program
from foretell.kubernetes.jsonnet.source import JsonnetSource
from foretell.kubernetes.jsonnet.tanka import MAIN_FILE, PROJECT_FILES
from foretell.kubernetes.sources.files.both_revisions import RepositoryFiles
from foretell.kubernetes.sources.inspection import SourceInspector
from foretell.kubernetes.sources.objects import RenderResult
from foretell.kubernetes.sources.pointers import blame_placeholders
from foretell.kubernetes.sources.renderer import FileRenderer
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import GitPath
from foretell.system.reads import Reads
from foretell.text.paths import find_reachable, join, list_parents


class JsonnetRenderer(FileRenderer[JsonnetSource]):
    """Renders a Jsonnet file or a Tanka environment."""

    source_type = JsonnetSource
    agent_type = "jsonnet"
    code_pattern = re.compile(rb"(?m)^(?:local \w++ ?[=(]|function ?\()")
    missing_input_pattern = re.compile(r"undefined external variable|missing argument", re.I)

    def make_source(self, location: GitPath) -> JsonnetSource:
        return JsonnetSource(location, is_standalone=True)

    def recognize(self, files: RepositoryFiles, paths: Sequence[str]) -> Mapping[str, Set[str]]:
        return _find_programs(files, paths)

    def get_target_path(self, file: str) -> str:
        directory, name = posixpath.split(file)
        return directory if name == MAIN_FILE else file

    async def find_inputs(self, inspector: SourceInspector, source: JsonnetSource) -> Inputs:
        inputs, _ = await inspector.record(prepare_program, source)
        return inputs

    async def render(self, context: RenderContext, source: JsonnetSource) -> RenderResult:
        reads = Reads((await context.check_out(source.location)).resolve())
        program = await context.tools.isolation.run(prepare_program, reads, source)
        async with context.services.shared.tool_semaphore:
            with blame_placeholders(program.pointers):
                result = await render_program(
                    context.tools,
                    program,
                    timeout=context.settings.timeout,
                    secret_names=context.settings.secret_names,
                )
        return replace(result, problems=program.pointers)


def _find_programs(files: RepositoryFiles, paths: Sequence[str]) -> dict[str, set[str]]:
    """Return the files to evaluate, each with its direct and indirect imports.

    A program is a Tanka environment, or a `.jsonnet` file that no other file imports. The latter
    needs the word `apiVersion` in its files, as Jsonnet also generates dashboards and pipelines.
    """
    imports = {path: set(_find_imports(files, path)) for path in paths}
    imported = set[str]().union(*imports.values())

    programs = {}
    for path in paths:
        is_environment = _is_environment(files, path)
        is_top_level = path.endswith(".jsonnet") and path not in imported
        if not (is_environment or is_top_level):
            continue

        program_files = find_reachable(path, lambda file: imports.get(file, ()))
        if is_environment or any("apiVersion" in files.read(file) for file in program_files):
            programs[path] = program_files - {path}
    return programs


def _find_imports(files: RepositoryFiles, path: str) -> Iterator[str]:
    """Yield the files that a file may import from its own directory or from the project's `lib`."""
    project_dir = _find_project(files, path) or ""
    directories = (posixpath.dirname(path), join(project_dir, "lib"))
    for name, _ in list_imports(files.read(path)):
        yield from {join(directory, name) for directory in directories} & files.files


def _is_environment(files: RepositoryFiles, path: str) -> bool:
    """Return whether a file is the entry point of a Tanka environment."""
    directory, name = posixpath.split(path)
    if name != MAIN_FILE:
        return False
    if "tanka.dev" in files.read(join(directory, "spec.json")):
        return True
    return "environments" in directory.split("/") and _find_project(files, path) is not None


def _find_project(files: RepositoryFiles, path: str) -> str | None:
    """Return the nearest Tanka project above a file: "" for the root, or None if there is none."""
    for directory in list_parents(path):
        if any(join(directory, name) in files.files for name in PROJECT_FILES):
            return directory
    return None
