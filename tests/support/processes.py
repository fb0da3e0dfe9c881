"""Servers that tests start in the background, each in its own session."""

import shutil
import socket
import subprocess
import time
from collections.abc import Callable, Mapping
from pathlib import Path

from tests.support.waiting import TIMEOUT


def find_free_ports(count: int) -> list[int]:
    """Return `count` distinct free ports."""
    probes = [socket.socket() for _ in range(count)]
    try:
        for probe in probes:
            probe.bind(("127.0.0.1", 0))
        return [int(probe.getsockname()[1]) for probe in probes]
    finally:
        for probe in probes:
            probe.close()


class Processes:
    """Background processes that run in one directory and write their logs to it."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._running: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str, argv: list[str], env: Mapping[str, str]) -> None:
        # setpriv is optional. It stops the servers if the test run is killed.
        setpriv = shutil.which("setpriv")
        wrapper = [setpriv, "--pdeathsig", "KILL", "--"] if setpriv else []
        with self._get_log_path(name).open("ab") as log:
            self._running[name] = subprocess.Popen(
                [*wrapper, *argv],
                cwd=self._directory,
                env={"GOGC": "400", **env},  # Go servers trade memory for less CPU time
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def wait_until(self, name: str, is_ready: Callable[[], bool]) -> None:
        """Wait until `is_ready()` is true. On an exit or a timeout, fail with the log."""
        deadline = time.monotonic() + TIMEOUT
        while not is_ready():
            code = self._running[name].poll()
            if code is not None:
                raise AssertionError(f"{name} exited with {code}:\n{self.read_log_tail(name)}")
            if time.monotonic() > deadline:
                raise AssertionError(f"{name} is not ready:\n{self.read_log_tail(name)}")
            time.sleep(0.05)

    def stop(self) -> None:
        """Stop all tools, the last started one first."""
        for name in reversed(list(self._running)):
            child = self._running.pop(name)
            child.terminate()
            try:
                child.wait(timeout=5)
            except subprocess.TimeoutExpired:
                child.kill()
                child.wait()

    def kill(self) -> None:
        """Stop all tools at once. An API server would take seconds to stop in order."""
        for child in self._running.values():
            child.kill()
        self.stop()

    def list_pids(self) -> list[int]:
        return [child.pid for child in self._running.values()]

    def read_log_tail(self, name: str) -> str:
        return self._get_log_path(name).read_text(errors="replace")[-4_000:]

    def _get_log_path(self, name: str) -> Path:
        return self._directory / f"{name}.log"


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
