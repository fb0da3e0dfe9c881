"""Read an Application's source that is a directory of plain manifests and Jsonnet files.

Mirrors `findManifests` in reposerver/repository/repository.go (Argo CD 3.6.7).
"""

import posixpath
import re
from collections.abc import Iterator
from pathlib import Path

from foretell.errors import AgentRejected, AmbiguousYaml, InvalidRequest, NotRenderable
from foretell.frozen import replace
from foretell.kubernetes.argocd.environment import BuildEnvironment
from foretell.kubernetes.jsonnet.source import JsonnetSource, JsonnetVariable
from foretell.kubernetes.sources.argo_signs import MANIFEST_SUFFIXES
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.files.directories import RepositoryReader
from foretell.kubernetes.sources.objects import YamlDocument
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import GitPath
from foretell.prose import Text
from foretell.reasons import Reason
from foretell.text.decoding import decode_for_search
from foretell.text.globs import Dialect, matches_glob
from foretell.text.yaml import load_plain_documents

_SKIP_MARKER = "+argocd:skip-file-rendering"
_MANIFEST_KEYS = ("apiVersion:", "kind:", "metadata:")
_MAY_SPELL_KIND = re.compile(r"kind|[\\!]")
"""YAML can spell the key `kind` only literally, with an escape, or with the tag `!!binary`."""


def read_directory(
    reader: RepositoryReader, location: GitPath, options: Fields, environment: BuildEnvironment
) -> tuple[list[YamlDocument], list[JsonnetSource]]:
    """Return the plain manifests and the Jsonnet files. `options` is the field `directory`."""
    directory = reader.find(location.path)
    include = options.get_str("include") or "*"
    exclude = options.get_str("exclude")
    suffixes = ("",) if options.get_bool("disableExtensionFilter") else MANIFEST_SUFFIXES

    documents = []
    jsonnet_files = []
    for path in _list_files(reader, directory, suffixes, recurse=options.get_bool("recurse")):
        subpath = path.relative_to(directory).as_posix()
        repo_path = reader.relative_path(path)
        is_excluded = matches_glob(subpath, exclude, Dialect.GOBWAS)
        if is_excluded or not matches_glob(subpath, include, Dialect.GOBWAS):
            reader.record_exclusion(path)
            continue

        # Peek without recording the read: a file that Argo CD skips must not count as deployed.
        content = replace(reader, reads=None).read_stored(path)
        if _SKIP_MARKER in decode_for_search(content):
            continue
        if subpath.endswith(".jsonnet"):
            jsonnet_files.append(
                _read_jsonnet(location, repo_path, options.get_map("jsonnet"), environment)
            )
            continue
        if reader.skip_pointer(path, content, is_standalone=True):
            continue

        try:
            if _check_for_manifests(content, repo_path):
                documents.append(reader.read_document(path))
        except AmbiguousYaml as error:
            reader.skip_file(RenderProblem.from_error(error), path, content, is_standalone=True)
    return documents, jsonnet_files


def _list_files(
    reader: RepositoryReader, directory: Path, suffixes: tuple[str, ...], *, recurse: bool
) -> Iterator[Path]:
    """Yield the files with one of the suffixes. Follow links to files, but not directories."""
    paths = sorted(directory.iterdir())
    if not paths:  # git has no empty directories, except for submodules that aren't checked out
        reader.record_submodule(directory)

    for path in paths:
        if path.name == ".git":
            continue
        if path.is_dir() and not path.is_symlink():
            if recurse:
                yield from _list_files(reader, path, suffixes, recurse=True)
        elif path.name.endswith(suffixes):
            is_file = not path.is_symlink() or reader.find(reader.relative_path(path)).is_file()
            if is_file:
                yield path


def _check_for_manifests(content: bytes, file: str) -> bool:
    """Return whether a file contains objects. Raise an error if Argo CD would reject it.

    Argo CD silently skips other YAML, such as Helm values. But an invalid document is an error if
    the file looks like a manifest, or starts with a valid object (`getObjsFromYAMLOrJSON`).
    Unlike this function, Argo CD also tolerates JSON that decodes as an OCI manifest.
    """
    text = decode_for_search(content)
    looks_like_manifest = file.endswith(".json") or all(key in text for key in _MANIFEST_KEYS)
    try:
        values = [document.value for document in load_plain_documents(content, source=file)]
    except InvalidRequest as error:
        if looks_like_manifest:
            raise
        # Argo CD's parser may accept YAML that ours rejects, so skip it only if it has no `kind`.
        if _MAY_SPELL_KIND.search(text):
            raise NotRenderable(
                Text.of(error.message).advise(
                    t"Argo CD may still find objects in it: correct the file, or add it to "
                    t"directory.exclude"
                ),
                Reason.MALFORMED_YAML,
            ) from None
        return False

    if not values:
        return False
    has_kind = [isinstance(value, dict) and bool(value.get("kind")) for value in values]
    if all(has_kind):
        return True
    starts_with_object = has_kind[0]
    if starts_with_object or looks_like_manifest:
        raise AgentRejected(
            f"failed to unmarshal {file}: Object 'Kind' is missing. If the file isn't a manifest, "
            "add it to directory.exclude"
        )
    return False


def _read_jsonnet(
    location: GitPath, file: str, options: Fields, environment: BuildEnvironment
) -> JsonnetSource:
    """Return a Jsonnet file with its variables and import paths (`makeJsonnetVM`)."""
    variables = (
        JsonnetVariable(
            entry.get_str("name"),
            environment.substitute(entry.get_str("value")),
            is_code=entry.get_bool("code"),
            is_argument=key == "tlas",
        )
        for key in ("extVars", "tlas")
        for entry in options.get_maps(key)
    )
    # Libraries are relative to the repository root, with or without a leading slash.
    libraries = (posixpath.normpath(f"./{path}") for path in options.get_strs("libs"))
    return JsonnetSource(
        replace(location, path=file), (location.path, *libraries), tuple(variables)
    )
