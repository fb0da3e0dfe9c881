"""Evaluate a helmfile by running `helmfile build` on an edited copy of the checkout.

helmfile runs in up to three phases:

1. Plainly, to list the releases and the names of their values files.
2. With `--embed-values`, to evaluate the templates in those files. See `values_files.py`.
3. Optionally with many environment variables set. If the output differs, a template reads a
   variable in a way that the search of its text has missed.
"""

import os
import posixpath
import re
import shutil
import tempfile
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import closing, suppress
from copy import deepcopy
from datetime import timedelta
from pathlib import Path

from msgspec import field

from foretell.engine.agent.interface import AgentTools
from foretell.errors import (
    AgentRejected,
    InvalidRequest,
    MachineFailure,
    NotRenderable,
    Unavailable,
)
from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.file_search import read_input_text, read_original
from foretell.kubernetes.helmfile.command import (
    LINK_SUFFIX,
    BuildCommand,
    find_binary,
    read_version,
)
from foretell.kubernetes.helmfile.fields import is_newer_field
from foretell.kubernetes.helmfile.inputs import add_possible_inputs
from foretell.kubernetes.helmfile.placeholders import (
    ENCRYPTED,
    EXEC,
    EditedFile,
    HiddenUse,
    describe_edits,
    edit_file,
)
from foretell.kubernetes.helmfile.stated_inputs import StatedInputs
from foretell.kubernetes.helmfile.values_files import (
    ORIGINAL_SUFFIX,
    State,
    create_missing_files,
    embed_values,
    wrap_templates,
)
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.pointers import replace_pointer
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.prose import Text
from foretell.reasons import Reason
from foretell.secrets.masking import Secrets
from foretell.secrets.names import SecretNames
from foretell.system import known_versions
from foretell.system.cache_keys import encode
from foretell.system.checkout_provider import CheckoutTree
from foretell.system.isolation.landlock import ELF_MAGIC, OpenedFiles, can_confine
from foretell.system.isolation.process import CompletedProcess
from foretell.system.isolation.scratch import get_scratch_directory
from foretell.system.known_versions import Version
from foretell.system.memory_cache import await_both_sides
from foretell.system.reads import Reads
from foretell.system.toolchain import HELM, HELMFILE
from foretell.system.tree import safe_join
from foretell.text.lfs import PLACEHOLDER, is_lfs_pointer
from foretell.text.nested import get_maps
from foretell.text.wording import shorten
from foretell.text.yaml import dump, load_documents

