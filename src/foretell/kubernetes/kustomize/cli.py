"""Run kustomize with the same memory and output limits as helm, and parse its output.

Kustomize runs on copies with names such as `k1/file-3fa9…` (see `build.py`). This module turns
those back into repository paths, both in annotations and in error messages.
"""

import asyncio
import json
import posixpath
import re
import signal
import tempfile
from datetime import timedelta
from pathlib import Path
from typing import Any

from foretell.engine.agent.errors import RendererError
from foretell.engine.agent.interface import AgentTools
from foretell.errors import AmbiguousYaml, ToolUnusable
from foretell.frozen import replace
from foretell.kubernetes.diff import collect_secrets
from foretell.kubernetes.helm.client import MAX_MEMORY_BYTES, MAX_OUTPUT_BYTES, make_go_memory_env
from foretell.kubernetes.kustomize.build import ROOT_DIRECTORY, KustomizeBuild
from foretell.kubernetes.kustomize.discarded_secrets import (
    list_discarded_secrets,
    may_define_secret,
)
from foretell.kubernetes.kustomize.stub_schema import (
    VERIFIED_VERSIONS,
    add_stub_schema,
    suits_stub_schema,
)
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.files.malformed_documents import split_off_malformed_documents
from foretell.kubernetes.sources.objects import RenderResult, YamlDocument, parse_objects
from foretell.secrets.masking import Secrets
from foretell.secrets.names import SecretNames
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.system.isolation.process import Limits, run
from foretell.system.isolation.scratch import get_scratch_directory
from foretell.system.output import tail
from foretell.system.toolchain import KUSTOMIZE
from foretell.text.decoding import decode_for_search

_ORIGIN = "config.kubernetes.io/origin"
_ANNOTATIONS = {
    "originAnnotations": _ORIGIN,
    "transformerAnnotations": "alpha.config.kubernetes.io/transformations",
}
"""The annotation that each option of `buildMetadata` adds."""
_PATH_IN_ANNOTATION = re.compile(r"(?m)^([- ]*+(?:path|configuredIn): )(.+)")
_VERSION = re.compile(r"^(?:Kustomize Version: )?v(\d+)\.(\d+)\.(\d+)", re.MULTILINE)
_COPIED_FILE = re.compile(r"^path: (?:\.\./k\d+/)?(file-\w++)$", re.MULTILINE)
_QUOTED_INPUT = re.compile(
    r"""
    `.*`                      # `hunter2`, up to the last backtick
    | (?: \{                  # {"password": "hunter2"}
        | (?<=map)\[          # map[password:hunter2]
        | (?<=[ ])\[(?!noNs)  # sources [password=hunter2], but not [noNs] in an object's ID
      ) .*                    # and the whole rest of the message
    """,
    re.DOTALL | re.VERBOSE,
)
"""Matches the patches, objects and literals that kustomize's errors quote. They may be secret."""
_LOG_LINE = re.compile(r'^E\d{4} [^\]\n]++\] "command failed" err=(".*")$', re.MULTILINE)
"""Matches the log line in which some builds of kubectl report an error."""
_LOG_BLOCK = re.compile(
    r'^E\d{4} [^\]\n]++\] "command failed" err=<\n((?>\t.*+\n)*+) >$', re.MULTILINE
)
"""The same for an error of several lines, each of which is indented with a tab."""
_MAX_ERROR_LENGTH = 1500
_NOISE = re.compile(
    r"""
    ^\#[ ]Warning.*\n                             # a deprecation warning
    | ^[Ee]rror:[ ]
    | accumulating[ ]resources:[ ]                # repeated for each level of bases
    | accumulation[ ]err='.{0,999}?file':[ ]      # the attempt to read a base as a file
    """,
    re.MULTILINE | re.VERBOSE,
)


class BuildError(RendererError):
    """Kustomize has failed. `base` is the copy of the innermost base that fails, such as `k2`."""

    def __init__(self, message: str, base: str | None = None) -> None:
        super().__init__(message)
        self.base = base


