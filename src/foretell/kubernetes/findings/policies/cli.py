"""Run `kyverno apply` on untrusted policies, and find out what it has really evaluated.

A policy can send HTTP requests, so the CLI runs only where its network can be blocked.

The CLI leaves out a policy or an object that it can't process, and still succeeds. In its report,
that looks like a rule which doesn't match. So each batch gets a *probe*, a policy that has a result
for every processed object. Invalid policies are only named in the verbose log.

Source: cmd/cli/kubectl-kyverno/commands/apply/command.go (Kyverno 1.17.1).
"""

import re
import secrets
import tempfile
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from datetime import timedelta
from pathlib import Path

import msgspec

from foretell.errors import ForetellError, Unavailable
from foretell.frozen import replace
from foretell.kubernetes.findings.policies.batches import (
    KyvernoBatch,
    KyvernoReport,
    KyvernoRun,
    ReportEntry,
)
from foretell.kubernetes.findings.validation.dry_run import make_object
from foretell.kubernetes.objects.identity import KubeObject
from foretell.system.isolation import landlock
from foretell.system.isolation.process import CompletedProcess, Limits, can_isolate_network, run
from foretell.system.isolation.scratch import get_scratch_directory
from foretell.system.memory_cache import ContentCache
from foretell.system.toolchain import KYVERNO, Toolchain
from foretell.text.exact_json import dumps

_LIMITS = Limits(
    timeout=timedelta(minutes=2),
    memory_bytes=1024**3,
    output_bytes=128 * 1024**2,
    network=False,
    grace_period=timedelta(0),
)
_MIN_VERSION = (1, 17)
_VERSION = re.compile(rb"Version: v?(\d++)\.(\d++)")
_OPTIONS = (
    "--resource=/dev/stdin",  # the objects include Secrets, so they stay off the disk
    "--values-file=values.yaml",
    "--policy-report",
    "--output-format=json",
    "--continue-on-fail",
    "-v=3",
)
_PROBE_RULE = {"name": "probe", "match": {"resources": {"kinds": ["*"]}}, "validate": {"deny": {}}}
_PROBE = make_object(
    "kyverno.io/v1",
    "ClusterPolicy",
    "foretell-probe",
    spec={"background": False, "rules": [_PROBE_RULE]},
)
_REPORT = re.compile(rb'(?m)^(?:Mutation has been applied successfully\.)?(\{".*+)')
"""Captures a report among the mutated objects, which are printed as YAML."""
_COLOR = re.compile(r"\x1b\[\d++m")
_LOGGED_ERROR = re.compile(
    r"(?m)^\S++ \S++ \S++ > "  # the time, the level and the source file
    r"((?:skipping invalid YAML|Non-fatal parsing error"
    r"|failed to apply policies on resource \S*+ \(failed to compile policy).*+)"
)
_SKIPPED_POLICY = re.compile(r"(?m)^\d++\. \S++$")
_UNPRINTABLE = re.compile("[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]")
"""The characters that JSON allows in a string, and YAML only as an escape sequence."""


class _Subject(msgspec.Struct):
    uid: str = ""


class _Result(msgspec.Struct):
    result: str
    resources: tuple[_Subject]
    category: int | None = None  # None for the probe
    rule: str = ""
    message: str = ""


class _Report(msgspec.Struct):
    results: list[_Result]


async def run_kyverno(
    batches: Sequence[KyvernoBatch], toolchain: Toolchain, cache: ContentCache
) -> KyvernoRun:
    """Evaluate the batches, and repeat each once after a crash. Equal batches share a result."""
    if not (can_isolate_network() or landlock.can_confine()):
        return KyvernoRun(problem="this machine can't keep the Kyverno CLI off the network")
    try:
        tool = await _find_tool(toolchain, cache)
    except ForetellError as error:
        return KyvernoRun(problem=f"the Kyverno CLI is unavailable: {error.message}")

    reports = []
    for batch in batches:
        try:
            reports.append(await cache.call(_evaluate_with_retry, tool, batch))
        except ForetellError as error:
            return KyvernoRun(problem=error.message, has_crashed=True)
    return KyvernoRun(reports)


async def _find_tool(toolchain: Toolchain, cache: ContentCache) -> Path:
    """Return the installed CLI, or the pinned one if that's missing or lacks needed options."""
    tool = await toolchain.find(KYVERNO)
    if toolchain.get_pinned_version(tool):
        return tool

    version = _VERSION.search(await cache.call(_ask_version, tool))
    if version and (int(version[1]), int(version[2])) < _MIN_VERSION:
        return await toolchain.find_pinned(KYVERNO)
    return tool


async def _ask_version(tool: Path) -> bytes:
    return (await run([str(tool), "version"], limits=_LIMITS)).stdout


async def _evaluate_with_retry(tool: Path, batch: KyvernoBatch) -> KyvernoReport:
    try:
        return await _evaluate(tool, batch)
    except ForetellError:
        return await _evaluate(tool, batch)


