"""Run `helmfile build` on an edited copy of a checkout, confined to that copy.

See docs/adr/0029-confine-helmfile-and-render-its-releases.md.
"""

import os
import posixpath
import re
import shutil
import signal
import tempfile
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import closing, suppress
from copy import deepcopy
from dataclasses import dataclass, field, replace
from datetime import timedelta
from pathlib import Path

from foretell.engine.agent.interface import AgentTools
from foretell.errors import (
    AgentRejected,
    InvalidRequest,
    MachineFailure,
    NotRenderable,
    Unavailable,
)
from foretell.kubernetes.diff import collect_secrets
from foretell.kubernetes.helm.client import GO_MEMORY_ENV, MAX_MEMORY_BYTES, MAX_OUTPUT_BYTES
from foretell.kubernetes.helmfile.inputs import add_possible_inputs
from foretell.kubernetes.helmfile.placeholders import ENCRYPTED, EXEC, EditedFile, edit_file
from foretell.kubernetes.helmfile.values_files import (
    ORIGINAL_SUFFIX,
    State,
    create_unused_files,
    embed_values,
    wrap_templates,
)
from foretell.kubernetes.inputs import encode, read_input
from foretell.kubernetes.sources.fields import Fields
from foretell.secrets.masking import Secrets
from foretell.system.landlock import ELF_MAGIC, OpenedFiles, can_confine, confine
from foretell.system.process import CompletedProcess, Limits, run
from foretell.system.reads import Reads
from foretell.system.scratch import get_scratch_directory
from foretell.system.toolchain import HELM, HELMFILE, ExternalTool
from foretell.system.tree import safe_join
from foretell.text.wording import shorten

_CANNOT_CONFINE = (
    "Foretell can confine helmfile only on Linux 5.13 or newer with Landlock. If you trust both "
    "revisions, plan locally with FORETELL_UNCONFINED_HELMFILE=true"
)
_MAX_EDITED_BYTES = 1024**2
_NO_RELEASES = 3
"""The exit code if the environment isn't defined, or has no release."""
_SOURCE = re.compile(r"(?m)^---\n#  Source: (.*)$")
_MISSING_HELM = re.compile(rb'exec: "(helm[\w.-]{1,40})": executable file not found')
_MAX_HELM_NAMES = 5
_VARIABLE_NAME = re.compile(r"\b(?!GO|HELM|LD_)[A-Z][A-Z0-9_]{1,60}\b")
"""Matches what may be a variable's name, except for those that configure the tools."""
_MAX_VARIABLES = 5000
_COMMON_VARIABLES = (
    "CI", "HOME", "USER", "PWD", "SHELL", "HOSTNAME", "LANG", "KUBECONFIG", "GITHUB_ACTIONS",
    "GITHUB_REF", "GITHUB_SHA", "GITLAB_CI", "CI_COMMIT_SHA", "GITEA_ACTIONS", "ARGOCD_APP_NAME",
)  # fmt: skip
_QUOTED_INPUT = re.compile(r'(?is)offending yaml.*|`[^`]*+`?| = "[^\n]*+')
"""Matches the files and values that helmfile's errors quote. They may be secret."""
_CONFINED = re.compile(
    r'permission denied|executable file not found|plugin|--chart|://|"values" already defined'
    r"|fork/exec"
)
"""Matches the errors that only a plan has."""
_NEEDS_TEMPLATE_SUFFIX = b"Add the .gotmpl file extension"
_TEMPLATE_ERROR = re.compile(r"map has no entry|not defined|unclosed action|unexpected EOF")


@dataclass(frozen=True, slots=True)
class Build:
    """The states that helmfile has computed, or else the reason for its `failure`.

    `opened` are the files that it has read, and `edited` those of them that need something that a
    plan doesn't have. `is_error` means that the deployment would fail too. `has_hidden_variable`
    means that the result depends on a variable that no template names in a call. `is_version_0`
    means that the file has templates that only helmfile before version 1 evaluates.
    """

    states: Sequence[State] = ()
    opened: frozenset[str] = frozenset()
    edited: Mapping[str, EditedFile] = field(default_factory=dict, repr=False)
    failure: str = ""
    is_error: bool = False
    has_hidden_variable: bool = False
    is_version_0: bool = False


