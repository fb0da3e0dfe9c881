"""List the git paths that Argo CD objects name in their fields, without reading any file.

`list_named_paths` takes one validated source, so it can resolve `$values/…` and variables.
`estimate_paths` takes a whole manifest, which may be invalid or a template, so it has to guess.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from foretell.errors import ForetellError
from foretell.frozen import replace
from foretell.kubernetes.argocd.application_sets.known_parameters import fill_known_parameters
from foretell.kubernetes.argocd.environment import BuildEnvironment
from foretell.kubernetes.argocd.helm_options import locate_file
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import ArgoSource, GitPath
from foretell.text.nested import find_maps, find_strings, get_field, get_map, get_maps

_REF_OR_ROOT = re.compile(r"\$[\w-]+/|/")


def list_named_paths(source: ArgoSource) -> list[GitPath]:
    """Return the git paths in a source's fields, without reading files. Skips invalid options."""
    options = source.options
    location = source.location
    paths = []
    if isinstance(location, GitPath):
        paths.append(location)
        for name in find_strings(get_field(options, "kustomize", "components")):
            paths.append(replace(location, path=f"{location.path}/{name}"))
        for name in find_strings(get_field(options, "directory", "jsonnet", "libs")):
            paths.append(replace(location, path=name.lstrip("/")))

    # The commit is unknown, so `$ARGOCD_APP_REVISION.yaml` becomes the glob `*.yaml`.
    environment = BuildEnvironment.for_source(source, revision="*")
    parameters = [entry.get("path") for entry in get_maps(options, "helm", "fileParameters")]
    for name in find_strings([get_field(options, "helm", "valueFiles"), parameters]):
        with suppress(ForetellError):
            file = locate_file(source, name, environment)
            if isinstance(file, GitPath):
                paths.append(file)
    return paths


def estimate_paths(deployer: RenderedObject) -> list[GitPath]:
    """Estimate the paths that an Application or ApplicationSet reads, even if it's invalid.

    Every map with a `repoURL` counts as a source, including git generators. The paths may contain
    templates and wildcards.
    """
    sources = [fields for fields in find_maps(deployer.value.get("spec")) if "repoURL" in fields]
    spec = get_map(deployer.value, "spec")
    paths = [path for source in sources for path in _estimate_source_paths(source, spec)]
    if any("directories" in source for source in sources):
        # A path such as `{{path}}` stands for the generator's directories, not for any path.
        return [location for location in paths if not location.path.startswith("{{")]
    return paths


def _estimate_source_paths(source: dict[str, Any], spec: dict[str, Any]) -> Iterator[GitPath]:
    def locate(repository: GitPath, template: str) -> list[GitPath]:
        return [replace(repository, path=path) for path in fill_known_parameters(spec, template)]

    revision = source.get("targetRevision") or source.get("revision") or ""
    directory = GitPath(str(source.get("path", "")), str(source["repoURL"]), str(revision))
    generator_rules = (*get_maps(source, "directories"), *get_maps(source, "files"))
    for path in find_strings([fields.get("path") for fields in (source, *generator_rules)]):
        yield from locate(directory, path)

    option_paths = [
        get_field(source, "helm", "valueFiles"),
        [entry.get("path") for entry in get_maps(source, "helm", "fileParameters")],
        get_field(source, "kustomize", "components"),
        [f"/{name}" for name in find_strings(get_field(source, "directory", "jsonnet", "libs"))],
    ]
    for name in find_strings(option_paths):
        # Assume that `$values/prod.yaml` and `/prod.yaml` are in the planned repository.
        if prefix := _REF_OR_ROOT.match(name):
            yield from locate(GitPath(""), name[prefix.end() :])
        elif "path" in source and not name.startswith("{{"):
            yield from locate(directory, f"{directory.path}/{name}")
        elif "path" in source:  # the name may turn out to start with `/` or `../`
            yield replace(directory, path=f"{directory.path}/{name}")