class FailedRun(Exception):
    """Kustomize's unmasked error output, which names only the copies in `directory`.

    Builds with equal files share a run, but not their paths. So each calls `explain_failure`.
    """

    def __init__(self, stderr: bytes, directory: Path) -> None:
        super().__init__()
        self.stderr = stderr
        self.directory = directory


async def run_kustomize(
    tools: AgentTools, build: KustomizeBuild, timeout: timedelta
) -> RenderResult:
    """Run kustomize, and return each rendered object with the path of its source file.

    If the build fails, raises FailedRun.
    """
    path = await tools.toolchain.find(KUSTOMIZE)
    argv = [str(path), "kustomize" if _is_kubectl(path) else "build"]
    limits = make_limits(timeout)

    attempts = [add_stub_schema(build), build] if await _can_use_stub(tools, build) else [build]
    with tempfile.TemporaryDirectory(dir=get_scratch_directory()) as temp_dir:
        directory = Path(temp_dir).resolve()
        env = {"HOME": temp_dir, "TMPDIR": temp_dir, **make_go_memory_env()}
        for attempt in attempts:
            await asyncio.to_thread(_write_files, directory, attempt)
            completed = await run([*argv, ROOT_DIRECTORY], limits=limits, cwd=directory, env=env)
            if completed.returncode == 0:
                break

    if completed.returncode != 0:
        raise FailedRun(completed.stderr, directory)

    # Parsing doesn't need the files' content, so don't send it to the sandbox.
    without_content = replace(build, files=dict.fromkeys(build.files, b""))
    output = await tools.isolation.run(_read_output, completed.stdout, without_content)

    if not any(map(may_define_secret, build.files.values())):
        return output
    rendered = [
        document.value for document in output.documents if is_secret_manifest(document.value)
    ]
    discarded = await tools.isolation.run(list_discarded_secrets, build.files, rendered)
    return replace(output, values=(*output.values, *discarded))


def make_limits(timeout: timedelta) -> Limits:
    return Limits(
        timeout, MAX_MEMORY_BYTES, MAX_OUTPUT_BYTES, network=False, stop_signal=signal.SIGKILL
    )


async def find_standalone(tools: AgentTools) -> Path:
    """Return kustomize itself. The one in kubectl can only build."""
    path = await tools.toolchain.find(KUSTOMIZE)
    return await tools.toolchain.find_pinned(KUSTOMIZE) if _is_kubectl(path) else path


async def explain_failure(
    tools: AgentTools, failure: FailedRun, build: KustomizeBuild, secret_names: SecretNames
) -> BuildError:
    """Return the error to show, with the paths of this build and without secrets."""
    reason = await tools.isolation.run(
        _format_error, failure.stderr, failure.directory, build, secret_names
    )
    # See `accumulateDirectory` in internal/target/kusttarget.go (Kustomize 5.8.1).
    pattern = rf"recursed accumulation of path '{re.escape(str(failure.directory))}/(k\d++)'"
    names = re.findall(pattern, failure.stderr.decode("utf-8", "replace"))
    base = next((name for name in reversed(names) if name in build.bases), None)
    return BuildError(f"kustomize could not build {build.directories[0]}: {reason}", base)


async def get_kustomize_version(tools: AgentTools) -> tuple[int, ...]:
    """Return the version of kustomize, or of the one in kubectl. Raises MachineFailure."""
    return await tools.facts.call(_read_version, await tools.toolchain.find(KUSTOMIZE))


async def _read_version(path: Path) -> tuple[int, ...]:
    options = ["--client"] if _is_kubectl(path) else []
    limits = Limits(timedelta(seconds=20), MAX_MEMORY_BYTES, 65_536, network=False)
    completed = await run([str(path), "version", *options], limits=limits)
    if not (version := _VERSION.search(completed.stdout.decode("utf-8", "replace"))):
        raise ToolUnusable(f"{path} doesn't print its version. {KUSTOMIZE.advice}")
    return tuple(map(int, version.groups()))


async def _can_use_stub(tools: AgentTools, build: KustomizeBuild) -> bool:
    try:
        return suits_stub_schema(build) and await get_kustomize_version(tools) in VERIFIED_VERSIONS
    except ToolUnusable:  # a kustomize that prints no version can still build
        return False


def _is_kubectl(path: Path) -> bool:
    return path.name.startswith("kubectl")


