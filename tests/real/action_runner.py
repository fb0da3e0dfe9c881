"""Run the steps of `action.yml` in a copy of a minimal Debian, as an unprivileged user.

The scripts run unchanged. Debian's Python stands in for actions/setup-python, and tar for
actions/cache.
"""

import io
import json
import re
import shutil
import subprocess
import tarfile
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import yaml

from tests.ci_jobs import GITHUB_TOKEN
from tests.integration.kubernetes.helm.test_pull import Server
from tests.services.github import FakeGithub

PROJECT = Path(__file__).parents[2]
ACTION = yaml.safe_load((PROJECT / "action.yml").read_text())
HOME = "/home/runner"
_ACTION_FILES = ("action.yml", "pyproject.toml", "requirements.lock", "README.md", "LICENSE")
RESTORE_SCRIPT = 'tar -xf "$entry" -P -C .'
"""How actions/cache unpacks an entry: with absolute paths."""
_ENTER = """
mount --types proc proc "$0/proc"
mount --rbind /dev "$0/dev"
user=$1
shift
exec chroot --userspec="$user:$user" "$0" env --ignore-environment "$@"
"""
_USER = 1001
_VARIABLES = {
    "HOME": HOME,
    "LANG": "C.UTF-8",
    "PATH": "/usr/local/bin:/usr/sbin:/usr/bin",
    "GITHUB_OUTPUT": f"{HOME}/output",
    "RUNNER_ARCH": "X64",
    "RUNNER_OS": "Linux",
    "RUNNER_TEMP": f"{HOME}/temp",
}


class Runner:
    """A machine whose files are in `root`. `steps` names the scripts that the last job ran."""

    def __init__(self, debian_root: Path, root: Path) -> None:
        self.root, self.home = root, root / HOME.lstrip("/")
        self.steps: list[str] = []
        subprocess.run(["cp", "-a", debian_root, root], check=True)
        for name in ("hosts", "resolv.conf"):
            shutil.copy(f"/etc/{name}", root / "etc")
        (self.home / "action").mkdir(parents=True)
        copy = ["cp", "-r", *_ACTION_FILES, "src", "tools", f"{self.home}/action"]
        subprocess.run(copy, cwd=PROJECT, check=True)
        install = "apt-get install --yes --no-install-recommends python3-venv"
        self._run_script(f"apt-get update; {install}", {}, user=0)

    def run_job(
        self, variables: Mapping[str, str], github: FakeGithub, *, checks_out: bool, **inputs: str
    ) -> None:
        """Run the action for `~/origin`, after actions/checkout if `checks_out` is true.

        Raises CalledProcessError if a step fails.
        """
        self._run_script(f"rm -rf temp checkout .cache .local; chown -R {_USER} .", {}, user=0)
        self._run_script("mkdir temp checkout", {})
        if checks_out:
            self._run_stand_in("actions/checkout", {"fetch-depth": "1"})
        context = {
            "github.action_path": f"{HOME}/action",
            "github.event.repository.default_branch": "main",
            "github.ref_name": "",
            "github.token": GITHUB_TOKEN,
            "runner.environment": "github-hosted",
            "runner.temp": _VARIABLES["RUNNER_TEMP"],
        }
        self.steps.clear()
        run_step = partial(self._run_step, variables, github)
        run_steps(ACTION["runs"]["steps"], context, inputs, run_step)

    def _run_step(
        self, variables: Mapping[str, str], github: FakeGithub, step: Mapping[str, Any]
    ) -> dict[str, str]:
        if action := step.get("uses", "").partition("@")[0]:
            if action == "actions/cache/save":
                github.add_cache(variables["GITHUB_REF"], step["with"]["key"])
            return self._run_stand_in(action, step["with"] | step.get("env", {}))
        self.steps.append(step["name"])
        self._run_script(": > output", {})
        folder = Path(HOME, "checkout", step["working-directory"])
        self._run_script(step["run"], {**variables, **step.get("env", {})}, str(folder))
        return dict(line.split("=", 1) for line in (self.home / "output").read_text().splitlines())

    def _run_stand_in(self, action: str, inputs: Mapping[str, str]) -> dict[str, str]:
        match action:
            case "actions/checkout":
                depth = inputs["fetch-depth"]
                self._run_script(f"git clone --depth={depth} file://{HOME}/origin checkout", {})
                return {}
            case "actions/setup-python":
                return {"python-path": f"/usr/bin/python{inputs['python-version']}"}
            case "actions/cache/save":
                self._run_script('tar -cf "$key" -P "$path"', inputs)
                return {}
            case "actions/cache/restore":
                self._run_script(RESTORE_SCRIPT, {"entry": inputs["key"], **inputs})
                return {}
        raise AssertionError(f"{action} has no stand-in")

    def _run_script(
        self, script: str, env: Mapping[str, str], folder: str = HOME, user: int = _USER
    ) -> None:
        enter = ["unshare", "--mount", "sh", "-ec", _ENTER, str(self.root), str(user)]
        variables = [f"{name}={value}" for name, value in {**_VARIABLES, **env}.items()]
        bash = ["bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", script]
        command = [*enter, f"--chdir={folder}", *variables, *bash]
        subprocess.run(command, stdin=subprocess.DEVNULL, check=True, timeout=600)


