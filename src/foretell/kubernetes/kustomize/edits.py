"""Run `kustomize edit`, as Argo CD does for an Application, and a pipeline for its `images`.

The command has rules of its own. For example, it sorts `images`, and that order decides which entry
wins if one renames an image and another sets the tag of the new name.

It gets a copy of the kustomization with only the fields that it edits. None of them can name a file
or a URL. The edited fields then replace those of the kustomization, before `copier.py` checks it.
"""

import re
import tempfile
from collections.abc import Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from typing import Any

from foretell.engine.agent.errors import RendererError
from foretell.kubernetes.helm.client import make_go_memory_env
from foretell.kubernetes.kustomize.cli import find_standalone, make_limits
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.services import RenderServices
from foretell.kubernetes.sources.specs import KustomizeEdit
from foretell.system.isolation.process import run
from foretell.system.isolation.scratch import get_scratch_directory
from foretell.text.yaml import dump

_MAX_ARGUMENT_BYTES = 128 * 1024
"""The limit of Linux, `MAX_ARG_STRLEN`."""
_KNOWN_ERRORS = {
    re.compile(r"(?m)^Error: (?:label|annotation) ([\w./-]++) already in kustomization file"): (
        "{} is already in the kustomization file. Remove it, or set {force}"
    ),
    re.compile(r"(?m)^Error: invalid format of image"): (
        "invalid format of image. Write NAME:TAG or NAME=IMAGE"
    ),
    re.compile(r"(?m)^Error: .*--without-selector"): (
        "labelIncludeTemplates needs labelWithoutSelector"
    ),
}
"""Other messages aren't shown, because they quote values, which may be secret."""


async def run_edits(
    context: RenderContext, fields: Mapping[str, Any], edits: Sequence[KustomizeEdit]
) -> dict[str, Any]:
    """Return the editable `fields` after the edits. Raises RendererError if one fails."""
    content = dump(fields).encode()
    for edit in edits:
        content = await context.tools.cache.call(
            _run_edit, context.services, content, edit, context.settings.timeout
        )

    edited = await context.tools.isolation.run(Fields.parse, content, "the edited kustomization")
    # Kustomize adds the other two. The original may be a Component, or have no kind.
    return {key: value for key, value in edited.value.items() if key not in ("apiVersion", "kind")}


async def _run_edit(
    services: RenderServices, content: bytes, edit: KustomizeEdit, timeout: timedelta
) -> bytes:
    if any("\0" in value or len(value.encode()) >= _MAX_ARGUMENT_BYTES for value in edit.values):
        raise _make_error(edit, "a value is too long for a command, or has a null character")

    argv = [str(await find_standalone(services.tools)), "edit", *edit.command, "--", *edit.values]
    limits = make_limits(timeout)
    with tempfile.TemporaryDirectory(dir=get_scratch_directory()) as directory:
        file = Path(directory, "kustomization.yaml")
        file.write_bytes(content)
        env = {"HOME": directory, "TMPDIR": directory, **make_go_memory_env()}
        async with services.shared.tool_semaphore:
            completed = await run(argv, limits=limits, cwd=file.parent, env=env)
        if completed.returncode != 0:
            raise _make_error(edit, _explain(edit, completed.stderr.decode(errors="replace")))
        return file.read_bytes()


def _explain(edit: KustomizeEdit, output: str) -> str:
    force = "forceCommonLabels" if "label" in edit.command else "forceCommonAnnotations"
    for pattern, message in _KNOWN_ERRORS.items():
        if match := pattern.search(output):
            return message.format(*match.groups(), force=force)
    command = " ".join(edit.command)
    return f"`kustomize edit {command}` fails. Check this field, and the kustomization file"


def _make_error(edit: KustomizeEdit, reason: str) -> RendererError:
    return RendererError(f"{edit.field}: {reason}")