_CANNOT_CONFINE = (
    "Foretell can confine helmfile only on Linux 5.13 or newer with Landlock. If you trust both "
    "revisions, plan locally with FORETELL_UNCONFINED_HELMFILE=true"
)
_NO_RELEASES = 3
"""The exit code if the environment isn't defined, or has no release."""
_SOURCE = re.compile(r"(?m)^---\n#  Source: (.*)$")
"""Precedes each state in the output. See `PrintState` in pkg/app/app.go (helmfile 1.5.2)."""
_VARIABLE_NAME = re.compile(r"\b(?!GO|HELM|LD_)[A-Z][A-Z0-9_]{1,60}\b")
"""Matches what may be a variable's name, except for those that configure the tools."""
_MAX_VARIABLES = 5000
_COMMON_VARIABLES = (
    "CI", "HOME", "USER", "PWD", "SHELL", "HOSTNAME", "LANG", "KUBECONFIG", "GITHUB_ACTIONS",
    "GITHUB_REF", "GITHUB_SHA", "GITLAB_CI", "CI_COMMIT_SHA", "GITEA_ACTIONS", "ARGOCD_APP_NAME",
)  # fmt: skip
_QUOTED_INPUT = re.compile(
    r"""
      offending[ ]yaml .*  # a whole file, to the end of the message
    | ` [^`]*+ `?          # cannot unmarshal `hunter2`
    | [ ]=[ ]" [^\n]*+     # password = "hunter2", to the end of the line
    """,
    re.IGNORECASE | re.DOTALL | re.VERBOSE,
)
"""Matches the files and values that helmfile's errors quote. They may be secret."""
_CONFINED = re.compile(
    r'permission denied|executable file not found|plugin|--chart|://|"values" already defined'
    r"|fork/exec"
)
"""Matches the errors that the confinement or the edits can cause."""
_UNKNOWN_FIELD = re.compile(r"field (\w++) not found in type (\S++)")
_REFUSED_CONDITION = "Condition value must be in the form"
_UNKNOWN_INPUT = ("not found in type", "cannot unmarshal", '" not defined', _REFUSED_CONDITION)
_BOOLEAN_CONDITION = re.compile(r"""(?i)\bcondition["']?: *+["']?(?:(?:true|false)\b|\{\{)""")
_FAILED_DOWNLOAD = re.compile(rb"git must be available|helmfile/pkg/remote\.")
"""Matches a failed download in the sandbox, where `HttpFileExists` panics (helmfile 1.5.2)."""
_EMPTY_VALUES_PATH = b'failed to render values files ""'
"""`--embed-values` also opens the files of disabled releases, which a deployment skips."""
_QUOTED_PLACEHOLDER = PLACEHOLDER[:7]
"""As much as helmfile's YAML parser quotes of a file of Git LFS that it gets as values."""
_TEMPLATE_ERROR = re.compile(r"map has no entry|not defined|unclosed action|unexpected EOF")
"""Matches the mistakes in a template that don't depend on the value of a variable."""
_MISSING_STATE_VALUE = re.compile(
    r"Values\b[^<>]{0,200}+>: (?:map has no entry for key|nil pointer evaluating)"
    r"|no value exist for key|environment values field"  # in a release's `condition`
)
_MISSING_VARIABLE = re.compile(r"required env var")
_STATE_VALUE_ADVICE = (
    "If your pipeline passes that state value, add it to `values`, `valuesFiles` or `placeholders` "
    "in the helmfile's entry"
)
VARIABLE_ADVICE = (
    "State your pipeline's variables in `environmentVariables` of the helmfile's entry"
)
_STATE_FILE = "state-values.yaml"
_UNEVALUATED_TEMPLATE = re.compile(r'(?:matching|exec:) "[^"{]*+\{\{')
_SUFFIXES = (".yaml", ".yml", ".json", ".gotmpl")
_MAX_ERROR_LENGTH = 1000

_MAX_EDITED_BYTES = 1024**2


class Build(Frozen):
    """The result of `helmfile build`. Paths are relative to the repository.

    Attributes:
        states: The evaluated content of the helmfile, and of each one that it includes.
            Empty after a `failure`, and also if the environment is undefined or has no release.
        opened: The files that helmfile has read.
        edited: Those of them that use something that a plan can't evaluate.
        missing_files: The problem of each values file that was replaced with an empty one.
        pointers: The problem of each opened file that is in Git LFS, and got a placeholder.
        failure: Why the helmfile couldn't be evaluated.
        is_error: The real deployment would have that failure too.
        lacks_state_value: That failure is about a state value, which a pipeline may pass.
        has_hidden_variable: The result depends on a variable that no call of `env` names.
        is_version_0: The file has templates that only helmfile 0.x evaluates.
        version: The version of the helmfile that has run.
    """

    states: Sequence[State] = ()
    opened: frozenset[str] = frozenset()
    edited: NoRepr[Mapping[str, EditedFile]] = field(default_factory=dict)
    missing_files: Mapping[str, RenderProblem] = field(default_factory=dict)
    pointers: Sequence[RenderProblem] = ()
    failure: Text | str | None = None
    failure_reason: Reason = Reason.OLD_ERROR
    is_error: bool = False
    lacks_state_value: bool = False
    has_hidden_variable: bool = False
    is_version_0: bool = False
    version: Version = ()

    @property
    def features(self) -> set[str]:
        """The features in the opened files that a plan doesn't evaluate, such as `exec`."""
        return {name for file in self.edited.values() for name in file.features}

    @property
    def has_only_real_inputs(self) -> bool:
        """Whether helmfile has read files, and none of them needs a placeholder."""
        return bool(self.opened) and not self.features


class _CheckoutCopy(Frozen):
    """An edited checkout. The `directories` are relative to `root`, which is "" among them."""

    root: Path
    directories: Sequence[str]


class _Runs(Frozen):
    """The plain run, and the one with embedded values. If the first one fails, it's also `last`."""

    command: BuildCommand
    first: CompletedProcess
    last: CompletedProcess
    missing_files: Mapping[str, RenderProblem] = field(default_factory=dict)


