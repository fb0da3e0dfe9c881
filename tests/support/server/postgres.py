"""A PostgreSQL of the system that listens on TCP."""

import os
import pwd
import secrets
import shutil
import subprocess
from pathlib import Path

from tests.support.processes import find_free_ports
from tests.support.waiting import TIMEOUT


def _choose_account() -> str | None:
    """Return the account for the server, because PostgreSQL refuses to run as root."""
    return "nobody" if os.geteuid() == 0 else None


class PostgresServer:
    """A server in its own directory, on a free port, with a password."""

    def __init__(self, bin_directory: Path, directory: Path) -> None:
        self._bin = bin_directory
        self._data = directory / "data"
        self._log = directory / "log"
        self._password_file = directory / "password"
        self._directory = directory
        self._user = _choose_account()
        self._password = secrets.token_urlsafe(16)

    def _run(self, tool: str, *arguments: str) -> None:
        command = [str(self._bin / tool), *arguments]
        # Write to a file, not a pipe: the server would inherit the pipe and hold it open.
        with self._log.open("ab") as log:
            completed = subprocess.run(
                command,
                cwd=self._directory,
                env={"PATH": os.defpath, "LC_ALL": "C.UTF-8"},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                user=self._user,
                group=pwd.getpwnam(self._user).pw_gid if self._user else None,
                extra_groups=[] if self._user else None,
                timeout=TIMEOUT,
            )
        if completed.returncode != 0:
            raise AssertionError(f"{tool} failed:\n{self._log.read_text()}")

    def start(self, address: str = "127.0.0.1") -> str:
        """Return the DSN. Clients in the subnet of `address` can connect."""
        self._password_file.write_text(self._password)
        self._password_file.chmod(0o600)
        self._log.touch()
        if self._user:
            for path in (self._directory, self._password_file, self._log):
                shutil.chown(path, self._user)
        auth_options = [
            "--auth=scram-sha-256",
            f"--pwfile={self._password_file}",
            "--encoding=UTF8",
        ]
        self._run("initdb", "--username=foretell", "--no-sync", *auth_options, str(self._data))
        (self._data / "pg_hba.conf").write_text("host all all samenet scram-sha-256\n")
        (port,) = find_free_ports(1)
        options = (
            f"-p {port} -c listen_addresses={address} -c unix_socket_directories= -c fsync=off"
        )
        log = ["--log", str(self._log)]
        self._run("pg_ctl", "start", "--wait", "-D", str(self._data), *log, "-o", options)
        return f"postgresql://foretell:{self._password}@{address}:{port}/postgres"

    def stop(self) -> None:
        if (self._data / "postmaster.pid").exists():
            self._run("pg_ctl", "stop", "--wait", "--mode=fast", "-D", str(self._data))
