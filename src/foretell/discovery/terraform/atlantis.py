"""Read from `atlantis.yaml` the workspace and the flags with which each project is planned.

    projects:
      - {dir: db, workspace: prod, workflow: custom}
    workflows:
      custom:
        plan:
          steps:
            - plan: {extra_args: [-var-file, $WORKSPACE.tfvars]}

This plans `db` in the workspace `prod` with `db/prod.tfvars`. Steps are never run: all of their
strings are joined, and searched for flags. See "Repo Level atlantis.yaml Config" in Atlantis' docs.

A project can also name a workflow that only the Atlantis server defines. Planning it without that
workflow's variables could invent a deletion, so its stack is ambiguous until they are declared.
"""

import posixpath
import re
import shlex
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import msgspec

from foretell.discovery.terraform.variants import (
    VARIABLE_OPTIONS,
    FoundStack,
    StackAmbiguity,
    StackVariant,
)
from foretell.errors import InvalidRequest, NotRenderable
from foretell.frozen import Frozen, replace
from foretell.kubernetes.sources.files.both_revisions import RevisionTree
from foretell.model.inputs.secret_reference import read_secret_reference
from foretell.terraform.names import CONFIGURATION_SUFFIXES, DEFAULT_WORKSPACE, UNIT_FILES
from foretell.text.globs import Dialect, has_wildcard, matches_glob
from foretell.text.nested import find_strings, get_field, get_maps
from foretell.text.paths import join
from foretell.text.wording import join_names
from foretell.text.yaml.reading import load_documents

ATLANTIS_FILE = "atlantis.yaml"
_BUILT_IN_WORKFLOW = "default"
_CODE_SUFFIXES = (*CONFIGURATION_SUFFIXES, *UNIT_FILES)
_FLAG = re.compile(r"(?s)--?(var-file|backend-config|var)=(.+)")
_SPACE_AFTER_FLAG = re.compile(r"(?<![\w-])(--?(?:var-file|backend-config|var)) ++")
_UNSUPPORTED_SETTING = re.compile(
    r"(?<![\w-])(?:TF_VAR_\w++|TF_WORKSPACE|--?(?:destroy|exclude|refresh-only|replace|target)\b)"
)
# Group 1 is quoted text, an escape or `${…}`, in which `#` starts no shell comment.
_QUOTED_OR_COMMENT = re.compile(
    r"""(?s)('[^']*+'?|"(?>\\.|[^"\\])*+"?|\\.#?|\$\{[^}]*+\}?)|(?<![^\s;])#[^\n]*+"""
)
_VARIABLE = re.compile(r"\$\{?(\w++)\}?")


class _Project(msgspec.Struct):
    dir: str
    name: str = ""
    workspace: str = DEFAULT_WORKSPACE
    workflow: str = ""
    depends_on: list[str | int] = []
    execution_order_group: int = 0

    def __post_init__(self) -> None:
        self.dir = join(self.dir)  # `./db` is `db`


class _Config(msgspec.Struct):
    projects: list[_Project] | None = None
    workflows: dict[str, object] | None = None


class _Flag(NamedTuple):
    name: str  # `var-file`, `backend-config` or `var`
    argument: str