async def build_helmfile(
    tools: AgentTools,
    checkout: CheckoutTree,
    *,
    inputs: StatedInputs,
    timeout: timedelta,
    tries_variables: bool,
    secret_names: SecretNames,
) -> Build:
    """Evaluate the file or directory at the checkout's `path`.

    Args:
        tries_variables: Make the third run, which sets `has_hidden_variable`.
        secret_names: Identifies the values to mask in an error message.

    Raises:
        AgentRejected: The path or a values file doesn't exist.
        MachineFailure: This machine can't run helmfile, or can't watch the files that it opens.
    """
    root = checkout.root
    path = checkout.path
    for required in (path, *inputs.values_files):
        if not safe_join(root, required).exists():
            raise AgentRejected(f"{required} doesn't exist: check the path")
    if not (can_confine() or tools.settings.runs_unconfined_helmfile):
        return Build(failure=_CANNOT_CONFINE)
    helmfile = await find_binary(tools, HELMFILE)
    helm = await find_binary(tools, HELM)

    with tempfile.TemporaryDirectory(dir=get_scratch_directory()) as name:
        work_dir = Path(name).resolve()
        stated = None if inputs.variables is None else frozenset(inputs.variables)
        copy = await tools.isolation.run(_copy_checkout, root, work_dir / "repository", stated)
        state_files = [safe_join(copy.root, file) for file in inputs.values_files]
        (state_dir := work_dir / "state").mkdir()
        if inputs.values:
            state_files.append(state_dir / _STATE_FILE)
            state_files[-1].write_text(edit_file(_STATE_FILE, dump(inputs.values)))
        command = BuildCommand(
            helmfile=helmfile,
            helm=helm,
            copy=copy.root,
            file=copy.root / path,
            work_dir=work_dir,
            environment=inputs.environment,
            timeout=timeout,
            state_dir=state_dir,
            state_files=state_files,
            variables=inputs.variables or {},
        )

        try:
            version, (runs, opened) = await await_both_sides(
                read_version(tools, helmfile),
                _run_and_watch(tools, command, copy, root=root, path=path),
            )
        except Unavailable as error:
            raise MachineFailure(error.message) from error

        opened |= {posixpath.normpath(file) for file in inputs.values_files}
        edited = await tools.isolation.run(_describe_files, root, opened, stated or ())
        if (in_values := describe_edits(_STATE_FILE, dump(inputs.values))).features:
            edited[_STATE_FILE] = in_values
        build = Build(
            opened=opened,
            edited=edited,
            pointers=await tools.isolation.run(_list_pointers, root, opened),
            is_version_0=runs.command.is_version_0,
            version=version,
        )
        secrets = Secrets(secret_names)
        secrets.collect([inputs.values, inputs.variables])
        build = await tools.isolation.run(
            _read_outputs, build, runs, secret_names, secrets.list_values()
        )
        if build.failure or not tries_variables:
            return build

        names = await tools.isolation.run(_list_unused_variables, root, build)
        return replace(build, has_hidden_variable=await _depends_on_variables(runs, names))


def _copy_checkout(root: Path, copy: Path, stated: Collection[str] | None) -> _CheckoutCopy:
    """Copy a checkout to the new directory `copy`, with the edits of `placeholders.py`.

    Unedited files may be hard links, so never write into them.
    """
    directories = [""]
    for directory in directories:  # it grows during the loop
        (copy / directory).mkdir()
        for entry in list(os.scandir(root / directory)):
            path = posixpath.join(directory, entry.name)
            if entry.name == ".git":
                continue
            if entry.is_symlink():
                (copy / path).symlink_to(os.readlink(entry))
            elif entry.is_dir():
                directories.append(path)
            elif entry.is_file():
                _copy_file(entry.path, f"{copy}/{path}", stated)
    return _CheckoutCopy(copy, directories)


def _copy_file(source: str, destination: str, stated: Collection[str] | None) -> None:
    content = _read_start(source)
    if content.startswith(ELF_MAGIC):
        return  # even confined, helmfile could start an executable that it can read
    if is_lfs_pointer(content):
        Path(destination).write_bytes(PLACEHOLDER)
        return

    text = content.decode(errors="surrogateescape")
    if len(content) < _MAX_EDITED_BYTES and (edited := edit_file(source, text, stated)) != text:
        Path(destination).write_bytes(edited.encode(errors="surrogateescape"))
        return

    try:
        os.link(source, destination)
    except OSError:
        shutil.copyfile(source, destination)