async def _evaluate(tool: Path, batch: KyvernoBatch) -> KyvernoReport:
    """Return the report. Raises ForetellError if the CLI crashes or exceeds a limit."""
    # The report identifies an object by its `uid` after the mutations. If a policy could guess
    # another object's, it could print a Secret in a message that seems to be about a ConfigMap.
    indexes = {secrets.token_hex(16): index for index in range(len(batch.objects))}
    objects = [
        value | {"metadata": value["metadata"] | {"uid": uid}}
        for value, uid in zip(batch.objects, indexes, strict=True)
    ]
    batch = replace(batch, objects=objects)

    invalid = frozenset[int]()
    while True:
        process = await _apply(tool, batch, omitted=invalid)
        by_uid = _read_entries(process)
        entries = {index: by_uid[uid] for uid, index in indexes.items() if uid in by_uid}
        newly_invalid = _find_invalid_policies(process, batch) - invalid
        invalid |= newly_invalid
        # A CEL policy that doesn't compile keeps all others from running, so repeat without it.
        if entries or not newly_invalid or len(invalid) == len(batch.policies):
            return KyvernoReport(entries, invalid)


async def _apply(tool: Path, batch: KyvernoBatch, *, omitted: Collection[int]) -> CompletedProcess:
    # An unknown field makes the CLI drop the whole file, so each policy has its own.
    files: dict[str, Sequence[KubeObject]] = {"probe.yaml": [_PROBE]}
    for index, policy in enumerate(batch.policies):
        if index not in omitted:
            files[f"policy-{index}.yaml"] = [policy]
    command = [str(tool), "apply", *files, *_OPTIONS]

    files["values.yaml"] = [batch.values]
    if batch.exceptions:
        files["exceptions.yaml"] = batch.exceptions
        command.append("--exception=exceptions.yaml")

    with tempfile.TemporaryDirectory(dir=get_scratch_directory()) as path:
        directory = Path(path)
        for name, documents in files.items():
            (directory / name).write_bytes(_encode(documents))
        if not can_isolate_network():  # most containers have no namespaces
            command = landlock.confine(command, read=[directory], scratch=[], execute=[])
        return await run(
            command,
            limits=_LIMITS,
            cwd=directory,
            env={"HOME": path},  # the real one has the credentials for clusters and registries
            stdin=_encode(batch.objects),
            name="kyverno apply",
        )


def _encode(documents: Iterable[KubeObject]) -> bytes:
    text = "\n---\n".join(map(dumps, documents))
    return _UNPRINTABLE.sub(lambda match: f"\\u{ord(match[0]):04x}", text).encode(errors="replace")


def _read_entries(process: CompletedProcess) -> dict[str, list[ReportEntry]]:
    """Return the entries by `uid`. Errors never quote the output, which can have secrets."""
    # Code 1 means either a violation, or an input that the CLI rejects as a whole.
    is_explained = b'"results":' in process.stdout or b"Error: " in process.stderr
    if process.returncode != 0 and not (process.returncode == 1 and is_explained):
        raise Unavailable(f"it exited with code {process.returncode}")

    lines = _REPORT.findall(process.stdout)
    try:
        reports = [msgspec.json.decode(line, type=_Report, strict=False) for line in lines]
    except msgspec.DecodeError:
        raise Unavailable("its report is invalid") from None

    by_object = defaultdict[str, list[ReportEntry]](list)
    for result in (result for report in reports for result in report.results):
        entries = by_object[result.resources[0].uid]
        if result.category is not None:
            entries.append(ReportEntry(result.category, result.rule, result.result, result.message))
    return dict(by_object)


def _find_invalid_policies(process: CompletedProcess, batch: KyvernoBatch) -> set[int]:
    """Return the policies that the CLI's errors name. An error that names none counts for all."""
    invalid = set()
    log = _COLOR.sub("", process.stderr.decode(errors="replace"))
    output = process.stdout.decode(errors="replace")
    # Both also quote the objects, so the patterns must not match in the middle of a line.
    for line in {*_LOGGED_ERROR.findall(log), *_SKIPPED_POLICY.findall(output)}:
        named = {
            index
            for index, policy in enumerate(batch.policies)
            if f"policy-{index}.yaml" in line or _names_policy(line, policy)
        }
        invalid |= named or set(range(len(batch.policies)))
    return invalid


def _names_policy(line: str, policy: KubeObject) -> bool:
    r"""Return whether an error is about a policy.

    >>> errors = [
    ...     "1. tags",
    ...     r"(ClusterPolicy.kyverno.io \"tags\" is invalid: spec.background: Invalid value)",
    ...     "failed to compile policy tags (Syntax error)",
    ...     "(failed to locate OpenAPI spec for GV: kyverno.io/v9)",
    ... ]
    >>> policy = make_object("kyverno.io/v9", "ClusterPolicy", "tags")
    >>> all(_names_policy(line, policy) for line in errors)
    True
    """
    name = policy["metadata"]["name"]
    forms = (f". {name}\n", f'"{name}\\" is invalid', f"policy {name} (")
    return any(form in f"{line}\n" for form in (*forms, f"GV: {policy['apiVersion']})"))
