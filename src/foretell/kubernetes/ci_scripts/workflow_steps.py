"""Extract the shell scripts from the YAML of a CI system.

This step of a GitHub workflow

    env: {STAGE: prod}
    uses: acme/helm-deploy@v1
    with: {name: web, chart-path: ./web, values-file: "${{ env.STAGE }}.yaml"}

becomes `helm upgrade web ./web -f prod.yaml`. Each action names its inputs differently, so they
are recognized by their words.
"""

import re
import shlex
from collections.abc import Iterator, Mapping
from typing import Any

from foretell.errors import ForetellError
from foretell.kubernetes.ci_scripts.gitlab_jobs import find_job_uses
from foretell.kubernetes.ci_scripts.set_options import (
    Uses,
    Variables,
    insert_options,
    list_overwritten,
    read_variables,
    write_options,
)
from foretell.text.nested import find_scalars, find_strings, get_field, get_map, get_maps
from foretell.text.paths import is_yaml_or_json_name
from foretell.text.yaml import load_documents

_MAX_GROWTH = 10
"""Limits a script's length relative to its workflow, because YAML aliases can multiply it."""
_PROSE_KEYS = {"name", "displayName", "desc", "description", "body", "message"}
_ENV_REFERENCE = re.compile(r"\$(?:\{\{ *+env\.(\w++) *+\}\}|\{(\w++)\}|(\w++))")
_EXPRESSION = re.compile(r"\$\{\{.{0,200}?\}\}")
_LITERAL = re.compile(r"[\w./-]{1,200}")
_BARE_NAME = re.compile(r"(?<![\w${/.-])\w++")
_FILLER_WORDS = re.compile(r"helm|k8s|kubernetes|path|dir(?:ectory)?|folder|location|files?|[-_]")
_WORD = re.compile(r"""[^\s,"'\[\]]++""")
_INLINE_VALUES = re.compile(r"""(?m)^[ \t\[]*+\{|^[^=:\n]*+:(?!\S)""")
"""Matches a line that starts a JSON object, or that has a YAML key."""
_ASSIGNMENT = re.compile(r"""[\s"'\[-]*+(\w[\w.*/\\\[\]-]*+=(?!=)[^\s"']*+)""")
_OTHER_TASK = re.compile(
    r"\b(?:lint|(?:unit)?test|check|publish|push|releaser|packag|docs|template|diff|bump|pages"
    r"|uninstall|delete|remove)"
)


def list_workflow_jobs(path: str, text: str, *, substitute: bool) -> list[list[str]] | None:
    """Return the scripts of each job, or None if the YAML can't be read."""
    try:
        workflows = [document.value for document in load_documents(text, source="workflow")]
    except ForetellError:
        return None
    if sum(map(len, find_strings(workflows))) > _MAX_GROWTH * len(text):
        return None

    if substitute and "--set" in text:
        workflows = [
            _write_options(workflow, {}, find_job_uses(get_map(workflow), path))
            for workflow in workflows
        ]

    jobs = []
    for workflow in workflows:
        for key, section in (get_map(workflow) or {"steps": workflow}).items():
            if key in ("jobs", "tasks") and isinstance(section, dict):
                for job in section.values():
                    jobs.append(list(_convert_job(job, workflow, substitute=substitute)))
            else:  # a job of GitLab, or an input whose default may hold a command
                jobs.append(list(_find_scripts({key: section})))
    return jobs


def _write_options(value: Any, variables: Variables, known: Mapping[str, Uses]) -> Any:
    """Return a part of a workflow, with the `--set` options of variables written into its scripts.

    Args:
        variables: Those of the enclosing workflow, job and step.
        known: The uses in the scripts of GitLab's jobs.
    """
    if isinstance(value, str):
        return (
            insert_options(value, known[value])
            if value in known
            else write_options(value, variables)
        )
    if isinstance(value, list):
        return [_write_options(child, variables, known) for child in value]
    if not isinstance(value, dict):
        return value

    variables = read_variables(get_map(value, "environment") | get_map(value, "env"), variables)
    exports = [text for text in find_strings(value.get("steps")) if "_ENV" in text]
    # With `$GITHUB_ENV` or `$BASH_ENV`, a step overrides a variable for later steps.
    variables = read_variables(dict.fromkeys(list_overwritten("\n".join(exports))), variables)
    return {key: _write_options(child, variables, known) for key, child in value.items()}


def _find_scripts(value: object) -> Iterator[str]:
    for path, text in find_scalars(value):
        if isinstance(text, str) and _PROSE_KEYS.isdisjoint(path[-1:]):
            yield text


def _convert_job(job: object, workflow: object, *, substitute: bool) -> Iterator[str]:
    yield from _find_scripts(job | {"steps": None} if isinstance(job, dict) else job)

    steps = get_maps(job, "steps")
    # A script can change a variable, and with `$GITHUB_ENV` also for later steps.
    reassigned = set(_BARE_NAME.findall(" ".join(str(step.get("run")) for step in steps)))
    job_env = get_map(workflow, "env") | get_map(job, "env")
    defaults = get_map(workflow, "defaults", "run") | get_map(job, "defaults", "run")
    for step in steps:
        env = job_env | get_map(step, "env") if substitute else {}
        env = {name: value for name, value in env.items() if name not in reassigned}
        # Each step starts in a new shell. `/` stands for the top of the repository.
        yield _substitute(f"cd /{(defaults | step).get('working-directory', '')}", env)
        yield from (_substitute(text, env) for text in _find_scripts(step))

        inputs = {
            _FILLER_WORDS.sub("", str(key).lower()): _substitute(str(value), env)
            for key, value in get_map(step, "with").items()
        }
        yield _convert_action(str(get_field(step, "uses")).lower().partition("@")[0], inputs)


def _substitute(text: str, env: Mapping[str, object]) -> str:
    def look_up(reference: re.Match[str]) -> str:
        value = env.get(reference[1] or reference[2] or reference[3])
        return value if isinstance(value, str) and _LITERAL.fullmatch(value) else reference[0]

    return _ENV_REFERENCE.sub(look_up, text)


def _convert_action(action: str, inputs: Mapping[str, str]) -> str:
    """Return the command that an action runs, or "" if it doesn't deploy a chart."""

    def list_words(*names: str) -> list[str]:
        text = _EXPRESSION.sub("*", " ".join(inputs.get(name, "") for name in names))
        return _WORD.findall(text)

    charts = list_words("chart", "chartname")
    task = " ".join([action.partition("/")[2], *list_words("command", "action", "task")])
    is_dry_run = inputs.get("dryrun", "").lower() == "true"
    if "helm" not in action or not charts or is_dry_run or _OTHER_TASK.search(task):
        return ""

    options = [f"-n {name}" for name in list_words("namespace")]
    for name in ("value", "values", "config", "set"):
        options += _convert_values(_EXPRESSION.sub("*", inputs.get(name, "")))
    release, *_ = *list_words("release", "releasename", "name"), "*"
    return " ".join(["helm upgrade", release, charts[0], *options])


def _convert_values(text: str) -> Iterator[str]:
    """Yield the options for an input. Reports print keys, so a value must never become one."""
    if _INLINE_VALUES.search(text):
        yield "*"  # unknown options
        return

    for item in re.split(r"(?<!\\),|\n", text):
        if assignment := _ASSIGNMENT.match(item):
            yield f"--set {shlex.quote(assignment[1])}"
        elif "=" in item:
            yield "*"
        else:
            for word in _WORD.findall(item):
                if is_yaml_or_json_name(word) or word.endswith("*"):
                    yield f"-f {word}"
