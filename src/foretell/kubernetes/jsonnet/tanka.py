"""Apply Tanka's conventions to a Jsonnet program.

    jsonnetfile.json            marks the project's directory
    lib/, vendor/               libraries
    environments/prod/
        main.jsonnet            the entry point
        spec.json               a static environment

An *environment* sets the cluster, the default namespace and common labels. It's either *static*,
in `spec.json`, or *inline*: the program outputs Environment objects with the manifests in `data`.

The upstream functions named below are those of Tanka 0.38.0.
"""

import json
import posixpath
from collections.abc import Iterator, Mapping
from hashlib import sha256
from typing import Any, NamedTuple

from foretell.errors import AgentRejected, NotRenderable
from foretell.frozen import Frozen
from foretell.kubernetes.jsonnet.source import JsonnetVariable
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.files.directories import RepositoryReader
from foretell.model.inputs.config_merge import merge_config
from foretell.text.nested import describe_type, get_dotted
from foretell.text.paths import list_parents

MAIN_FILE = "main.jsonnet"
PROJECT_FILES = ("tkrc.yaml", "jsonnetfile.json")
RENDERING_FUNCTIONS = ("helmTemplate", "kustomizeBuild")
"""The native functions that run other tools. Foretell doesn't support them."""
_API_VERSION = "tanka.dev/v1alpha1"
_ENVIRONMENT = "tanka.dev/environment"
"""The name of both an external variable and a label."""
_DEFAULT_LABEL_FIELDS = (".metadata.name", ".metadata.namespace")
_LABEL_LENGTH = 48


class JsonnetObject(NamedTuple):
    """An object in a program's output.

    Attributes:
        cluster: Keeps equal objects of two environments apart. It's the environment's API server,
            or else its context names, or else the name of an inline environment, or else "".
    """

    manifest: Mapping[str, Any]
    cluster: str = ""


class TankaProject(Frozen):
    """The project around one entry point. Paths are relative to the repository, whose root is "".

    Attributes:
        missing_import_hint: Advice if some of the project's libraries may not be in git.
    """

    directory: str
    entry_point: str
    static_environment: Mapping[str, Any] | None
    missing_import_hint: str | None

    def list_libraries(self) -> list[str]:
        """Return the directories to import from. Later ones win. Mirrors `jpath.Resolve`."""
        environment_directory = posixpath.dirname(self.entry_point)
        return [
            posixpath.join(self.directory, "vendor"),
            posixpath.join(environment_directory, "vendor"),
            posixpath.join(self.directory, "lib"),
            environment_directory,
        ]

    def make_environment_variable(self) -> JsonnetVariable:
        """Return the variable behind `(import "tk").env`."""
        environment = self.static_environment
        code = json.dumps(environment) if environment else "error 'tk.env needs a spec.json'"
        return JsonnetVariable(_ENVIRONMENT, code, is_code=True)


def read_project(reader: RepositoryReader, entry_point: str) -> TankaProject:
    """Return a file's project. Without a project file, that is the whole repository."""
    directory = _find_project_directory(reader, entry_point)
    hint: str | None
    if directory is None:
        directory = ""
        hint = "If it's in a library, add that directory to `libs`"
    else:
        hint = _suggest_vendoring(reader, directory)

    environment = _read_static_environment(reader, directory, entry_point)
    return TankaProject(directory, entry_point, environment, hint)


def list_objects(output: Any, project: TankaProject, inline_name: str) -> Iterator[JsonnetObject]:
    """Yield the objects in a program's JSON output, with their environments applied.

    Args:
        inline_name: The inline environment to select, or "" for all of them.
    """
    file = project.entry_point
    objects = list(_find_objects(output, "the output"))
    inline_environments = [obj for obj in objects if obj["apiVersion"] == _API_VERSION]
    if project.static_environment and inline_environments:
        raise AgentRejected(f"{file} has both a spec.json and an inline environment: remove one")

    if inline_name:
        selected = [
            obj for obj in inline_environments if get_dotted(obj, "metadata.name") == inline_name
        ]
        if not selected:
            raise AgentRejected(
                f"{file} has no inline environment {inline_name}: check `environment`"
            )
        yield from _list_inline_objects(selected, project)
    elif inline_environments:
        yield from _list_inline_objects(inline_environments, project)
    elif project.static_environment:
        yield from _apply_environment(Fields(project.static_environment), objects)
    else:
        yield from map(JsonnetObject, objects)


def _find_project_directory(reader: RepositoryReader, entry_point: str) -> str | None:
    """Mirrors `jpath.FindRoot`: any `tkrc.yaml` wins over a nearer `jsonnetfile.json`."""
    for name in PROJECT_FILES:
        for directory in list_parents(entry_point):
            if reader.find(posixpath.join(directory, name)).is_file():
                return directory
    return None