class AtlantisProject(Frozen):
    """A project, with the settings from its workflow.

    Attributes:
        name: Distinguishes a directory's projects. Empty for the only one in the default workspace.
        unsupported_settings: Settings that affect the plan but aren't reproduced, like `-target`.
        server_workflow: The name of its workflow, if that is neither built in nor in the file.
        declared_name: Its `name` in the file, to which the `depends_on` of others refers.
    """

    name: str
    workspace: str
    flags: tuple[_Flag, ...]
    unsupported_settings: tuple[str, ...]
    server_workflow: str | None
    declared_name: str = ""
    depends_on: tuple[str, ...] = ()
    execution_order_group: int = 0

    def make_variant(self, directory: str, revision: RevisionTree) -> StackVariant:
        """Return the Terraform options of this project, which is in `directory`."""
        var_files = []
        backend_files = []
        values = {}
        backend_values = {}
        for flag in self.flags:
            key, equals_sign, value = flag.argument.partition("=")
            match flag.name:
                case "var-file":
                    var_files.append(join(directory, flag.argument))
                case "var":
                    values[key] = value
                case "backend-config" if not equals_sign:
                    backend_files.append(join(directory, flag.argument))
                # Drop a pair like `env=TOKEN`, which Foretell would replace with the secret $TOKEN.
                case "backend-config" if not read_secret_reference({key: value}):
                    backend_values[key] = value

        implicit_file = join(directory, f"env/{self.workspace}.tfvars")  # Atlantis always passes it
        if implicit_file in revision.files and implicit_file not in var_files:
            var_files.append(implicit_file)

        variant = StackVariant(
            name=self.name,
            workspace=self.workspace,
            var_files=tuple(var_files),
            backend_files=tuple(backend_files),
            backend_values=backend_values,
            values=values,
            is_guess=False,
        )
        return self._check_reproducible(variant)

    def _check_reproducible(self, variant: StackVariant) -> StackVariant:
        """Add an ambiguity if the workflow has, for example, `-target` or `$REGION`."""
        if self.unsupported_settings:
            settings = join_names(self.unsupported_settings)
            text = (
                f"Its workflow in {ATLANTIS_FILE} uses {settings}, which Foretell can't "
                "reproduce. Declare the stack's variables in `vars`."
            )
            return variant.with_ambiguity(text, resolved_by=("vars",))
        if any("$" in flag.argument for flag in self.flags):
            text = f"Its workflow in {ATLANTIS_FILE} computes Terraform's options at run time."
            return variant.with_ambiguity(text, resolved_by=("varFiles", "vars", "backendConfig"))
        return variant


class AtlantisConfig(Frozen):
    """The projects by directory. An invalid file has an `error`, and no projects."""

    projects: dict[str, list[AtlantisProject]]
    error: str | None = None


def read_atlantis_config(revision: RevisionTree) -> AtlantisConfig:
    """Read a revision's `atlantis.yaml`. A missing file counts as an empty one."""
    content = revision.read(ATLANTIS_FILE) or revision.read("atlantis.yml") or b""
    projects = defaultdict(list)
    try:
        for document in load_documents(content, source=ATLANTIS_FILE):
            config = _parse_config(document.value)
            config.projects = list(_expand_globs(config.projects or (), revision))
            for project in config.projects:
                projects[project.dir].append(_read_project(project, config))
    except InvalidRequest as error:
        return AtlantisConfig({}, error=error.message)
    except (msgspec.ValidationError, NotRenderable, ValueError) as error:
        # shlex raises ValueError for an unclosed quote.
        return AtlantisConfig({}, error=f"{ATLANTIS_FILE}: {error}")
    return AtlantisConfig(projects)


def _parse_config(document: object) -> _Config:
    """Convert a document. As in Atlantis, a project's field can be null or a number."""
    for project in get_maps(document, "projects"):
        for key, value in list(project.items()):
            if value is None:
                del project[key]
            elif type(value) in (int, float) and key != "execution_order_group":
                project[key] = str(value)
    return msgspec.convert(document or {}, _Config)


def _expand_globs(projects: Sequence[_Project], revision: RevisionTree) -> Iterator[_Project]:
    """Replace a project whose `dir` is a glob with one for each matching directory with code."""
    for project in projects:
        if not has_wildcard(project.dir):
            yield project
            continue

        code = (path for path in revision.files if path.endswith(_CODE_SUFFIXES))
        pattern = f"{project.dir}/*"
        matches = (path for path in code if matches_glob(path, pattern, Dialect.DOUBLESTAR))
        for directory in sorted(set(map(posixpath.dirname, matches))):
            yield msgspec.structs.replace(project, dir=directory)


