"""Find the paths that a file refers to, without rendering it.

The text is searched, and not parsed, because it may be a template or invalid in one revision. Each
template expression and each variable becomes `*`, so a path stands for all that it can become.
"""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace

from foretell.errors import InvalidRequest
from foretell.model.revision import is_pinned
from foretell.text.nested import find_maps, get_maps
from foretell.text.yaml import dump, load_documents

_COMMENT = re.compile(r"#(?<!\S#).*")
_EXPRESSION = re.compile(r"\{\{.{0,300}?\}\}|\$\{[^\s\"'/]{0,100}\}|<<[^<>\n]{1,100}>>")
_SEPARATOR = re.compile(r"\n---")
_GITOPS_API = re.compile(r"apiVersion\"?: *[\"']?(?:argoproj|[a-z.]+\.fluxcd|fluxcd\.\w+)\.io/")
_GITOPS_KIND = re.compile(
    r"kind\"?: *[\"']?(Application(?:Set)?|Kustomization|HelmRelease|GitRepository"
    r"|ArtifactGenerator|FluxInstance|ResourceSet)\b"
)
_TOP_LEVEL_KIND = re.compile(r"(?m)^kind: *[\"']?(\w+)")
_PATH_PATCH = re.compile(r"/spec/(?:source/|sources/\d+/)?path\b")
_CLUSTERS_KEY = re.compile(r"\bclusters[\"']?:")
_SCALAR = r"[\"']?+([^\s\"',\]}{\[]++)"
_LIST_ITEM = re.compile(rf"(?:- |[\[,])\s{{0,80}}+{_SCALAR}(?<!:)(?![\"']?:)")
_WORD = re.compile(r"(?:[:,\[] *+|- ++|[\"'])((?:\./)?\w[\w./*-]*+)(?![\"']?:)")
_KUSTOMIZATION_KEYS = "path|valuesFile|chartHome|env"


@dataclass(frozen=True, slots=True)
class GitOpsObject:
    """A Flux or Argo CD object, with the patterns of the paths that it deploys.

    `urls` are the repositories that it names. A Flux object names a `source` instead. With
    `has_computed_path`, a path is nothing but template expressions.
    """

    kind: str
    name: str = ""
    urls: tuple[str, ...] = ()
    source: str = ""
    paths: tuple[str, ...] = ()
    other_paths: tuple[str, ...] = ()
    """Values files and components."""
    excluded: tuple[str, ...] = ()
    """The patterns that the wildcards in `paths` leave out."""
    has_computed_path: bool = False
    has_cluster_generator: bool = False
    is_pinned: bool = False
    """Whether it names only tags or commits, and no branch."""


def convert_json_documents(text: str) -> str:
    """Rewrite the documents that are JSON objects in YAML's block style, which searches expect."""
    return "\n---\n".join(map(_convert_json, _SEPARATOR.split(text)))


def _convert_json(document: str) -> str:
    try:
        return dump(json.loads(document.removeprefix("---")))
    except (ValueError, RecursionError):
        return document


def find_gitops_objects(text: str) -> Iterator[GitOpsObject]:
    """Yield the Flux and Argo CD objects in a file, and the patches that change their paths."""
    if not (_GITOPS_API.search(text) or _PATH_PATCH.search(text)):
        return
    for document in _SEPARATOR.split(text):
        if _PATH_PATCH.search(document):
            yield GitOpsObject("patch", paths=tuple(find_values("value", simplify(document))))
        if _GITOPS_API.search(document) and (kind := _find_kind(document)):
            item = _read_object(kind, simplify(document))
            yield _read_directories(item, document) if "directories" in document else item


def _read_directories(item: GitOpsObject, document: str) -> GitOpsObject:
    """Add the rules of an ApplicationSet's git generators. Their `*` is no template expression."""
    with suppress(InvalidRequest):
        values = [x.value for x in load_documents(document, source="")]
        rules = [rule for entry in find_maps(values) for rule in get_maps(entry, "directories")]
        patterns = [(simplify(str(rule.get("path"))), bool(rule.get("exclude"))) for rule in rules]
        included = [pattern for pattern, is_excluded in patterns if not is_excluded]
        excluded = tuple(pattern for pattern, is_excluded in patterns if is_excluded)
        if included:
            paths = (*included, *(path for path in item.paths if path not in excluded))
            return replace(item, paths=paths, excluded=excluded, has_computed_path=False)
    return item


