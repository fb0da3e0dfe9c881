"""Start `helmfile build` so that a hostile helmfile can do no harm.

The kernel confines it: it can read only a copy of the checkout, open no socket, and start only
helm. Without Landlock, it runs only if the user has allowed it to run unconfined (ADR 6).
"""

import os
import re
import signal
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path

from foretell.engine.agent.interface import AgentTools
from foretell.frozen import replace
from foretell.kubernetes.helm.client import MAX_MEMORY_BYTES, MAX_OUTPUT_BYTES, make_go_memory_env
from foretell.system.isolation.landlock import can_confine, confine
from foretell.system.isolation.process import CompletedProcess, Limits, run
from foretell.system.known_versions import HELMFILE, Version, parse_version
from foretell.system.toolchain import ExternalTool

LINK_SUFFIX = ".foretell.gotmpl"
_MISSING_HELM = re.compile(rb'exec: "(helm[\w.-]{1,40})": executable file not found')
_MAX_HELM_NAMES = 5
_NEEDS_TEMPLATE_SUFFIX = b"Add the .gotmpl file extension"


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildCommand:
    """A command line of `helmfile build`. All paths are absolute.

    Attributes:
        helmfile: The executable.
        copy: The copy of the checkout.
        file: The helmfile or its directory, inside `copy`.
        work_dir: An existing directory in which to create helmfile's PATH and TMPDIR.
        state_files: The files with state values, in `copy` or in `state_dir`.
        variables: The environment variables that only helmfile gets.
        is_version_0: Evaluate `file` as a template although it lacks `.gotmpl`, as 0.x did.
    """

    helmfile: Path
    helm: Path
    copy: Path
    file: Path
    work_dir: Path
    environment: str
    timeout: timedelta
    state_dir: Path
    state_files: Sequence[Path]
    variables: Mapping[str, str] = field(repr=False)
    is_version_0: bool = False

    @property
    def _bin_dir(self) -> Path:
        return self.work_dir / "bin"

    @property
    def _temp_dir(self) -> Path:
        return self.work_dir / "temporary"

    @property
    def _empty_chart(self) -> Path:
        """Replaces all charts, so that helmfile neither pulls nor converts any."""
        return self._temp_dir

    @property
    def _template_link(self) -> Path:
        return self.file.with_name(self.file.name + LINK_SUFFIX)

    async def run_first(self) -> tuple[BuildCommand, CompletedProcess]:
        """Set up `work_dir` and run helmfile. Return the command for later runs, and the output."""
        self._bin_dir.mkdir()
        self._temp_dir.mkdir()
        (self._empty_chart / "Chart.yaml").touch()

        completed = await self._run_with_any_helm()
        is_template = _NEEDS_TEMPLATE_SUFFIX in completed.stderr and self.file.is_file()
        if not is_template or os.path.lexists(self._template_link):
            return self, completed

        self._template_link.symlink_to(self.file.name)
        as_version_0 = replace(self, is_version_0=True)
        return as_version_0, await as_version_0._run_with_any_helm()

    async def run(self, *arguments: str, also_set: Iterable[str] = ()) -> CompletedProcess:
        """Run helmfile again after `run_first`. The variables in `also_set` are "true"."""
        limits = Limits(
            self.timeout,
            MAX_MEMORY_BYTES,
            MAX_OUTPUT_BYTES,
            network=False,
            stop_signal=signal.SIGKILL,
        )
        env = {
            "HOME": "/nonexistent",
            "PATH": str(self._bin_dir),
            "TMPDIR": str(self._temp_dir),
            "HELMFILE_CACHE_HOME": str(self._temp_dir),
            **make_go_memory_env(),
        }
        variables = {name: "true" for name in also_set if name == "HOME" or name not in env}
        assignments = [
            f"{name}={value}" for name, value in (variables | {**self.variables}).items()
        ]

        file = self._template_link if self.is_version_0 else self.file
        argv = [
            str(self.helmfile),
            f"--chart={self._empty_chart}",
            f"--environment={self.environment}",
            f"--file={file}",
            *(f"--state-values-file={path}" for path in self.state_files),
            "build",
            *arguments,
        ]
        if can_confine():
            argv = confine(
                argv,
                read=[self.copy, self.state_dir],
                scratch=[self._temp_dir],
                execute=[self.helm],
                assignments=assignments,
            )
        elif assignments:
            argv = ["/usr/bin/env", *assignments, *argv]
        return await run(argv, limits=limits, cwd=self.copy, env=env, name="helmfile build")

    async def _run_with_any_helm(self) -> CompletedProcess:
        """Run it, and let our helm stand in for each `helmBinary` such as `helm3`.

        The option `--helm-binary` would do that too, but hide the helmfile's own choice.
        """
        name = "helm"
        for _ in range(_MAX_HELM_NAMES):
            with suppress(FileExistsError):
                (self._bin_dir / name).symlink_to(self.helm)
            completed = await self.run()
            if not (missing := _MISSING_HELM.search(completed.stderr)):
                break
            name = missing[1].decode()
        return completed


async def read_version(tools: AgentTools, helmfile: Path) -> Version:
    """Return helmfile's version, or () if it prints none."""
    if pinned := tools.toolchain.get_pinned_version(helmfile):
        return parse_version(pinned)
    return await tools.facts.call(_ask_version, helmfile)


async def _ask_version(helmfile: Path) -> Version:
    limits = Limits(timedelta(seconds=20), MAX_MEMORY_BYTES, 65_536, network=False)
    completed = await run(
        [str(helmfile), "--version"],
        limits=limits,
        env=make_go_memory_env(),
        name="helmfile version",
    )
    version = parse_version(completed.stdout.decode(errors="replace"))
    HELMFILE.log_if_newer(version)
    return version


async def find_binary(tools: AgentTools, tool: ExternalTool) -> Path:
    """Return the tool itself. A script that starts it couldn't run confined, or without PATH."""
    path = (await tools.toolchain.find(tool)).resolve()
    with suppress(OSError), path.open("rb") as file:
        if file.read(2) == b"#!":
            return await tools.toolchain.find_pinned(tool)
    return path