@dataclass(slots=True)
class _Command:
    """Runs `helmfile build` on the `copy`. `directory` is for its temporary directories.

    `file` is the helmfile or its directory. `bin_dir` is its PATH, with links to `helm`.
    """

    argv: Sequence[str]
    file: Path
    helm: Path
    bin_dir: Path
    copy: Path
    directory: Path
    timeout: timedelta
    has_template_link: bool = False

    @property
    def template_link(self) -> Path:
        """A second name for the file, under which helmfile evaluates it as a template."""
        return self.file.with_name(f"{self.file.name}.foretell.gotmpl")

    async def run(self, *arguments: str, variables: Iterable[str] = ()) -> CompletedProcess:
        limits = Limits(
            self.timeout,
            MAX_MEMORY_BYTES,
            MAX_OUTPUT_BYTES,
            network=False,
            stop_signal=signal.SIGKILL,
        )
        env = {
            "HOME": "/nonexistent",
            **dict.fromkeys(variables, "true"),
            "PATH": str(self.bin_dir),
            "TMPDIR": str(self.directory),
            "HELMFILE_CACHE_HOME": str(self.directory),
            **GO_MEMORY_ENV,
        }
        file = self.template_link if self.has_template_link else self.file
        argv = [*self.argv, f"--file={file}", "build", *arguments]
        if can_confine():
            argv = confine(argv, read=[self.copy], scratch=[self.directory], execute=[self.helm])
        return await run(argv, limits=limits, cwd=self.copy, env=env, name="helmfile build")

    async def run_with_any_helm(self) -> CompletedProcess:
        """Run it, and let our helm stand in for each `helmBinary` such as `helm3`.

        The option `--helm-binary` would do that too, but hide the helmfile's own choice.
        """
        name = "helm"
        for _ in range(_MAX_HELM_NAMES):
            with suppress(FileExistsError):
                (self.bin_dir / name).symlink_to(self.helm)
            completed = await self.run()
            if not (missing := _MISSING_HELM.search(completed.stderr)):
                break
            name = missing[1].decode()
        return completed

    async def run_as_any_version(self) -> CompletedProcess:
        """Run it, and if necessary evaluate the file as a template, as helmfile 0.x always did."""
        completed = await self.run_with_any_helm()
        is_template = _NEEDS_TEMPLATE_SUFFIX in completed.stderr and self.file.is_file()
        if not is_template or os.path.lexists(self.template_link):
            return completed
        self.template_link.symlink_to(self.file.name)
        self.has_template_link = True
        second = await self.run_with_any_helm()
        return second if second.returncode == 0 else completed


async def build_helmfile(
    tools: AgentTools,
    root: Path,
    path: str,
    environment: str,
    timeout: timedelta,
    *,
    tries_variables: bool,
) -> Build:
    """Evaluate the file or directory `path` of the checkout `root`.

    With `tries_variables`, it runs once more to find out `has_hidden_variable`.
    Raises AgentRejected if the path doesn't exist, and MachineFailure.
    """
    if not safe_join(root, path).exists():
        raise AgentRejected(f"{path} doesn't exist: check the path")
    if not (can_confine() or tools.settings.runs_unconfined_helmfile):
        return Build(failure=_CANNOT_CONFINE)
    helmfile, helm = [await _find_binary(tools, name) for name in (HELMFILE, HELM)]
    with tempfile.TemporaryDirectory(dir=get_scratch_directory()) as name:
        parent = Path(name).resolve()
        copy, directory, bin_dir = parent / "repository", parent / "temporary", parent / "bin"
        directories, edited = await tools.isolation.run(_copy_checkout, root, copy)
        bin_dir.mkdir()
        directory.mkdir()
        (directory / "Chart.yaml").touch()
        # With this chart in place of all others, helmfile neither pulls nor converts any.
        argv = [str(helmfile), f"--chart={directory}", f"--environment={environment}"]
        command = _Command(argv, copy / path, helm, bin_dir, copy, directory, timeout)
        try:
            if can_confine():
                with closing(OpenedFiles(copy, directories)) as watch:
                    outputs = await _run_twice(tools, command)
                    opened = frozenset(x.removesuffix(ORIGINAL_SUFFIX) for x in watch.list_paths())
            else:
                opened = await tools.isolation.run(_estimate_opened_files, root, path)
                outputs = await _run_twice(tools, command)
        except Unavailable as error:
            raise MachineFailure(error.message) from error
        build = Build((), opened, {file: edited[file] for file in opened & edited.keys()})
        build = replace(build, is_version_0=command.has_template_link)
        build = await tools.isolation.run(_read_outputs, copy, build, outputs)
        if tries_variables and not build.failure:
            names = await tools.isolation.run(_list_unused_variables, root, build)
            other = await command.run("--embed-values", variables=names)
            lines = [sorted(item.stdout.splitlines()) for item in (outputs[-1], other)]
            return replace(build, has_hidden_variable=lines[0] != lines[1])
        return build


async def _find_binary(tools: AgentTools, tool: ExternalTool) -> Path:
    """Return the tool itself. A script that starts it couldn't run confined, or without PATH."""
    path = (await tools.toolchain.find(tool)).resolve()
    with suppress(OSError), path.open("rb") as file:
        if file.read(2) == b"#!":
            return await tools.toolchain.find_pinned(tool)
    return path


def _estimate_opened_files(root: Path, path: str) -> frozenset[str]:
    reads = Reads(root.resolve())
    add_possible_inputs(reads, path)
    return frozenset(name for name in reads.paths if (root / name).is_file())


