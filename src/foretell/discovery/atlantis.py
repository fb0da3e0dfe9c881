"""Read the projects of an `atlantis.yaml` (Atlantis, "Repo Level atlantis.yaml Config")."""

import re
import shlex
from collections import defaultdict
from dataclasses import dataclass
from typing import Any

import msgspec

from foretell.errors import InvalidRequest
from foretell.kubernetes.sources.files import RevisionTree
from foretell.terraform.plan.approval import DEFAULT_WORKSPACE
from foretell.text.nested import find_strings, get_field
from foretell.text.paths import join
from foretell.text.yaml.reading import load_documents

ATLANTIS_FILE = "atlantis.yaml"
_OPTION = re.compile(r"(?s)--?(var-file|backend-config|var)=(.+)")
_SPACE_AFTER_OPTION = re.compile(r"(?<![\w-])(--?(?:var-file|backend-config|var)) ++")
_VARIABLE = re.compile(r"\$\{?(\w++)\}?")


class _Project(msgspec.Struct):
    dir: str
    name: str = ""
    workspace: str = DEFAULT_WORKSPACE
    workflow: str = ""


class _Config(msgspec.Struct):
    projects: list[_Project] | None = None
    workflows: dict[str, Any] | None = None


@dataclass(frozen=True, slots=True)
class AtlantisProject:
    """A project, and the `options` that its workflow passes, such as ("var-file", "a.tfvars")."""

    name: str
    workspace: str
    options: tuple[tuple[str, str], ...]


def read_projects(revision: RevisionTree) -> dict[str, list[AtlantisProject]]:
    """Return the projects by folder. Raises InvalidRequest if the file is invalid."""
    content = revision.read(ATLANTIS_FILE) or revision.read("atlantis.yml") or b""
    projects = defaultdict(list)
    for document in load_documents(content, source=ATLANTIS_FILE):
        try:
            config = msgspec.convert(document.value, _Config)
        except msgspec.ValidationError as error:
            raise InvalidRequest(f"{ATLANTIS_FILE}: {error}") from None
        for project in config.projects or ():
            steps = get_field(config.workflows, project.workflow or "default", "plan", "steps")
            options = _find_options(_expand(" ".join(find_strings(steps)), project))
            projects[join(project.dir)].append(
                AtlantisProject(project.name, project.workspace, options)
            )
    return projects


def _find_options(command: str) -> tuple[tuple[str, str], ...]:
    """Atlantis joins the arguments of a step, and a shell splits them."""
    try:
        words = shlex.split(_SPACE_AFTER_OPTION.sub(r"\1=", command))
    except ValueError:
        raise InvalidRequest(f"{ATLANTIS_FILE}: a workflow has an unclosed quote") from None
    matches = filter(None, map(_OPTION.fullmatch, words))
    return tuple(dict.fromkeys((match[1], match[2]) for match in matches))


def _expand(command: str, project: _Project) -> str:
    """Replace the variables that Atlantis sets for a project. Others stay as they are."""
    values = {
        "WORKSPACE": project.workspace,
        "PROJECT_NAME": project.name,
        "REPO_REL_DIR": join(project.dir) or ".",
        "DIR": ".",
    }
    return _VARIABLE.sub(lambda match: values.get(match[1], match[0]), command)
