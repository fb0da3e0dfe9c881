"""Run `helmfile build` on an edited copy of a checkout, confined to that copy.

See docs/adr/0029-confine-helmfile-and-render-its-releases.md.
"""

import os
import posixpath
import re
import shutil
import signal
import tempfile
from collections.abc import Collection, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from datetime import timedelta
from pathlib import Path
from typing import Any

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected, InvalidRequest, Unavailable
from foretell.kubernetes.diff import collect_secrets
from foretell.kubernetes.helm.client import GO_MEMORY_ENV, MAX_MEMORY_BYTES, MAX_OUTPUT_BYTES
from foretell.kubernetes.helmfile.placeholders import ENCRYPTED, EXEC, EditedFile, edit_file
from foretell.kubernetes.inputs import read_input
from foretell.kubernetes.sources.fields import Fields
from foretell.secrets.masking import Secrets
from foretell.system.landlock import ELF_MAGIC, OpenedFiles, can_confine, confine
from foretell.system.process import CompletedProcess, Limits, ProcessError, TimedOut, run
from foretell.system.programs import HELM, HELMFILE
from foretell.system.scratch import get_scratch_folder
from foretell.system.tree import safe_join
from foretell.text.wording import shorten

_MAX_EDITED_BYTES = 1024**2
_NO_RELEASES = 3
"""The exit code if the environment isn't defined, or has no release."""
_SOURCE = re.compile(r"(?m)^---\n#  Source: (.*)$")
_AMBIGUOUS = re.compile(rb'(?im)(?:"(?:y|n|yes|no|on|off)"|T00:00:00Z)$')
_QUOTED_INPUT = re.compile(r'(?is)offending yaml.*|`[^`]*+`?| = "[^\n]*+')
"""Matches the files and values that helmfile's errors quote. They may be secret."""
_CONFINED = re.compile(
    r'permission denied|executable file not found|plugin|--chart|://|"values" already defined'
)
"""Matches the errors that only a plan has."""
_TEMPLATE_ERROR = re.compile(r"map has no entry|not defined|unclosed action|unexpected EOF")


@dataclass(frozen=True, slots=True)
class State:
    """One helmfile, with its bases merged and its templates and values files evaluated."""

    file: str
    fields: Fields


@dataclass(frozen=True, slots=True)
class Build:
    """The states that helmfile has computed, or else the reason for its `failure`.

    `opened` are the files that it has read, and `edited` those of them that need something that a
    plan doesn't have. `is_error` means that the deployment would fail too.
    """

    states: Sequence[State] = ()
    opened: frozenset[str] = frozenset()
    edited: Mapping[str, EditedFile] = field(default_factory=dict, repr=False)
    failure: str = ""
    is_error: bool = False


@dataclass(frozen=True, slots=True)
class _Command:
    """Runs `helmfile build` on the `copy`. `folder` is for its temporary folders."""

    argv: Sequence[str]
    helm: Path
    copy: Path
    folder: Path
    timeout: timedelta

    async def run(self, *arguments: str, has_old_yaml: bool = False) -> CompletedProcess:
        limits = Limits(
            self.timeout,
            MAX_MEMORY_BYTES,
            MAX_OUTPUT_BYTES,
            network=False,
            stop_signal=signal.SIGKILL,
        )
        env = {
            "PATH": "/nonexistent",
            "HOME": "/nonexistent",
            "TMPDIR": str(self.folder),
            "HELMFILE_CACHE_HOME": str(self.folder),
            "HELMFILE_GO_YAML_V3": "false" if has_old_yaml else "true",
            **GO_MEMORY_ENV,
        }
        argv = [*self.argv, "build", *arguments]
        confined = confine(argv, read=[self.copy], scratch=[self.folder], execute=[self.helm])
        try:
            return await run(confined, limits=limits, cwd=self.copy, env=env)
        except ProcessError as error:
            reason = "timeout" if isinstance(error, TimedOut) else "rejected"
            raise AgentRejected(f"helmfile was stopped: {error.message}", reason=reason) from error