def flag_unknown_workflow(
    stack: FoundStack, projects: Sequence[AtlantisProject], error: str | None
) -> FoundStack:
    """Add an ambiguity if the stack may get undeclared variables from an unreadable workflow.

    Args:
        projects: The projects in the stack's directory.
        error: Why `atlantis.yaml` can't be read, or None if it can.
    """
    variant = stack.variant
    workflows = {
        f"`{project.server_workflow}`"
        for project in _match_projects(variant, projects)
        if project.server_workflow
    }
    causes = []
    if error:
        causes.append(f"Its Atlantis settings are unknown, because Foretell can't read {error}.")
    if workflows:
        names = " or ".join(sorted(workflows))
        causes.append(f"Its Atlantis workflow {names} isn't defined in {ATLANTIS_FILE}.")
    if not causes or variant.lists_variables:
        return stack

    text = (
        f"{' '.join(causes)} Declare the variables that Atlantis passes in `vars` or `varFiles`, "
        "or set `vars: {}` if there are none."
    )
    if variant.var_files:
        text += f" It may need {join_names(variant.var_files)}."
    # A result shows only the first ambiguity, and the workflow may be the cause of the others.
    ambiguity = StackAmbiguity(text, VARIABLE_OPTIONS, needs_variables=True)
    return replace(stack, variant=replace(variant, ambiguities=(ambiguity, *variant.ambiguities)))


def _match_projects(
    variant: StackVariant, projects: Sequence[AtlantisProject]
) -> Sequence[AtlantisProject]:
    """Narrow a directory's projects by workspace and then by name, as far as any of them match."""
    workspace = variant.workspace or DEFAULT_WORKSPACE
    candidates = [project for project in projects if project.workspace == workspace] or projects
    names = (variant.name, *variant.name.split("/"))  # a listed stack can be named `prod/eu`
    return [project for project in candidates if project.name in names] or candidates


def _read_project(project: _Project, config: _Config) -> AtlantisProject:
    workflow = project.workflow or _BUILT_IN_WORKFLOW
    is_defined = workflow == _BUILT_IN_WORKFLOW or workflow in (config.workflows or {})
    steps = get_field(config.workflows, workflow, "plan", "steps")
    without_comments = (_QUOTED_OR_COMMENT.sub(r"\1", text) for text in find_strings(steps))
    command = _expand_variables(" ".join(without_comments), project)
    return AtlantisProject(
        name=_name_project(project, config.projects or []),
        workspace=project.workspace,
        flags=_find_flags(command),
        unsupported_settings=tuple(_UNSUPPORTED_SETTING.findall(command)),
        server_workflow=None if is_defined else workflow,
        declared_name=project.name,
        depends_on=tuple(map(str, project.depends_on)),
        execution_order_group=project.execution_order_group,
    )


def _name_project(project: _Project, projects: list[_Project]) -> str:
    """Name a project after its workspace, unless another in its directory has the same one."""
    twins = [
        other
        for other in projects
        if (other.dir, other.workspace) == (project.dir, project.workspace)
    ]
    if len(twins) > 1:
        return project.name or str(twins.index(project))
    return "" if project.workspace == DEFAULT_WORKSPACE else project.workspace


def _find_flags(command: str) -> tuple[_Flag, ...]:
    """Return the distinct flags. Atlantis passes arguments through a shell, so quotes apply.

    >>> _find_flags("plan -lock=false -var 'a=b c'")
    (_Flag(name='var', argument='a=b c'),)
    """
    words = shlex.split(_SPACE_AFTER_FLAG.sub(r"\1=", command))
    matches = filter(None, map(_FLAG.fullmatch, words))
    return tuple(dict.fromkeys(_Flag(*match.groups()) for match in matches))


def _expand_variables(command: str, project: _Project) -> str:
    """Replace the variables that Atlantis sets for a project. Others stay as they are."""
    values = {"WORKSPACE": project.workspace, "PROJECT_NAME": project.name, "DIR": "."}
    return _VARIABLE.sub(lambda match: values.get(match[1], match[0]), command)