def _write_files(directory: Path, build: KustomizeBuild) -> None:
    for name in set(map(posixpath.dirname, build.files)):
        (directory / name).mkdir(parents=True, exist_ok=True)
    for name, content in build.files.items():
        (directory / name).write_bytes(content)


def _read_output(output: bytes, build: KustomizeBuild) -> RenderResult:
    """Return the objects, and a problem for each one whose YAML is ambiguous."""
    text = output.decode("utf-8", "replace")
    try:
        return RenderResult(_parse_output(text, build))
    except AmbiguousYaml:
        plain = split_off_malformed_documents(text, "the output of kustomize")
        return RenderResult(
            _parse_output(plain.text, build), problems=plain.problems, values=plain.values
        )


def _parse_output(text: str, build: KustomizeBuild) -> tuple[YamlDocument, ...]:
    manifests = parse_objects(text, "the output of kustomize")
    return tuple(_make_document(manifest, build) for manifest in manifests)


def _make_document(manifest: dict[str, Any], build: KustomizeBuild) -> YamlDocument:
    """Find an object's file, and drop the build annotations that the user hasn't requested."""
    annotations = dict(Fields(manifest).get_map("metadata").get_map("annotations").value)

    # Accept only files of this build, because a patch can forge the annotation.
    origin = _COPIED_FILE.search(str(annotations.get(_ORIGIN, "")))
    file = build.file_names.get(origin[1], "") if origin else ""

    for option, key in _ANNOTATIONS.items():
        annotation = str(annotations.pop(key, ""))
        if annotation and option in build.annotation_options:
            annotations[key] = _restore_paths_in_annotation(annotation, build)

    metadata = {**manifest["metadata"], "annotations": annotations}
    if not annotations:
        del metadata["annotations"]
    return YamlDocument.from_object({**manifest, "metadata": metadata}, file)


def _restore_paths_in_annotation(annotation: str, build: KustomizeBuild) -> str:
    """Replace the paths of copies with those that kustomize writes for the original files."""

    def restore(match: re.Match[str]) -> str:
        prefix, path = match.groups()
        copy = posixpath.normpath(f"{ROOT_DIRECTORY}/{path}")
        return f"{prefix}{build.origins.get(copy, path)}"

    return _PATH_IN_ANNOTATION.sub(restore, annotation)


def _unquote_error(match: re.Match[str]) -> str:
    try:
        return str(json.loads(match[1]))
    except ValueError:  # Go has more escapes than JSON
        return match[1]


def _format_error(
    output: bytes, directory: Path, build: KustomizeBuild, secret_names: SecretNames
) -> str:
    """Return kustomize's error without secrets and quoted file content.

    >>> build = KustomizeBuild(directories=["apps/prod", "apps/base"])
    >>> output = b"Error: ../k1 has map[password:hunter2]"
    >>> _format_error(output, Path("/build"), build, SecretNames())
    'apps/base has map…'
    """
    text = _LOG_LINE.sub(_unquote_error, output.decode("utf-8", "replace"))
    text = _LOG_BLOCK.sub(lambda match: match[1][1:].replace("\n\t", "\n"), text)
    text = _QUOTED_INPUT.sub("…", _NOISE.sub("", text))
    text = _restore_paths_in_error(text, directory, build)

    secrets = Secrets(secret_names)
    for content in build.files.values():
        collect_secrets(decode_for_search(content), secrets)
    return tail(secrets.mask_text(text), _MAX_ERROR_LENGTH)


def _restore_paths_in_error(text: str, directory: Path, build: KustomizeBuild) -> str:
    copied_directory = rf"(?:{re.escape(str(directory))}|\.\.)/k\d++/"
    copied_file = rf"(?:{copied_directory})?((?:file|remote)-[0-9a-f]{{32}})"
    text = re.sub(copied_file, lambda match: build.file_names.get(match[1], match[1]), text)
    # Count down, because `k1` is a prefix of `k10`.
    for number, repo_path in reversed(list(enumerate(build.directories))):
        for temp_path in (f"{directory}/k{number}", f"../k{number}"):
            text = text.replace(temp_path, repo_path)
    return text