def _describe_files(
    root: Path, opened: Collection[str], stated: Collection[str] = ()
) -> dict[str, EditedFile]:
    """Return the opened files that use something that a plan can't evaluate."""
    files = {}
    for path in sorted(opened):
        source = root / path
        if source.is_symlink() or not source.is_file():
            continue

        content = _read_start(source)
        if len(content) < _MAX_EDITED_BYTES:
            file = describe_edits(path, content.decode(errors="surrogateescape"), stated)
        else:
            use = HiddenUse(f"anything in the large file {source.name}")
            file = EditedFile(hidden_uses=frozenset({use}))
        if file.features or file.hidden_uses:
            files[path] = file
    return files


def _list_pointers(root: Path, opened: Collection[str]) -> list[RenderProblem]:
    problems: list[RenderProblem] = []
    for path in sorted(opened):
        replace_pointer(read_original(root, path), path, problems)
    return problems


def _read_start(file: Path | str) -> bytes:
    with open(file, "rb") as stream:
        return stream.read(_MAX_EDITED_BYTES)


async def _run_and_watch(
    tools: AgentTools, command: BuildCommand, copy: _CheckoutCopy, *, root: Path, path: str
) -> tuple[_Runs, frozenset[str]]:
    """Return helmfile's output, and the files that it has opened."""
    if not can_confine():
        estimate = await tools.isolation.run(_estimate_opened_files, root, path)
        runs = await _list_and_embed(tools, command, root, copy, list_opened=lambda: estimate)
        return runs, estimate

    with closing(OpenedFiles(copy.root, copy.directories)) as watch:
        opened = set[str]()

        def list_opened() -> frozenset[str]:
            opened.update(file.removesuffix(ORIGINAL_SUFFIX) for file in watch.list_paths())
            return frozenset(opened)

        runs = await _list_and_embed(tools, command, root, copy, list_opened=list_opened)
        return runs, list_opened()


async def _depends_on_variables(runs: _Runs, names: Sequence[str]) -> bool:
    with_variables = await runs.command.run("--embed-values", also_set=names)
    # The order of the states varies from run to run.
    return sorted(runs.last.stdout.splitlines()) != sorted(with_variables.stdout.splitlines())


def _estimate_opened_files(root: Path, path: str) -> frozenset[str]:
    reads = Reads(root.resolve())
    add_possible_inputs(reads, path)
    return frozenset(name for name in reads.paths if (root / name).is_file())


async def _list_and_embed(
    tools: AgentTools,
    command: BuildCommand,
    root: Path,
    copy: _CheckoutCopy,
    *,
    list_opened: Callable[[], frozenset[str]],
) -> _Runs:
    command, first = await command.run_first()
    if first.returncode != 0:
        return _Runs(command, first, last=first)

    missing = {}
    with suppress(NotRenderable):  # `_read_outputs` reports it
        missing = await tools.isolation.run(
            _prepare_embedding, root, copy.root, first.stdout, list_opened()
        )
    return _Runs(command, first, last=await command.run("--embed-values"), missing_files=missing)


def _prepare_embedding(
    root: Path, copy: Path, output: bytes, opened: Collection[str]
) -> dict[str, RenderProblem]:
    # Only the files of the first run can choose the paths of values files.
    has_placeholders = bool(_describe_files(root, opened))
    states = _parse_output(copy, output)
    missing_files = create_missing_files(root, copy, states, has_placeholders=has_placeholders)
    wrap_templates(copy, states)
    return missing_files


