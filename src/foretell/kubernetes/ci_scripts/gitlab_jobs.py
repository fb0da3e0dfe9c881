"""Find the `--set` options that the variables of a GitLab pipeline certainly pass to a script.

Several jobs can share a script through `extends` or a YAML anchor, each with its own variables. The
script gets only the options that it has in all of them.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from foretell.kubernetes.ci_scripts.set_options import Uses, find_uses, intersect, read_variables
from foretell.text.nested import find_maps, find_strings, get_map

_MAX_JOBS = 500
_MAX_TEMPLATES = 50


def find_job_uses(pipeline: Mapping[str, Any], path: str) -> dict[str, Uses]:
    """Return the uses of variables in each item of the jobs' scripts."""
    uses_by_script: dict[str, Uses] = {}
    if len(pipeline) > _MAX_JOBS:
        return uses_by_script

    for scripts, values in _list_shells(pipeline, path):
        variables = read_variables(values, {})
        for script, uses in zip(scripts, find_uses(scripts, variables), strict=True):
            uses_by_script[script] = intersect(uses, uses_by_script.get(script, uses))
    return uses_by_script


def _list_shells(
    pipeline: Mapping[str, Any], path: str
) -> Iterator[tuple[list[str], dict[str, Any]]]:
    """Yield the scripts and the variables of each shell that the jobs start."""
    open_templates = _find_open_templates(pipeline, path)
    for name, section in pipeline.items():
        if str(name).startswith(".") and name not in open_templates:
            continue

        layers = _list_layers(pipeline, name)
        job = get_map(pipeline, "default").copy()
        values = get_map(pipeline, "variables").copy()
        if "variables" in get_map(section, "inherit") or not all(layers):
            values.clear()  # a template from another file may override them
        for layer in layers:
            job |= layer
            values |= get_map(layer, "variables")

        conditional = [job.get("rules"), job.get("parallel"), pipeline.get("workflow")]
        overridden = {key for entry in find_maps(conditional) for key in entry}
        values = {key: value for key, value in values.items() if key not in overridden}
        if name in open_templates:
            values.clear()

        if "script" in job:
            yield list(find_strings([job.get("before_script"), job["script"]])), values
            yield list(find_strings(job.get("after_script"))), values
        elif name in open_templates:
            yield list(find_strings(section)), values


def _find_open_templates(pipeline: Mapping[str, Any], path: str) -> set[str]:
    """Return the templates that a job in another file or a `!reference` may run with any values."""
    templates = {name for name in pipeline if str(name).startswith(".")}
    includes = pipeline.get("include") or []
    has_local_include = any(
        "local" in entry if isinstance(entry, dict) else "://" not in str(entry)
        for entry in (includes if isinstance(includes, list) else [includes])
    )
    if has_local_include or path != ".gitlab-ci.yml":
        return templates

    sections = [get_map(section) | {"extends": None} for section in pipeline.values()]
    return templates.intersection(find_strings(sections))


def _list_layers(pipeline: Mapping[str, Any], name: str) -> list[dict[str, Any]]:
    """Return a job's templates and then the job. An unknown template is empty."""
    layers: list[dict[str, Any]] = []
    pending = [name]
    while pending and len(layers) < _MAX_TEMPLATES:
        layers.append(get_map(pipeline, pending.pop()))
        pending += find_strings(layers[-1].get("extends"))
    return layers[::-1]
