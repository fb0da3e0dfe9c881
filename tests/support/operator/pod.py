"""Run the container of a Job as a local process, in a directory that has the pod's files."""

import multiprocessing
import os
import runpy
import sys
from pathlib import Path
from typing import Any

from tests.support.paths import ROOT

_RUNNER = ROOT / "tools/runner"
# Otherwise, each Job spends as much time on imports as on OpenTofu.
_PROCESSES = multiprocessing.get_context("forkserver")
_PROCESSES.set_forkserver_preload([__name__, "pytest", "foretell.cli.app", "foretell.cli.runner"])


def run_container(container: dict[str, Any], root: Path, kubeconfig: Path, log: Path) -> int:
    """Run the command, and return its exit code. The termination message is in `root/result`.

    Only the paths and the credentials for the API server differ from those in a pod.
    """
    captf, access = root / "captf", f"config_path={kubeconfig}"
    argv = [
        text.replace("=/captf/", f"={captf}/").replace("in_cluster_config=true", access)
        for text in (*container["command"], *container["args"])
    ]
    argv += [f"--{name}={captf / name}" for name in ("module", "config", "providers")]
    argv += [f"--workdir={captf}/work", f"--bin={captf}/runtime", f"--result={root}/result"]
    environment = {variable["name"]: variable["value"] for variable in container["env"]}
    environment["GOGC"] = "off"  # trades memory for CPU time
    process = _PROCESSES.Process(target=_start_runner, args=(argv, environment, log))
    process.start()
    process.join()
    assert process.exitcode is not None
    return process.exitcode


def _start_runner(argv: list[str], environment: dict[str, str], log: Path) -> None:
    sys.argv = argv
    os.environ.clear()
    os.environ.update(environment)
    with log.open("ab") as file:
        for stream in (sys.stdout, sys.stderr):
            os.dup2(file.fileno(), stream.fileno())
    runpy.run_path(str(_RUNNER))