async def build_helmfile(
    tools: AgentTools, root: Path, path: str, environment: str, timeout: timedelta
) -> Build:
    """Evaluate the file or folder `path` of the checkout `root`.

    Raises AgentRejected if the path doesn't exist, or helmfile exceeds a limit.
    """
    if not safe_join(root, path).exists():
        raise AgentRejected(f"{path} doesn't exist: check the path")
    if not can_confine():
        return Build(failure="Foretell runs helmfile only on Linux 5.13 or newer with Landlock")
    try:
        helmfile, helm = [(await tools.programs.find(name)).resolve() for name in (HELMFILE, HELM)]
    except InvalidRequest as error:  # an error would also fail plans that don't need helmfile
        return Build(failure=error.message)
    with tempfile.TemporaryDirectory(dir=get_scratch_folder()) as name:
        copy, folder = Path(name).resolve() / "repository", Path(name).resolve() / "temporary"
        folders, edited = await tools.isolation.run(_copy_checkout, root, copy)
        folder.mkdir()
        (folder / "Chart.yaml").touch()
        # With this chart in place of all others, helmfile neither pulls nor converts any.
        argv = [str(helmfile), f"--helm-binary={helm}", f"--chart={folder}"]
        argv += [f"--file={copy / path}", f"--environment={environment}"]
        command = _Command(argv, helm, copy, folder, timeout)
        try:
            with closing(OpenedFiles(copy, folders)) as watch:
                completed = await command.run("--embed-values")
                opened = frozenset(watch.list_paths())
        except Unavailable as error:
            return Build(failure=error.message)
        build = Build((), opened, {file: edited[file] for file in opened & edited.keys()})
        if completed.returncode == _NO_RELEASES:
            return build
        if completed.returncode != 0:
            message = await tools.isolation.run(_format_error, completed.stderr, copy, opened)
            failure = f"helmfile failed: {message}"
            return replace(build, failure=failure, is_error=_fails_deployment(build, message))
        outputs = [completed.stdout]
        if _AMBIGUOUS.search(completed.stdout):
            outputs.append((await command.run("--embed-values", has_old_yaml=True)).stdout)
            outputs.append((await command.run()).stdout)
        return replace(build, states=await tools.isolation.run(_read_states, copy, *outputs))


def _fails_deployment(build: Build, message: str) -> bool:
    """Return False if a placeholder or the confinement may have caused the error."""
    needs = {name for file in build.edited.values() for name in file.needs}
    if not build.opened or _CONFINED.search(message) or needs & {EXEC, ENCRYPTED}:
        return False
    return not needs or bool(_TEMPLATE_ERROR.search(message))


def _copy_checkout(root: Path, copy: Path) -> tuple[list[str], dict[str, EditedFile]]:
    """Return the folders of the copy, and the files that need something that a plan lacks."""
    folders, edited = [""], {}
    for folder in folders:
        (copy / folder).mkdir()
        for entry in list(os.scandir(root / folder)):
            path = posixpath.join(folder, entry.name)
            if entry.name == ".git":
                continue
            if entry.is_symlink():
                (copy / path).symlink_to(os.readlink(entry))
            elif entry.is_dir():
                folders.append(path)
            elif entry.is_file() and (file := _copy_file(Path(entry), copy / path)) and file.needs:
                edited[path] = replace(file, text="")
    return folders, edited


def _copy_file(source: Path, destination: Path) -> EditedFile | None:
    with source.open("rb") as stream:
        content = stream.read(_MAX_EDITED_BYTES)
    if content.startswith(ELF_MAGIC):
        return None
    file = None
    with suppress(UnicodeDecodeError):
        if len(content) < _MAX_EDITED_BYTES:
            text = content.decode()
            if (file := edit_file(source.name, text)).text != text:
                destination.write_bytes(file.text.encode())
                return file
    try:
        os.link(source, destination)
    except OSError:
        shutil.copyfile(source, destination)
    return file


def _format_error(output: bytes, copy: Path, opened: Collection[str]) -> str:
    text = _QUOTED_INPUT.sub("…", output.decode(errors="replace").replace(f"{copy}/", ""))
    secrets = Secrets()
    for path in opened:
        collect_secrets(read_input(copy, path).decode(errors="replace"), secrets)
    return shorten(secrets.mask_text(" ".join(text.split())), 1000)


def _parse_output(copy: Path, output: bytes) -> list[State]:
    _, *parts = _SOURCE.split(output.decode(errors="replace"))
    states = [
        State(os.path.relpath(file, copy), Fields(Fields.parse(text, "helmfile's output").value))
        for file, text in zip(parts[::2], parts[1::2], strict=True)
    ]
    return sorted(states, key=lambda state: state.file)  # helmfile evaluates files concurrently


def _read_states(copy: Path, output: bytes, *other_outputs: bytes) -> list[State]:
    """Parse helmfile's output, and correct the types of the values that come from files.

    In a deployment, helm reads those files as YAML 1.1, where `no` is false. To embed them,
    helmfile reads them as YAML 1.2. The `other_outputs` are with YAML 1.1, and without embedding.
    """
    builds = [_parse_output(copy, text) for text in (output, *other_outputs)]
    releases = [
        [release for state in states for release in state.fields.get_maps("releases")]
        for states in builds
    ]
    if other_outputs and len(set(map(len, releases))) == 1:
        for release, *others in zip(*releases, strict=True):
            layers, old_layers, inline = (
                item.value.get("values", []) for item in (release, *others)
            )
            for index, (layer, old_layer) in enumerate(zip(layers, old_layers, strict=False)):
                layers[index] = layer if layer in inline else _use_old_types(layer, old_layer)
    return builds[0]


def _use_old_types(value: Any, old: Any) -> Any:
    match value, old:
        case dict(), dict():
            return {key: _use_old_types(item, old.get(key)) for key, item in value.items()}
        case list(), list() if len(value) == len(old):
            return list(map(_use_old_types, value, old))
        case str(), bool():
            return old
        case str(), str() if value == f"{old}T00:00:00Z":
            return old
    return value
