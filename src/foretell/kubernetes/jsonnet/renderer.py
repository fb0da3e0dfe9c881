"""Recognize and render Jsonnet programs."""

import posixpath
import re
from collections.abc import Mapping, Sequence, Set

from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.jsonnet.program import prepare_program
from foretell.kubernetes.jsonnet.recognize import find_programs
from foretell.kubernetes.jsonnet.render import render_program
from foretell.kubernetes.jsonnet.source import JsonnetSource
from foretell.kubernetes.jsonnet.tanka import MAIN_FILE
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.kubernetes.sources.inspection import SourceInspector
from foretell.kubernetes.sources.objects import RenderResult
from foretell.kubernetes.sources.renderer import FileRenderer
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import GitPath
from foretell.secrets.names import get_name_patterns
from foretell.system.reads import Reads


class JsonnetRenderer(FileRenderer[JsonnetSource]):
    """Renders a Jsonnet file or a Tanka environment."""

    source_type = JsonnetSource
    agent_type = "jsonnet"
    code_pattern = re.compile(rb"(?m)^(?:local \w++ ?[=(]|function ?\()")
    missing_input_pattern = re.compile(r"undefined external variable|missing argument", re.I)

    def make_source(self, location: GitPath) -> JsonnetSource:
        return JsonnetSource(location, is_standalone=True)

    def recognize(self, files: RepositoryFiles, paths: Sequence[str]) -> Mapping[str, Set[str]]:
        return find_programs(files, paths)

    def get_target_path(self, file: str) -> str:
        directory, name = posixpath.split(file)
        return directory if name == MAIN_FILE else file

    async def find_inputs(self, inspector: SourceInspector, source: JsonnetSource) -> Inputs:
        inputs, _ = await inspector.record(prepare_program, source)
        return inputs

    async def render(self, context: RenderContext, source: JsonnetSource) -> RenderResult:
        reads = Reads((await context.check_out(source.location)).resolve())
        program = await context.tools.isolation.run(prepare_program, reads, source)
        async with context.shared_state.tool_semaphore:
            return await render_program(
                context.tools,
                program,
                timeout=context.config.timeout,
                secret_names=get_name_patterns(context.compare),
            )
