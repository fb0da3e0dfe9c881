"""ApplicationSets with the generators for lists and git directories."""

import re
from collections.abc import Iterator, Mapping
from fnmatch import fnmatchcase
from typing import Any

from tests.support.services.argocd.repository import Repository

_PARAMETER = re.compile(r"\{\{\s*\.([\w.]+)\s*\}\}")
Map = Mapping[str, Any]


def generate_applications(
    document: Map, repositories: Mapping[str, Repository]
) -> list[dict[str, Any]]:
    """Return the Applications.

    Needs `goTemplate: true`, and supports only paths such as `{{.path.basename}}`.
    """
    spec, metadata = document["spec"], document["metadata"]
    applications = []
    for generator in spec["generators"]:
        for parameters in _generate_parameters(generator, repositories):
            application = _render_template(spec["template"], parameters)
            application["metadata"].setdefault("namespace", metadata.get("namespace", "argocd"))
            application["metadata"]["ownerReferences"] = [
                {"kind": "ApplicationSet", "name": metadata["name"]}
            ]
            applications.append(
                {"apiVersion": document["apiVersion"], "kind": "Application", **application}
            )
    return applications


def _generate_parameters(generator: Map, repositories: Mapping[str, Repository]) -> Iterator[Map]:
    yield from generator.get("list", {}).get("elements", ())
    if git := generator.get("git"):
        repository = repositories[git["repoURL"]]
        for directory in repository.list_directories(git.get("revision", "")):
            if any(fnmatchcase(directory, entry["path"]) for entry in git["directories"]):
                yield {"path": {"path": directory, "basename": directory.rpartition("/")[2]}}


def _render_template(value: Any, parameters: Map) -> Any:
    if isinstance(value, Mapping):
        return {key: _render_template(item, parameters) for key, item in value.items()}
    if isinstance(value, list):
        return [_render_template(item, parameters) for item in value]
    return (
        _PARAMETER.sub(lambda match: _get_parameter(parameters, match[1]), value)
        if isinstance(value, str)
        else value
    )


def _get_parameter(parameters: Any, path: str) -> str:
    for step in path.split("."):
        parameters = parameters[step]
    return str(parameters)