async def _run_twice(tools: AgentTools, command: _Command) -> list[CompletedProcess]:
    """Return the output with the names of the values files, and then that with their content."""
    completed = await command.run_as_any_version()
    if completed.returncode != 0:
        return [completed]
    with suppress(NotRenderable):  # `_read_outputs` reports it
        await tools.isolation.run(_prepare_embedding, command.copy, completed.stdout)
    return [completed, await command.run("--embed-values")]


def _prepare_embedding(copy: Path, output: bytes) -> None:
    states = _parse_output(copy, output)
    create_unused_files(copy, states)
    wrap_templates(copy, states)


def _read_outputs(copy: Path, build: Build, outputs: Sequence[CompletedProcess]) -> Build:
    """Add the states to the build, or its failure."""
    if outputs[-1].returncode == _NO_RELEASES:
        return build
    if outputs[-1].returncode != 0:
        message = f"helmfile failed: {_format_error(outputs[-1].stderr, copy, build.opened)}"
        return replace(build, failure=message, is_error=_fails_deployment(build, message))
    try:
        states, wrapped = (_parse_output(copy, item.stdout) for item in outputs)
        return replace(build, states=embed_values(copy, states, wrapped))
    except NotRenderable as error:
        return replace(build, failure=error.message)
    except InvalidRequest as error:
        return replace(build, failure=error.message, is_error=_fails_deployment(build, ""))


def _list_unused_variables(root: Path, build: Build) -> list[str]:
    """Return the names of variables that should have no effect, because no call names them."""
    texts = (read_input(root, path).decode(errors="replace") for path in sorted(build.opened))
    words = (word for text in texts for word in _VARIABLE_NAME.findall(text))
    used = {name for file in build.edited.values() for name in file.variables}
    names = dict.fromkeys((*_COMMON_VARIABLES, *words))
    return [name for name in names if name not in used][:_MAX_VARIABLES]


def _fails_deployment(build: Build, message: str) -> bool:
    """Return False if a placeholder or the confinement may have caused the error."""
    needs = {name for file in build.edited.values() for name in file.needs}
    if not build.opened or _CONFINED.search(message) or needs & {EXEC, ENCRYPTED}:
        return False
    return not needs or bool(_TEMPLATE_ERROR.search(message))


def _copy_checkout(root: Path, copy: Path) -> tuple[list[str], dict[str, EditedFile]]:
    """Return the directories of the copy, and the files that use something that a plan lacks."""
    directories, edited = [""], {}
    for directory in directories:
        (copy / directory).mkdir()
        for entry in list(os.scandir(root / directory)):
            path = posixpath.join(directory, entry.name)
            if entry.name == ".git":
                continue
            if entry.is_symlink():
                (copy / path).symlink_to(os.readlink(entry))
            elif entry.is_dir():
                directories.append(path)
            elif entry.is_file() and (file := _copy_file(Path(entry), copy / path)):
                edited[path] = replace(file, text="")
    return directories, edited


def _copy_file(source: Path, destination: Path) -> EditedFile | None:
    with source.open("rb") as stream:
        content = stream.read(_MAX_EDITED_BYTES)
    if content.startswith(ELF_MAGIC):
        return None
    text = content.decode(errors="surrogateescape")
    if len(content) < _MAX_EDITED_BYTES:
        file = edit_file(source.name, text)
    else:
        file = EditedFile(text, uses=frozenset({f"anything in the large file {source.name}"}))
    if file.text != text:
        destination.write_bytes(file.text.encode(errors="surrogateescape"))
    else:
        try:
            os.link(source, destination)
        except OSError:
            shutil.copyfile(source, destination)
    return file if file.needs or file.uses else None


def _format_error(output: bytes, copy: Path, opened: Collection[str]) -> str:
    text = _QUOTED_INPUT.sub("…", output.decode(errors="replace").replace(f"{copy}/", ""))
    secrets = Secrets()
    for path in opened:
        for name in (path, path + ORIGINAL_SUFFIX):
            collect_secrets(read_input(copy, name).decode(errors="replace"), secrets)
    return shorten(secrets.mask_text(" ".join(text.split())), 1000)


def _parse_output(copy: Path, output: bytes) -> list[State]:
    _, *parts = _SOURCE.split(output.decode(errors="replace"))
    states = []
    for source, text in zip(parts[::2], parts[1::2], strict=True):
        fields = Fields(deepcopy(Fields.parse(text, "helmfile's output").value))
        # `Source:` is the working directory and then `filepath`, even if that is absolute.
        file = fields.get_str("filepath")
        is_absolute = os.path.isabs(file) and source.endswith(file)
        states.append(State(os.path.relpath(file if is_absolute else source, copy), fields))
    # helmfile evaluates files concurrently, and one file can be included with different values.
    return sorted(states, key=lambda x: (x.file, encode(x.fields.value.get("renderedvalues"))))