def _read_outputs(
    build: Build, runs: _Runs, secret_names: SecretNames, stated_secrets: Collection[str]
) -> Build:
    """Add the states to the build, or its failure."""
    copy = runs.command.copy
    if runs.last.returncode == _NO_RELEASES:
        return build
    if runs.last.returncode != 0:
        if _FAILED_DOWNLOAD.search(runs.last.stderr):
            message = "the helmfile uses a remote file, which a plan doesn't download"
            return replace(build, failure=message, failure_reason=Reason.UNSUPPORTED)
        if _EMPTY_VALUES_PATH in runs.last.stderr:
            message = "a release lists an empty path as a values file, which a plan can't skip"
            return replace(build, failure=message, failure_reason=Reason.UNSUPPORTED)
        if build.pointers and _QUOTED_PLACEHOLDER in runs.last.stderr:
            return replace(build, failure=build.pointers[0].message, failure_reason=Reason.GIT_LFS)

        reason = _format_error(
            runs.last.stderr, copy, build.opened, Secrets(secret_names, stated_secrets)
        )
        message = f"helmfile failed: {reason.replace(LINK_SUFFIX, '')}"
        if _UNEVALUATED_TEMPLATE.search(reason):
            message += " For helmfile 1, add .gotmpl to the name of the file with this template"
        if build.pointers:
            message += f" (the cause may be that {build.pointers[0].message})"
        failure = Text.of(message)
        build = replace(build, failure=failure, is_error=_fails_deployment(build, message))
        if _MISSING_VARIABLE.search(reason):
            return replace(build, failure=failure.advise(t"{VARIABLE_ADVICE}"), is_error=False)
        if _MISSING_STATE_VALUE.search(reason):
            return replace(
                build, failure=failure.advise(t"{_STATE_VALUE_ADVICE}"), lacks_state_value=True
            )
        return _blame_older_version(build, copy, failure, reason)

    try:
        states = _parse_output(copy, runs.first.stdout)
        wrapped = _parse_output(copy, runs.last.stdout)
        embedded = embed_values(copy, states, wrapped)
        return replace(build, states=embedded, missing_files=runs.missing_files)
    except NotRenderable as error:
        return replace(build, failure=error.message)
    except InvalidRequest as error:
        return replace(build, failure=error.message, is_error=build.has_only_real_inputs)


def _blame_older_version(build: Build, copy: Path, failure: Text, reason: str) -> Build:
    """Name an older helmfile in an error for input that a newer one may accept."""
    step = "install it on PATH, or set FORETELL_HELMFILE"
    advice = known_versions.HELMFILE.advise_if_older(build.version, step)
    if not (advice and any(phrase in reason for phrase in _UNKNOWN_INPUT)):
        return build

    build = replace(build, failure=failure.advise(t"{advice}"))
    refused = [is_newer_field(name, owner) for name, owner in _UNKNOWN_FIELD.findall(reason)]
    is_newer_condition = _REFUSED_CONDITION in reason and any(
        _BOOLEAN_CONDITION.search(read_input_text(copy, path)) for path in build.opened
    )
    if is_newer_condition or (refused and all(refused)):
        return replace(build, is_error=False, failure_reason=Reason.UNSUPPORTED)
    return build


def _list_unused_variables(root: Path, build: Build) -> list[str]:
    """Return the names of variables that should have no effect, because no call names them."""
    texts = (read_input_text(root, path) for path in sorted(build.opened))
    words = (word for text in texts for word in _VARIABLE_NAME.findall(text))
    used = {name for file in build.edited.values() for name in file.variables}
    names = dict.fromkeys((*_COMMON_VARIABLES, *words))
    return [name for name in names if name not in used][:_MAX_VARIABLES]


def _fails_deployment(build: Build, helmfile_error: str) -> bool:
    """Return False if a placeholder or the confinement may have caused a failure."""
    if _CONFINED.search(helmfile_error):
        return False
    if _TEMPLATE_ERROR.search(helmfile_error):
        # A command's real output or a decrypted file could supply anything, even a missing key.
        return bool(build.opened) and build.features.isdisjoint({EXEC, ENCRYPTED})
    return build.has_only_real_inputs


def _format_error(output: bytes, copy: Path, opened: Collection[str], secrets: Secrets) -> str:
    text = _QUOTED_INPUT.sub("…", output.decode(errors="replace").replace(f"{copy}/", ""))
    for path in opened:
        for name in (path, path + ORIGINAL_SUFFIX):
            _collect_secrets(read_input_text(copy, name), secrets)
    return shorten(secrets.mask_text(" ".join(text.split())), _MAX_ERROR_LENGTH)


def _collect_secrets(text: str, secrets: Secrets) -> None:
    """Collect a file's secrets, but not the file names in the `secrets` of a release."""
    with suppress(InvalidRequest):
        for document in load_documents(text, source="a file"):
            value = deepcopy(document.value)
            for release in get_maps(value, "releases"):
                if "chart" in release and isinstance(entries := release.get("secrets"), list):
                    entries[:] = [entry for entry in entries if not str(entry).endswith(_SUFFIXES)]
            secrets.collect(value)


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
    return sorted(
        states, key=lambda state: (state.file, encode(state.fields.value.get("renderedvalues")))
    )
