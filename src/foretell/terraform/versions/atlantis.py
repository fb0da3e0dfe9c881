"""Read the `terraform_distribution` and `terraform_version` of a project in `atlantis.yaml`."""

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

from foretell.errors import AgentRejected, InvalidRequest
from foretell.frozen import Frozen
from foretell.terraform.graph.unit_paths import TextTree
from foretell.terraform.names import DEFAULT_WORKSPACE
from foretell.text.globs import Dialect, has_wildcard, matches_glob
from foretell.text.nested import get_maps
from foretell.text.paths import join
from foretell.text.yaml.reading import load_documents

ATLANTIS_FILES: Final = ("atlantis.yaml", "atlantis.yml")
_KEYS: Final = ("terraform_distribution", "terraform_version")
_TOOL_BY_DISTRIBUTION: Final = {"terraform": "terraform", "opentofu": "tofu"}
_BEFORE_UNQUOTED_NUMBER: Final = re.compile(r"(?<=terraform_version:) ++(?=\d)")


class AtlantisRequest(Frozen):
    """A project's two keys, each None if it isn't set. `version` can be any text."""

    tool: str | None
    version: str | None
    path: str


class _Project(Frozen):
    directory: str
    workspace: str
    fields: Mapping[str, Any]

    def covers(self, module: str) -> bool:
        if module == self.directory or not has_wildcard(self.directory):
            return module == self.directory
        return matches_glob(join(module, "main.tf"), f"{self.directory}/*", Dialect.DOUBLESTAR)


def find_atlantis_request(tree: TextTree, module: str, workspace: str) -> AtlantisRequest | None:
    """Return the keys of a stack's project. Raises AgentRejected if they're invalid."""
    for path in ATLANTIS_FILES:
        if text := tree.read_text(path):
            return _find_request(path, text, module, workspace)
    return None


def _find_request(path: str, text: str, module: str, workspace: str) -> AtlantisRequest | None:
    if not any(key in text for key in _KEYS):
        return None

    try:
        requests = {
            _read_request(path, project.fields)
            for project in _read_projects(path, text)
            if project.workspace == workspace and project.covers(module)
        }
    except InvalidRequest as error:
        raise AgentRejected(f"can't read the pinned versions: {error.message}") from None

    if len(requests) > 1:
        raise AgentRejected(
            f"{path} has several projects for this directory and workspace: give them the same "
            "`terraform_version` and `terraform_distribution`"
        )
    return next(iter(requests), None)


@lru_cache(maxsize=4)
def _read_projects(path: str, text: str) -> list[_Project]:
    """Return the projects that set one of the keys."""
    text = _BEFORE_UNQUOTED_NUMBER.sub(" v", text)  # otherwise, YAML reads 1.10 as 1.1
    return [
        _read_project(fields)
        for document in load_documents(text, source=path)
        for fields in get_maps(document.value, "projects")
        if "dir" in fields and any(map(fields.get, _KEYS))
    ]


def _read_project(fields: Mapping[str, Any]) -> _Project:
    directory = join(f"./{fields['dir']}")
    return _Project(directory, str(fields.get("workspace") or DEFAULT_WORKSPACE), fields)


def _read_request(path: str, fields: Mapping[str, Any]) -> AtlantisRequest:
    distribution, version = map(fields.get, _KEYS)
    tool = _TOOL_BY_DISTRIBUTION.get(str(distribution))
    if distribution and tool is None:
        raise AgentRejected(f"{path}: set `terraform_distribution` to terraform or opentofu")
    if not isinstance(version, str | None):
        raise AgentRejected(f"{path}: set `terraform_version` to a version, such as v1.9.1")
    return AtlantisRequest(tool, version, path)
