"""Translate the `kustomize` options of an Application's source into edits of its kustomization.

Argo CD runs `kustomize edit` before it builds, and so does a plan. For example, `images: [web:v2]`
becomes `kustomize edit set image -- web:v2`. Patches and components are added without that command,
because `edit add component` fetches URLs and lists other directories.

Mirrors `Build` in util/kustomize/kustomize.go (Argo CD 3.6.7).
"""

import re
from collections.abc import Iterator, Mapping

from foretell.errors import AgentRejected
from foretell.kubernetes.argocd.environment import BuildEnvironment
from foretell.kubernetes.kustomize.kustomization import read_kustomization
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.files.directories import KUSTOMIZATION_FILES, RepositoryReader
from foretell.kubernetes.sources.specs import Directory, GitPath, KustomizeEdit

_LABEL_FLAGS = {
    "forceCommonLabels": "--force",
    "labelWithoutSelector": "--without-selector",
    "labelIncludeTemplates": "--include-templates",
}
_ANNOTATION_FLAGS = {"forceCommonAnnotations": "--force"}


def read_kustomize_source(
    reader: RepositoryReader, location: GitPath, options: Fields, environment: BuildEnvironment
) -> Directory:
    """Return the directory to build, with the edits to its kustomization."""
    overrides = options.pick("patches")
    if components := _read_components(reader, location, options):
        overrides["components"] = components
    return Directory(
        location,
        overrides,
        needs_kustomization=True,
        capabilities=options.pick("kubeVersion", "apiVersions"),
        edits=tuple(edit for edit in _list_edits(options, environment) if edit.values),
    )


def _list_edits(options: Fields, environment: BuildEnvironment) -> Iterator[KustomizeEdit]:
    def make_edit(
        key: str, command: str, values: list[str], flags: Mapping[str, str] | None = None
    ) -> KustomizeEdit:
        chosen = [flag for option, flag in (flags or {}).items() if options.get_bool(option)]
        return KustomizeEdit(f"{options.prefix}{key}", (*command.split(), *chosen), tuple(values))

    for key in ("namePrefix", "nameSuffix", "namespace"):
        value = options.get_str(key)
        yield make_edit(key, f"set {key.lower()}", [value] if value else [])

    images = list(map(environment.substitute, options.get_strs("images")))
    yield make_edit("images", "set image", images)

    replicas = list(map(_format_replica, options.get_maps("replicas")))
    yield make_edit("replicas", "set replicas", replicas)

    labels = environment.substitute_values(options.get_str_map("commonLabels"))
    yield make_edit("commonLabels", "add label", _format_pairs(labels), _LABEL_FLAGS)

    annotations = options.get_str_map("commonAnnotations")
    if options.get_bool("commonAnnotationsEnvsubst"):
        annotations = environment.substitute_values(annotations)
    pairs = _format_pairs(annotations)
    yield make_edit("commonAnnotations", "add annotation", pairs, _ANNOTATION_FLAGS)


def _format_pairs(pairs: Mapping[str, str]) -> list[str]:
    return [f"{name}:{value}" for name, value in sorted(pairs.items())]


def _format_replica(entry: Fields) -> str:
    count = str(entry.value.get("count"))
    if not re.fullmatch(r"[0-9]{1,9}", count):
        raise AgentRejected(f"{entry.prefix}count: expected integer value for count")
    return f"{entry.get_str('name')}={int(count)}"


def _read_components(reader: RepositoryReader, location: GitPath, options: Fields) -> list[str]:
    """Return the components to add. Like `kustomize edit`, skip those that are already there."""
    if not (names := options.get_strs("components")):
        return []

    existing = read_kustomization(reader, reader.find(location.path)).get_strs("components")
    components = []
    for name in dict.fromkeys(names):
        if name in existing:
            continue
        is_required = not options.get_bool("ignoreMissingComponents")
        if is_required or _has_kustomization(reader, f"{location.path}/{name}"):
            components.append(name)
    return components


def _has_kustomization(reader: RepositoryReader, directory: str) -> bool:
    """Raises NotRenderable if the directory is in a submodule."""
    files = [reader.find(f"{directory}/{name}") for name in KUSTOMIZATION_FILES]
    reader.reject_submodule(files[0])
    return any(file.is_file() for file in files)