def run_steps(
    steps: Iterable[Mapping[str, Any]],
    context: Mapping[str, str],
    inputs: Mapping[str, str],
    run_step: Callable[[Mapping[str, Any]], Mapping[str, str]],
) -> None:
    """Call `run_step`, which returns outputs, for each of the action's steps whose `if` is true."""
    context = dict(context)
    for name, spec in ACTION["inputs"].items():
        context[f"inputs.{name}"] = inputs.get(name, expand_expressions(spec["default"], context))
    for step in steps:
        condition = step.get("if", "'always'").removeprefix("${{ !cancelled() && ").rstrip("} ")
        if evaluate(condition, context):
            outputs = run_step(expand_expressions({**step, "if": ""}, context))
            context[f"steps.{step.get('id')}.outcome"] = "success"
            context |= {f"steps.{step['id']}.outputs.{key}": outputs[key] for key in outputs}


def evaluate(expression: str, context: Mapping[str, str]) -> Any:
    """Evaluate an expression of GitHub Actions. Raises KeyError, except for a missing output."""

    def translate(match: re.Match[str]) -> str:
        token = match[0]
        if token.startswith("'"):
            return token
        if token.startswith("steps."):
            return repr(context.get(token, ""))
        return {"&&": "and", "||": "or"}.get(token) or repr(context[token])

    python = re.sub(r"'[^']*'|&&|\|\||[a-z]+\.[\w.-]+", translate, expression)
    return eval(python, {"contains": lambda text, part: part in text})


def expand_expressions(value: Any, context: Mapping[str, str]) -> Any:
    """Replace `${{ expression }}` in all texts."""
    if isinstance(value, dict):
        return {key: expand_expressions(item, context) for key, item in value.items()}
    return re.sub(r"\$\{\{ (.+?) \}\}", lambda match: evaluate(match[1], context), str(value))


def publish_chart(server: Server, name: str) -> dict[str, str]:
    """Serve a chart `part`, and return the files of a chart in the folder `name` that needs it."""
    package, text = io.BytesIO(), f"{{apiVersion: v2, name: part, version: 1.0.0}} # {name}"
    with tarfile.open(fileobj=package, mode="w:gz") as archive:
        member = tarfile.TarInfo("part/Chart.yaml")
        member.size = len(text)
        archive.addfile(member, io.BytesIO(text.encode()))
    index = {"entries": {"part": [{"version": "1.0.0", "urls": ["part.tgz"]}]}}
    server.pages |= {"/index.yaml": json.dumps(index).encode(), "/part.tgz": package.getvalue()}
    dependency = {"name": "part", "version": "1.0.0", "repository": server.url}
    chart = {"apiVersion": "v2", "name": name, "version": "1.0.0", "dependencies": [dependency]}
    return {f"{name}/Chart.yaml": yaml.safe_dump(chart), f"{name}/templates/NOTES.txt": ""}


def read_documented_workflow(heading: str) -> str:
    """Return the first workflow below a heading of the how-to."""
    section = (PROJECT / "docs/guides/ci.md").read_text().partition(f"# {heading}\n")[2]
    return section.partition("```yaml\n")[2].partition("```")[0]


def read_documented_variables(secrets: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that the workflow for Terraform passes to the action."""
    step = yaml.safe_load(read_documented_workflow("Terraform"))["jobs"]["foretell"]["steps"][-1]
    assert step.keys() == {"uses", "env"}, "tests run the action with its default inputs"
    return dict(expand_expressions(step["env"], {f"secrets.{k}": v for k, v in secrets.items()}))
