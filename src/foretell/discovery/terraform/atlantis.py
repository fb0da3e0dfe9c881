"""Read the projects of an `atlantis.yaml` (Atlantis, "Repo Level atlantis.yaml Config")."""

import re
import shlex
from collections import defaultdict
from dataclasses import dataclass
from typing import Any

import msgspec

from foretell.discovery.terraform.variants import StackVariant
from foretell.errors import InvalidRequest
from foretell.kubernetes.sources.files import RevisionTree
from foretell.model.secret_reference import read_secret_reference
from foretell.terraform.plan.approval import DEFAULT_WORKSPACE
from foretell.text.nested import find_strings, get_field
from foretell.text.paths import join
from foretell.text.wording import join_names
from foretell.text.yaml.reading import load_documents

ATLANTIS_FILE = "atlantis.yaml"
_OPTION = re.compile(r"(?s)--?(var-file|backend-config|var)=(.+)")
_SPACE_AFTER_OPTION = re.compile(r"(?<![\w-])(--?(?:var-file|backend-config|var)) ++")
_OTHER_SETTING = re.compile(
    r"(?<![\w-])(?:TF_VAR_\w++|TF_WORKSPACE|--?(?:destroy|exclude|refresh-only|replace|target)\b)"
)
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
    """A project, and the `options` that its workflow passes, such as ("var-file", "a.tfvars").

    `other_settings` change the plan too, but Foretell doesn't pass them, such as `-target`.
    """

    name: str
    workspace: str
    options: tuple[tuple[str, str], ...]
    other_settings: tuple[str, ...] = ()

    def make_variant(self, directory: str, revision: RevisionTree) -> StackVariant:
        """Return how Atlantis plans this project, which is in `directory`."""
        var_files, backend_files = [], []
        values, backend_values = {}, {}
        for option, argument in self.options:
            name, has_value, value = argument.partition("=")
            if option == "var-file":
                var_files.append(join(directory, argument))
            elif option == "var":
                values[name] = value
            elif not has_value:
                backend_files.append(join(directory, argument))
            elif not read_secret_reference({name: value}):  # no backend has such a setting
                backend_values[name] = value
        own_file = join(directory, f"env/{self.workspace}.tfvars")  # Atlantis always passes it
        if own_file in revision.files and own_file not in var_files:
            var_files.append(own_file)
        files = tuple(var_files), tuple(backend_files)
        variant = StackVariant(
            self.name, self.workspace, *files, backend_values, values, is_guess=False
        )
        return self._add_ambiguity(variant)

    def _add_ambiguity(self, variant: StackVariant) -> StackVariant:
        if self.other_settings:
            settings = join_names(self.other_settings)
            ambiguity = (
                f"Its workflow in {ATLANTIS_FILE} uses {settings}. What should Terraform get?"
            )
            return variant.add_ambiguity(ambiguity, ("vars",))
        if any("$" in argument for _, argument in self.options):
            ambiguity = f"Which values does its workflow in {ATLANTIS_FILE} compute?"
            return variant.add_ambiguity(ambiguity, ("varFiles", "vars", "backendConfig"))
        return variant


def read_projects(revision: RevisionTree) -> tuple[dict[str, list[AtlantisProject]], str]:
    """Return the projects by directory, or else why the file is invalid."""
    content = revision.read(ATLANTIS_FILE) or revision.read("atlantis.yml") or b""
    projects = defaultdict(list)
    try:
        for document in load_documents(content, source=ATLANTIS_FILE):
            config = msgspec.convert(document.value, _Config)
            for item in config.projects or ():
                steps = get_field(config.workflows, item.workflow or "default", "plan", "steps")
                command = _expand(" ".join(find_strings(steps)), item)
                options, others = _find_options(command), tuple(_OTHER_SETTING.findall(command))
                name = _name_project(item, config.projects or [])
                projects[join(item.dir)].append(
                    AtlantisProject(name, item.workspace, options, others)
                )
    except InvalidRequest as error:
        return {}, error.message
    except (msgspec.ValidationError, ValueError) as error:  # the latter for an unclosed quote
        return {}, f"{ATLANTIS_FILE}: {error}"
    return projects, ""


def _name_project(project: _Project, projects: list[_Project]) -> str:
    """Return what tells a project from the others in its directory: usually its workspace."""
    twins = [x for x in projects if (x.dir, x.workspace) == (project.dir, project.workspace)]
    if len(twins) > 1:
        return project.name or str(twins.index(project))
    return "" if project.workspace == DEFAULT_WORKSPACE else project.workspace


def _find_options(command: str) -> tuple[tuple[str, str], ...]:
    """Atlantis joins the arguments of a step, and a shell splits them."""
    words = shlex.split(_SPACE_AFTER_OPTION.sub(r"\1=", command))
    matches = filter(None, map(_OPTION.fullmatch, words))
    return tuple(dict.fromkeys((match[1], match[2]) for match in matches))


def _expand(command: str, project: _Project) -> str:
    """Replace the variables that Atlantis sets for a project. Others stay as they are."""
    values = {"WORKSPACE": project.workspace, "PROJECT_NAME": project.name, "DIR": "."}
    return _VARIABLE.sub(lambda match: values.get(match[1], match[0]), command)