def _suggest_vendoring(reader: RepositoryReader, project_dir: str) -> str | None:
    """Return advice if the project uses jsonnet-bundler, but its libraries aren't committed."""
    dependency_list = reader.find(posixpath.join(project_dir, "jsonnetfile.json"))
    reader.find(posixpath.join(project_dir, "jsonnetfile.lock.json"))  # records it as an input

    vendor = posixpath.join(project_dir, "vendor")
    if dependency_list.is_file() and not reader.find(vendor).is_dir():
        return f"Run `jb install`, and commit {vendor}"
    return None


def _read_static_environment(
    reader: RepositoryReader, project_dir: str, entry_point: str
) -> dict[str, Any] | None:
    directory = posixpath.dirname(entry_point)
    path = reader.find(posixpath.join(directory, "spec.json"))
    if not path.is_file():
        return None

    fields = Fields.parse(reader.read(path), reader.relative_path(path))
    name = posixpath.relpath(directory or ".", project_dir or ".")
    return _normalize_environment(fields.value, project_dir, entry_point, name=name)


def _list_inline_objects(
    definitions: list[Mapping[str, Any]], project: TankaProject
) -> Iterator[JsonnetObject]:
    for definition in definitions:
        normalized = _normalize_environment(definition, project.directory, project.entry_point)
        environment = Fields(normalized)
        objects = list(_find_objects(definition.get("data"), "data"))
        for manifest, cluster in _apply_environment(environment, objects):
            cluster_or_name = cluster or environment.get_map("metadata").get_str("name")
            yield JsonnetObject(manifest, cluster_or_name)


def _normalize_environment(
    environment: Mapping[str, Any], project_dir: str, entry_point: str, *, name: str | None = None
) -> dict[str, Any]:
    """Return an Environment without its `data`, and with the fields that Tanka fills in.

    Args:
        name: Replaces `metadata.name`, because a static environment is named after its directory.
    """
    defaults = {"apiVersion": _API_VERSION, "kind": "Environment", "spec": {"namespace": "default"}}
    metadata = {} if name is None else {"name": name}
    # This is no Kubernetes namespace: Tanka stores the entry point's path in that field.
    metadata["namespace"] = posixpath.relpath(entry_point, project_dir or ".")
    # Later layers win, and None removes a key.
    return merge_config(defaults, {**environment, "data": None}, {"metadata": metadata})


def _find_objects(value: Any, path: str) -> Iterator[Mapping[str, Any]]:
    """Yield the Kubernetes objects in nested maps and lists. `path` is for error messages."""
    match value:
        case {"apiVersion": str(), "kind": str(), "items": list(items)}:
            yield from _find_objects(items, f"{path}.items")
        case {"apiVersion": str(), "kind": str()}:
            yield {key: item for key, item in value.items() if key != "__ksonnet"}
        case dict():
            for key, item in value.items():
                yield from _find_objects(item, f"{path}.{key}")
        case list():
            for index, item in enumerate(value):
                yield from _find_objects(item, f"{path}[{index}]")
        case None:
            pass
        case _:
            raise NotRenderable(f"{path} is {describe_type(value)}: expected Kubernetes objects")


def _apply_environment(
    environment: Fields, objects: list[Mapping[str, Any]]
) -> Iterator[JsonnetObject]:
    """Add an Environment's namespace, labels and annotations. Mirrors `process.Process`.

    Unlike Tanka, this also gives cluster-scoped objects a namespace.
    """
    spec = environment.get_map("spec")
    server = spec.get_str("apiServer").removeprefix("https://")
    cluster = server or ",".join(spec.get_strs("contextNames"))

    defaults = spec.get_map("resourceDefaults").pick("labels", "annotations")
    injected = {}
    if spec.get_bool("injectLabels"):
        injected["labels"] = {_ENVIRONMENT: _make_environment_label(environment)}

    for obj in objects:
        metadata = Fields(obj).get_map("metadata")
        namespace = metadata.get_str("namespace") or spec.get_str("namespace")
        # Later layers win: an object overrides `resourceDefaults`, but not the injected label.
        merged = merge_config(defaults, metadata.value, {"namespace": namespace}, injected)
        yield JsonnetObject({**obj, "metadata": merged}, cluster)


def _make_environment_label(environment: Fields) -> str:
    """Mirrors `Environment.NameLabel`."""
    paths = environment.get_map("spec").get_strs("tankaEnvLabelFromFields") or _DEFAULT_LABEL_FIELDS
    text = ":".join(str(get_dotted(environment.value, path.lstrip("."))) for path in paths)
    return sha256(text.encode()).hexdigest()[:_LABEL_LENGTH]
