"""Make a unit look like a root module. This script runs in isolation, and has two roles.

As `unit`, it takes Terraform's arguments from Foretell. It passes `init`, `plan` and `apply` to
Terragrunt, and runs other commands as Terragrunt last ran Terraform.

As `terraform`, it's what Terragrunt runs. It records the directory and the variables, and answers
for an upstream whose outputs are known.

Both read `unit.json` next to them. To start fast, the script imports little.
"""

import json
import os
import signal
import sys
from hashlib import sha256

CONFIG_FILE = "unit.json"
MODULE_LINK = "module"
"""Points to the unit's directory, and after `init` to the directory in which Terraform runs."""
OUTPUTS_DIRECTORY = "outputs"
CACHE_DIRECTORY = ".terragrunt-cache"
_LAST_CALL = "last-call.json"
_STATE = "terraform.tfstate"
_ONLY_RECORD = "FORETELL_ONLY_RECORD"


def name_outputs(unit: str) -> str:
    """Return the name of the file with a unit's outputs. `unit` starts at the repository's top."""
    return sha256(os.fsencode(unit)).hexdigest()


def _locate_var_file(argument: str, directory: str) -> str:
    option, _, path = argument.partition("=")
    return f"{option}={os.path.join(directory, path)}" if option == "-var-file" else argument


class _Wrapper:
    def __init__(self, home: str) -> None:
        self._home = home
        with open(os.path.join(home, CONFIG_FILE)) as file:
            self._config = json.load(file)

    def run_as_unit(self, command: str, *arguments: str) -> None:
        terraform, terragrunt = self._config["terraform"], self._config["terragrunt"]
        directory = os.path.join(self._config["root"], self._config["unit"])
        os.chdir(directory)
        os.environ["PWD"] = directory
        arguments = tuple(_locate_var_file(argument, directory) for argument in arguments)
        if command == "render":
            os.execv(terragrunt, [terragrunt, command, *arguments])
        if command == "version":
            os.execv(terraform, [terraform, command, *arguments])
        if command not in ("init", "plan", "apply"):
            self._repeat_last_call([command, *arguments])
        argv = [terragrunt, "run", "--no-auto-init", "--", command]
        if command == "init":
            argv.remove("--no-auto-init")  # it may need `init` to read an upstream's outputs
        argv += arguments
        if command != "apply" or self._config["has_apply_hooks"]:
            os.execv(terragrunt, argv)
        # Terragrunt delays a stop signal by 15 seconds, and a CI runner doesn't wait that long.
        os.remove(os.path.join(self._home, _LAST_CALL))
        if code := os.spawnve(os.P_WAIT, terragrunt, argv, {**os.environ, _ONLY_RECORD: "1"}):
            sys.exit(code)
        self._repeat_last_call(None)

    def _repeat_last_call(self, arguments: list[str] | None) -> None:
        with open(os.path.join(self._home, _LAST_CALL)) as file:
            directory, last_arguments, environment = json.load(file)
        os.chdir(directory)
        terraform = self._config["terraform"]
        os.execve(terraform, [terraform, *(arguments or last_arguments)], environment)

    def run_as_terraform(self, *arguments: str) -> None:
        terraform, directory = self._config["terraform"], os.getcwd()
        relative = os.path.relpath(directory, self._config["root"])
        unit = f"/{relative}/".partition(f"/{CACHE_DIRECTORY}/")[0].strip("/")
        outputs = os.path.join(self._home, OUTPUTS_DIRECTORY, name_outputs(unit))
        if arguments[0] in ("-version", "--version"):
            self._run_once(os.path.join(self._home, "version"), arguments)
        elif unit != self._config["unit"] and arguments[0] == "output":
            self._run_once(outputs, arguments)
        elif (unit != self._config["unit"] and os.path.exists(outputs)) or (
            unit == self._config["unit"] and self._record(directory, relative, arguments)
        ):
            return
        os.execv(terraform, [terraform, *arguments])

    def _record(self, directory: str, relative: str, arguments: tuple[str, ...]) -> bool:
        """Save a call for the unit itself. Return whether that's all there is to do."""
        is_all = bool(os.environ.pop(_ONLY_RECORD, ""))
        with open(os.path.join(self._home, _LAST_CALL), "w") as file:
            json.dump([directory, arguments, dict(os.environ)], file)
        if arguments[0] == "init" and CACHE_DIRECTORY in relative and os.path.lexists(_STATE):
            os.remove(_STATE)  # a copy from the unit's directory, which `init` would migrate
        link = os.path.join(self._home, MODULE_LINK)
        os.remove(link)
        os.symlink(os.path.join(self._config["copy"], relative), link)
        return is_all

    def _run_once(self, path: str, arguments: tuple[str, ...]) -> None:
        """Print the file `path`, and exit. If it's missing, Terraform's output goes there first."""
        if not os.path.exists(path):
            terraform, partial = self._config["terraform"], f"{path}.{os.getpid()}"
            to_file = os.POSIX_SPAWN_OPEN, 1, partial, os.O_WRONLY | os.O_CREAT, 0o600
            argv = [terraform, *arguments]
            pid = os.posix_spawn(terraform, argv, os.environ, file_actions=[to_file])
            if os.waitpid(pid, 0)[1]:
                sys.exit(1)
            os.rename(partial, path)
        with open(path, "rb") as file:
            sys.stdout.buffer.write(file.read())
        sys.exit(0)


if __name__ == "__main__":
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them
        signal.signal(number, signal.SIG_DFL)
    wrapper, role = _Wrapper(os.path.dirname(sys.argv[0])), os.path.basename(sys.argv[0])
    (wrapper.run_as_unit if role == "unit" else wrapper.run_as_terraform)(*sys.argv[1:])
