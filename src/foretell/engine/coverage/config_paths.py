"""Estimate the files that a target reads from the paths in its config, if its agent can't tell."""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any

from foretell.engine.coverage.inputs import ComparedFiles
from foretell.inventory.repository import READS_LABEL
from foretell.model.context import Side, merge_config
from foretell.model.inventory import AgentSpec, Deployment, Environment, Resource
from foretell.text.nested import find_strings, get_field, map_strings
from foretell.text.paths import list_parents

_TERRAFORM_AGENTS = ("terraform", "terraform-cloud", "tfe")
_PATH_KEYS = ("chart", "path", "valuesFiles", "helm.valuesFiles", "repository.path")
_EXPRESSION = re.compile(r"\{\{([^{}]*)\}\}")
_APPLICATION_PATH = re.compile(r"""\bpath: *["']?([^\s"',}]+)""")
_MODULE_FILE = re.compile(
    r".*\.(?:tf|tofu)(?:\.json)?|(?:terraform|.*\.auto)\.tfvars(?:\.json)?|\.terraform\.lock\.hcl"
)
_LOCAL_MODULE = re.compile(r'\bsource"?[ \t]*[=:][ \t]*"(\.\.?/[^"]*)"')
_FILE_CALL = re.compile(r'file\w{0,20}\(\s{0,80}"(?:\$\{path\.\w+\}/)?([^"$]+)"')
_MAX_MODULES = 200


@dataclass(slots=True)
class ConfigPaths:
    """The files and directories that a config names.

    `patterns` are uncertain: they have a `*` for an unknown value, or may be paths of another
    repository.
    """

    paths: set[str] = field(default_factory=set)
    patterns: set[str] = field(default_factory=set)

    def add(self, texts: Iterable[str], *, is_certain: bool) -> None:
        """Add the texts that can be paths."""
        for text in filter(None, texts):
            path = _join(text)
            if is_certain and "*" not in path:
                self.paths.add(path)
            elif path.strip("*/-_.:") or not path:  # only wildcards would match unrelated files
                self.patterns.add(path)

    def contains(self, path: str) -> bool:
        """Return whether the config names the file, or a directory around it."""
        return not self.paths.isdisjoint((path, *list_parents(path)))

    def may_contain(self, path: str) -> bool:
        """Like `contains`, but also try the uncertain patterns."""
        return self.contains(path) or any(
            candidate.count("/") == pattern.count("/") and fnmatchcase(candidate, pattern)
            for pattern in self.patterns
            for candidate in (path, *list_parents(path))
        )


def find_config_paths(
    deployment: Deployment,
    agent: AgentSpec,
    place: tuple[Environment, Resource] | None,
    files: ComparedFiles,
) -> ConfigPaths:
    """Return the paths in the config of one target, or without `place`, of any target."""
    variables: dict[str, Any] = {"deployment": deployment.to_dict()}
    if place:
        environment, resource = place
        defaults = {item.key: item.default for item in deployment.variables if not item.values}
        variables |= {
            "environment": environment.to_dict(),
            "resource": resource.to_dict(),
            "variables": {**defaults, **resource.variables},
        }
    config = map_strings(
        merge_config(agent.config, deployment.job_agent_config),
        lambda text: _substitute(text, variables),
    )
    paths = ConfigPaths()
    declared = find_strings(deployment.metadata.get(READS_LABEL))
    paths.add((path.strip() for text in declared for path in text.split(",")), is_certain=True)
    repository = config.get("repository")
    if agent.type in _TERRAFORM_AGENTS and isinstance(repository, Mapping):
        directory, is_local = _join(str(repository.get("path", ""))), repository.get("url") == "."
        var_files = (_join(directory, name) for name in find_strings(config.get("varFiles")))
        paths.add((*var_files, *_list_module_files(directory, files)), is_certain=is_local)
        paths.add([directory] if "*" in directory else [], is_certain=False)
    else:
        # `url: .` names the repository, and not all of its files.
        uses_top_directory = "." in (config.get("path"), config.get("chart"))
        texts = [text for text in find_strings(config) if uses_top_directory or _join(text)]
        paths.add((text for text in texts if "\n" not in text), is_certain="repoURL" not in config)
        paths.add(_APPLICATION_PATH.findall("\n".join(texts)), is_certain=False)
    return paths


def list_required_paths(side: Side) -> list[str]:
    """Return the chart, directory and values files of a config. An unknown value becomes `*`."""
    variables = side.build_template_variables()
    config = map_strings(side.agent_config, lambda text: _substitute(text, variables))
    paths = [get_field(config, *key.split(".")) for key in _PATH_KEYS]
    directory = str(get_field(config, "repository", "path") or "")
    var_files = (_join(directory, name) for name in find_strings(config.get("varFiles")))
    return [*map(_join, find_strings(paths)), *var_files]


def _substitute(template: str, variables: Mapping[str, Any]) -> Any:
    """Replace expressions such as `{{ environment.name }}`. Any other expression becomes `*`."""

    def look_up(expression: str) -> Any:
        value: Any = variables
        for key in expression.strip().removeprefix(".").split("."):
            value = value.get(key) if isinstance(value, Mapping) else None
        return "*" if value is None else value

    if match := _EXPRESSION.fullmatch(template):
        return look_up(match[1])
    return _EXPRESSION.sub(lambda match: str(look_up(match[1])), template)


def _list_module_files(root_module: str, files: ComparedFiles) -> Iterator[str]:
    """Yield the files of a Terraform module and of its local modules, and those that they name."""
    pending, visited = [root_module], set[str]()
    while pending and len(visited) < _MAX_MODULES:
        if (directory := pending.pop()) in visited:
            continue
        visited.add(directory)
        for name in filter(_MODULE_FILE.fullmatch, files.list_names(directory)):
            yield _join(directory, name)
            code = "\n".join(files.read(_join(directory, name)))
            pending += (_join(directory, source) for source in _LOCAL_MODULE.findall(code))
            yield from (_join(directory, path) for path in _FILE_CALL.findall(code))


def _join(*parts: str) -> str:
    path = posixpath.normpath(posixpath.join(*parts)).lstrip("/")
    return "" if path == "." else path
