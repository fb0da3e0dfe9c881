"""A stand-in for terraform that can fail in ways that the real tool can't be made to.

A test copies it to a directory of its own. The file `fault` there names the fault, and `calls`
records each call as a line of JSON.
"""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

HERE = Path(__file__).parent
FAULT = (HERE / "fault").read_text() if (HERE / "fault").exists() else ""


def record_call(command: str, options: list[str]) -> None:
    call = {"command": command, "options": options, "env": dict(os.environ), "cwd": os.getcwd()}
    with (HERE / "calls").open("a") as calls:
        calls.write(json.dumps({**call, "stdin": sys.stdin.read()}) + "\n")


def make_plan_json() -> dict[str, Any]:
    change = {
        "actions": ["update"],
        "before": {"v": 1},
        "after": {"v": os.environ.get("VALUE", "two")},
        "after_unknown": {},
    }
    entry = {"address": "x.a", "mode": "managed", "type": "x", "name": "a", "change": change}
    return {
        "format_version": "1.2",
        "terraform_version": "1.11.4",
        "planned_values": {"root_module": {}},
        "resource_changes": [entry],
        "prior_state": {"format_version": "1.0", "values": {"root_module": {}}},
        "errored": FAULT == "errored",
    }


def handle_interrupt(*_: object) -> None:
    (HERE / "interrupted").write_text("yes")
    sys.exit(1)


def hang() -> None:
    """Start a child that ignores interrupts too, as a provider does, and wait forever."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    subprocess.Popen(["sleep", "600"])
    if FAULT == "endless":
        signal.signal(signal.SIGINT, handle_interrupt)
    os.mkfifo(HERE / "never")
    (HERE / "started").touch()
    with open(HERE / "never"):
        pass


def plan(options: list[str]) -> None:
    file = next(option for option in options if option.startswith("-out=")).removeprefix("-out=")
    Path(file).write_text("a plan")
    match FAULT:
        case "partial":
            print("Plan: 1 to add, 0 to change, 1 to destroy.")
            sys.exit("Error: it went wrong half way")
        case "endless" | "stubborn":
            hang()
        case "killed":
            os.kill(os.getpid(), signal.SIGKILL)
        case "loud":
            while True:
                sys.stdout.write("x" * 65536)
    print("Warning: on standard output")
    print("Warning: on standard error", file=sys.stderr)
    sys.exit(0 if FAULT == "zero" else 2)


def show() -> None:
    print("Warning: on standard error", file=sys.stderr)
    if FAULT == "no json":
        print(f"what? {os.environ.get('VALUE')}")
    else:
        json.dump(make_plan_json(), sys.stdout)


def run_command(command: str, options: list[str]) -> None:
    match command, FAULT:
        case "version", _:
            version = "0.11.1" if FAULT == "old" else "1.11.4"
            print(json.dumps({"terraform_version": version}))
        case "init", "init":
            sys.exit(f"Error: no module\n\nsecret is {os.environ.get('VALUE')}")
        case "init", "locked":
            sys.exit("Error: Error acquiring the state lock")
        case "plan", "panic":
            print("panic: nil map", file=sys.stderr)
            sys.exit(2)
        case "show", "silent show":
            json.dump(make_plan_json(), sys.stdout)
            sys.exit(1)
        case "plan", _:
            plan(options)
        case "show", _:
            show()


if __name__ == "__main__":
    record_call(sys.argv[1], sys.argv[2:])
    run_command(sys.argv[1], sys.argv[2:])
