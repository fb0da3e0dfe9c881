"""The conventions of Tanka: see "Directory structure" and "Inline environments" in its docs."""

import json
import posixpath
from collections.abc import Iterator, Mapping
from hashlib import sha256
from typing import Any

from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.jsonnet.source import JsonnetVariable
from foretell.kubernetes.sources.directories import RepositoryReader
from foretell.kubernetes.sources.fields import Fields
from foretell.model.config_merge import merge_config
from foretell.text.nested import describe_type, get_dotted
from foretell.text.paths import list_parents

MAIN_FILE = "main.jsonnet"
PROJECT_FILES = ("tkrc.yaml", "jsonnetfile.json")
RENDERING_FUNCTIONS = ("helmTemplate", "kustomizeBuild")
"""The native functions that run other programs. Foretell doesn't have them."""
_API_VERSION = "tanka.dev/v1alpha1"
_ENVIRONMENT = "tanka.dev/environment"
"""The name of both an external variable and a label."""


def find_project(reader: RepositoryReader, file: str) -> str | None:
    """Return the directory with `lib` and `vendor`, or None if no project file marks it."""
    for name in PROJECT_FILES:
        for directory in list_parents(file):
            if reader.find(posixpath.join(directory, name)).is_file():
                return directory
    return None


def list_libraries(project: str, file: str) -> list[str]:
    """Return the directories to import from. Later ones win."""
    directory, join = posixpath.dirname(file), posixpath.join
    return [join(project, "vendor"), join(directory, "vendor"), join(project, "lib"), directory]


def find_missing_vendor_directory(reader: RepositoryReader, project: str) -> str:
    """Return the project's `vendor` directory if jsonnet-bundler has yet to install it, or ""."""
    files = [
        reader.find(posixpath.join(project, name))
        for name in ("jsonnetfile.json", "jsonnetfile.lock.json")
    ]
    vendor = posixpath.join(project, "vendor")
    return vendor if files[0].is_file() and not reader.find(vendor).is_dir() else ""


def read_static_environment(
    reader: RepositoryReader, project: str, file: str
) -> dict[str, Any] | None:
    """Return the Environment in the `spec.json` next to a file, or None if there is none."""
    directory = posixpath.dirname(file)
    path = reader.find(posixpath.join(directory, "spec.json"))
    if not path.is_file():
        return None
    fields = Fields.parse(reader.read(path), reader.relative_path(path))
    name = posixpath.relpath(directory or ".", project or ".")
    return _complete({**fields.value, "data": None}, project, file, name=name)


def _complete(
    environment: Mapping[str, Any], project: str, file: str, **metadata: str
) -> dict[str, Any]:
    """Add the fields that Tanka fills in."""
    defaults = {"apiVersion": _API_VERSION, "kind": "Environment", "spec": {"namespace": "default"}}
    metadata["namespace"] = posixpath.relpath(file, project or ".")
    return merge_config(defaults, environment, {"metadata": metadata})


def make_environment_variable(environment: Mapping[str, Any] | None) -> JsonnetVariable:
    """Return the variable behind `(import "tk").env`."""
    code = json.dumps(environment) if environment else "error 'tk.env needs a spec.json'"
    return JsonnetVariable(_ENVIRONMENT, code, is_code=True)


def list_objects(
    output: Any, static: Mapping[str, Any] | None, project: str, file: str, name: str
) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield each object in a program's output, after the name of its cluster or "".

    `static` is the Environment of `spec.json`. `name` selects one of several inline environments.
    """
    objects = list(_find_objects(output, "the output"))
    inline = [item for item in objects if item["apiVersion"] == _API_VERSION]
    if static and inline:
        raise AgentRejected(f"{file} has both a spec.json and an inline environment: remove one")
    selected = [item for item in inline if name in ("", get_dotted(item, "metadata.name"))]
    if name and not selected:
        raise AgentRejected(f"{file} has no inline environment {name}: check `environment`")
    if static:
        yield from _apply_environment(Fields(static), objects)
    elif not inline:
        yield from (("", item) for item in objects)
    for item in selected:
        environment = Fields(_complete({**item, "data": None}, project, file))
        data = list(_find_objects(item.get("data"), "data"))
        for cluster, value in _apply_environment(environment, data):
            yield cluster or environment.get_map("metadata").get_str("name"), value


def _find_objects(value: Any, path: str) -> Iterator[Mapping[str, Any]]:
    """Yield the Kubernetes objects in nested maps and lists."""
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
) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Add the namespace, labels and annotations of an Environment, and yield as `list_objects`."""
    spec = environment.get_map("spec")
    cluster = spec.get_str("apiServer").removeprefix("https://")
    cluster = cluster or ",".join(spec.get_strs("contextNames"))
    defaults = spec.get_map("resourceDefaults").pick("labels", "annotations")
    injected = {}
    if spec.get_bool("injectLabels"):
        paths = spec.get_strs("tankaEnvLabelFromFields") or [
            ".metadata.name",
            ".metadata.namespace",
        ]
        text = ":".join(str(get_dotted(environment.value, path.lstrip("."))) for path in paths)
        injected["labels"] = {_ENVIRONMENT: sha256(text.encode()).hexdigest()[:48]}
    for item in objects:
        own = Fields(item).get_map("metadata")
        namespace = {"namespace": own.get_str("namespace") or spec.get_str("namespace")}
        metadata = merge_config(defaults, own.value, namespace, injected)
        yield cluster, {**item, "metadata": metadata}