def _find_kind(document: str) -> str:
    """Return the document's kind, or that of an object in it, as in a patch or a list."""
    kinds: list[str] = _GITOPS_KIND.findall(document)
    top_level = _TOP_LEVEL_KIND.search(document)
    if top_level and "kustomize.config.k8s.io" not in document and top_level[1] != "List":
        return top_level[1] if top_level[1] in kinds else ""
    return next((kind for kind in kinds if kind != "Kustomization"), "".join(kinds[:1]))


def _read_object(kind: str, document: str) -> GitOpsObject:
    match kind:
        case "GitRepository":
            urls = find_values("url", document)
            has_pin = bool(find_values("tag|commit|semver", document)) or "refs/tags/" in document
            return GitOpsObject(
                kind, _find_name("metadata", document), tuple(urls), is_pinned=has_pin
            )
        case "HelmRelease":
            paths = find_values("chart", document) if "GitRepository" in document else []
        case "ResourceSet":
            keys = "path|chart" if "GitRepository" in document else "path"
            paths = find_values(keys, document) if "sourceRef" in document else []
        case "ArtifactGenerator":
            paths = [origin.partition("/")[2] for origin in find_values("from", document)]
        case "Kustomization":
            paths = [path.lstrip("/") for path in find_values("path", document)]
        case _:
            paths = find_values("path", document)
    revisions = find_values("targetRevision", document)
    literal_paths = [path for path in paths if "*" not in path or re.search(r"\w", path)]
    return GitOpsObject(
        kind,
        _find_name("metadata", document),
        urls=tuple(find_values("repoURL", document)),
        source=_find_name("sourceRef", document),
        paths=tuple(literal_paths),
        other_paths=tuple(_find_values_files_and_components(document, literal_paths)),
        is_pinned=bool(revisions) and all(map(is_pinned, revisions)),
        has_computed_path=literal_paths != paths,
        has_cluster_generator=kind == "ApplicationSet" and bool(_CLUSTERS_KEY.search(document)),
    )


def _find_values_files_and_components(document: str, directories: list[str]) -> Iterator[str]:
    for item in _LIST_ITEM.findall(document):
        if item.startswith("$"):  # a file of another source of the Application
            yield item.partition("/")[2]
        elif item.startswith("../") or item.endswith((".yaml", ".yml")):
            yield item.lstrip("/")
            yield from (f"{directory}/{item}" for directory in directories)


def _find_name(key: str, document: str) -> str:
    """Return the first `name` after `key`."""
    _, _, remainder = document.partition(key)
    return "".join(find_values("name", remainder[:1000])[:1])


def find_included_paths(text: str) -> list[str]:
    """Return the relative paths that a kustomization may use: list items and some fields."""
    text = _COMMENT.sub("", text)
    items = (item.rpartition("=")[2] for item in _LIST_ITEM.findall(text))
    charts = ["charts"] if "helmCharts" in text else []
    return [*items, *find_values(_KUSTOMIZATION_KEYS, text), *charts]


def find_helmfile_paths(text: str) -> list[str]:
    """Return patterns for the relative paths of a helmfile's charts, values and manifests."""
    text = simplify(text)
    paths = (*find_values("chart|path", text), *_LIST_ITEM.findall(text))
    return [path for path in paths if re.search(r"\w", path)]


def find_words(text: str) -> set[str]:
    """Return the values in a file that could be paths."""
    return set(_WORD.findall(_COMMENT.sub("", text)))


def find_values(keys: str, text: str) -> list[str]:
    """Return the one-word values of the keys that match the regular expression `keys`."""
    return re.findall(rf"(?<![\w.-])(?:{keys})[\"']?: *+{_SCALAR}", text)


def has_field(text: str, key: str, value: str) -> bool:
    """Return whether the text has this field at the top level, or in a map on one line."""
    pattern = rf"""(?m)^(?:\{{.{{0,300}}?)?"?{key}"?: *["']?{value}\b"""
    return bool(re.search(pattern, text))


def simplify(text: str) -> str:
    """Remove comments, and replace template expressions and variables with `*`."""
    return re.sub(r"\0+", "*", _EXPRESSION.sub("\0", _COMMENT.sub("", text)))
