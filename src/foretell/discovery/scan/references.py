"""Find the paths that Flux, Argo CD, Kustomize and helmfile files refer to, without rendering.

The text is searched, and not parsed, because it may be a template or invalid in one revision.
Template expressions and variables become `*`, so `path: apps/${STAGE}/web` yields `apps/*/web`.
The searches also return values that aren't paths. Callers keep only those that exist.

The text is untrusted, so the patterns limit backtracking with bounded (`{0,300}`) and possessive
(`*+`, `++`) repetition. Text that exceeds a bound isn't recognized.
"""

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, replace
from foretell.model.inputs.revision import is_pinned
from foretell.text.memo import remember_texts
from foretell.text.nested import find_maps, get_field, get_maps
from foretell.text.paths import is_yaml_name
from foretell.text.yaml import dump, load_documents

# A `#` at the start of a line or after whitespace.
_COMMENT = re.compile(r"#(?<!\S#).*")
# Go's `{{ .name }}`, Flux's `${NAME}`, or a ResourceSet's `<< inputs.name >>`.
_EXPRESSION = re.compile(r"\{\{.{0,300}?\}\}|\$\{[^\s\"'/]{0,100}\}|<<[^<>\n]{1,100}>>")
_SEPARATOR = re.compile(r"\n---")
_GITOPS_API = re.compile(r"apiVersion\"?: *[\"']?(?:argoproj|[a-z.]+\.fluxcd|fluxcd\.\w+)\.io/")
_GITOPS_KIND = re.compile(
    r"kind\"?: *[\"']?(Application(?:Set)?|Kustomization|HelmRelease|GitRepository"
    r"|ArtifactGenerator|FluxInstance|ResourceSet)\b"
)
_SOURCE_KEY = re.compile(r"(?:repoURL|sourceRef|chartRef)[\"']?:")
_TOP_LEVEL_KEY = re.compile(r"\n(?=\w)")
_TOP_LEVEL_KIND = re.compile(r"(?m)^kind: *[\"']?(\w+)")
# The target of a JSON patch, as in `{op: replace, path: /spec/path, value: ./apps/prod}`.
_PATH_PATCH = re.compile(r"/spec/(?:source/|sources/\d+/)?path\b")
_CLUSTERS_KEY = re.compile(r"\bclusters[\"']?:")
# Captures one word without its quotes, up to whitespace, a comma or a bracket.
_SCALAR = r"[\"']?+([^\s\"',\]}{\[]++)"
_FOLDING = r"(?:>-?\s++)?"  # the `>-` before a value on the next line
_LIST_ITEM = re.compile(
    r"(?:- |[\[,])\s{0,80}+"  # the start of an item in `- a` or `[a, b]`
    rf"{_SCALAR}"
    r"(?<!:)(?![\"']?:)"  # not the key in `- name: a` or `- "name": a`
)
_WORD = re.compile(
    r"(?:[:,\[] *+|- ++|[\"'])"  # the start of a map value, list item or quoted string
    r"((?:\./)?\w[\w./*-]*+)"  # `apps/*` or `./web`, but not `/web` or `../web`
    r"(?![\"']?:)"  # not a key
)
_KUSTOMIZATION_KEYS = "path|valuesFile|chartHome|env"
_MAX_NAME_DISTANCE = 1000
"""How many characters after `metadata` or `sourceRef` are searched for its `name`."""


class GitOpsObject(Frozen):
    """A Flux or Argo CD object. Fields that it doesn't have are empty.

    Attributes:
        kind: The Kubernetes kind, or `patch` for a JSON patch that sets an object's path.
        urls: Argo CD's `repoURL`s, or the `url` of a GitRepository.
        source: The name in Flux's `sourceRef`.
        paths: Globs for the paths that it deploys.
        values_and_components: Globs for its Helm values files and Kustomize components.
        excluded: Globs that an ApplicationSet's git generator excludes from `paths`.
        has_computed_path: Whether a path is entirely a template, and so is left out of `paths`.
        is_pinned: Whether it names only tags or commits, and no branch.
    """

    kind: str
    name: str = ""
    urls: tuple[str, ...] = ()
    source: str = ""
    paths: tuple[str, ...] = ()
    values_and_components: tuple[str, ...] = ()
    excluded: tuple[str, ...] = ()
    has_computed_path: bool = False
    has_cluster_generator: bool = False
    is_pinned: bool = False


def convert_json_documents(text: str) -> str:
    """Convert JSON documents to block-style YAML, which the patterns in this module expect."""
    return "\n---\n".join(map(_convert_json, _SEPARATOR.split(text)))


def _convert_json(document: str) -> str:
    try:
        return dump(json.loads(document.removeprefix("---")))
    except ValueError, RecursionError:
        return document


def find_gitops_objects(text: str) -> Sequence[GitOpsObject]:
    """Return the Flux and Argo CD objects in a file, and the patches that change their paths."""
    return _read_objects(text) if _GITOPS_API.search(text) or _PATH_PATCH.search(text) else ()


@remember_texts(16_000_000)  # a pipeline discovers the base alone, and then both revisions
def _read_objects(text: str) -> tuple[GitOpsObject, ...]:
    return tuple(_list_objects(text))


def _list_objects(text: str) -> Iterator[GitOpsObject]:
    for document in _SEPARATOR.split(text):
        if _PATH_PATCH.search(document):
            yield GitOpsObject("patch", paths=tuple(find_values("value", simplify(document))))
        if _GITOPS_API.search(document) and (kind := _find_kind(document)):
            obj = _read_object(kind, simplify(document))
            yield _add_git_directories(obj, document) if "directories" in document else obj


def passes_deployer_source(values: str, chart_yaml: str) -> bool:
    r"""Return whether Helm values give a dependency the source of a Flux or Argo CD object.

    >>> chart_yaml = "dependencies: [{name: apps}]"
    >>> [passes_deployer_source(f"{key}:\n  repoURL: a", chart_yaml) for key in ("apps", "git")]
    [True, False]
    """
    if not _SOURCE_KEY.search(values):
        return False
    dependencies = chart_yaml.partition("dependencies")[2]
    names = {*find_values("name", dependencies), *find_values("alias", dependencies)}
    sections = _TOP_LEVEL_KEY.split(_COMMENT.sub("", values))
    return any(text.partition(":")[0] in names and _SOURCE_KEY.search(text) for text in sections)


def may_render_deployer(text: str) -> bool:
    """Return whether a template or a values file has a Flux or Argo CD object, at any depth."""
    if not _SOURCE_KEY.search(text):
        return False
    code = _COMMENT.sub("", text)
    return bool(_GITOPS_API.search(code) and _GITOPS_KIND.search(code))


def _find_kind(document: str) -> str | None:
    """Return the Flux or Argo CD kind of a document, or of an object that is embedded in it."""
    kinds: list[str] = _GITOPS_KIND.findall(document)
    if not kinds:
        return None

    top_level = _TOP_LEVEL_KIND.search(document)
    if top_level and "kustomize.config.k8s.io" not in document and top_level[1] != "List":
        return top_level[1] if top_level[1] in kinds else None

    # The object is in a List, or in a patch of a kustomization.yaml. The latter has the kind
    # `Kustomization` itself, so prefer any other.
    return next((kind for kind in kinds if kind != "Kustomization"), "Kustomization")


def _read_object(kind: str, simplified: str) -> GitOpsObject:
    if kind == "ResourceSet":  # its template can be a quoted string
        simplified = simplified.replace("\\n", "\n").replace('\\"', '"')

    name = _find_name("metadata", simplified)
    if kind == "GitRepository":
        has_pin = bool(find_values("tag|commit|semver", simplified)) or "refs/tags/" in simplified
        return GitOpsObject(
            kind, name, urls=tuple(find_values("url", simplified)), is_pinned=has_pin
        )

    all_paths = _find_deployed_paths(kind, simplified)
    # Drop the globs without a literal name, such as `*/*`, because they would match everything.
    paths = [path for path in all_paths if "*" not in path or re.search(r"\w", path)]
    revisions = find_values("targetRevision", simplified)
    return GitOpsObject(
        kind,
        name,
        urls=tuple(find_values("repoURL", simplified)),
        source=_find_source(simplified),
        paths=tuple(paths),
        values_and_components=tuple(_find_values_and_components(simplified, paths)),
        is_pinned=bool(revisions) and all(map(is_pinned, revisions)),
        has_computed_path=paths != all_paths,
        has_cluster_generator=kind == "ApplicationSet" and bool(_CLUSTERS_KEY.search(simplified)),
    )


def _find_deployed_paths(kind: str, simplified: str) -> list[str]:
    match kind:
        case "HelmRelease":  # with a HelmRepository, `chart` is a name and not a path
            return find_values("chart", simplified) if "GitRepository" in simplified else []
        case "ResourceSet":  # embeds Kustomizations and HelmReleases
            keys = "path|chart" if "GitRepository" in simplified else "path"
            return find_values(keys, simplified) if "sourceRef" in simplified else []
        case "ArtifactGenerator":  # `from: "@repo/apps/web/**"`
            return [origin.partition("/")[2] for origin in find_values("from", simplified)]
        case "Kustomization":  # Flux reads `/apps` as `./apps`
            return [path.lstrip("/") for path in find_values("path", simplified)]
        case _:
            return find_values("path", simplified)


def _find_values_and_components(simplified: str, directories: list[str]) -> Iterator[str]:
    for value in _LIST_ITEM.findall(simplified):
        if value.startswith("$"):  # `$values/envs/prod.yaml`, in a multi-source Application
            yield value.partition("/")[2]
        elif value.startswith("../") or is_yaml_name(value):
            # It may be relative to the repository root, or to the deployed directory.
            yield value.lstrip("/")
            yield from (f"{directory}/{value}" for directory in directories)


def _add_git_directories(obj: GitOpsObject, document: str) -> GitOpsObject:
    """Apply an ApplicationSet's `directories: [{path: "*"}, {path: old, exclude: true}]`.

    This needs parsed YAML, to pair `exclude` with its path. Here, a bare `*` is a real glob.
    """
    included = []
    excluded = []
    with suppress(InvalidRequest):
        values = [parsed.value for parsed in load_documents(document, source="")]
        rules = [rule for entry in find_maps(values) for rule in get_maps(entry, "directories")]
        for rule in rules:
            pattern = simplify(str(rule.get("path")))
            if rule.get("exclude"):
                excluded.append(pattern)
            else:
                included.append(pattern)
    if not included:
        return obj

    paths = (*included, *(path for path in obj.paths if path not in excluded))
    return replace(obj, paths=paths, excluded=tuple(excluded), has_computed_path=False)


def _find_source(simplified: str) -> str:
    """Return the name in `sourceRef`, or "" if a ResourceSet's objects have different ones."""
    _, *references = simplified.split("sourceRef")
    names = {_find_name(":", reference) for reference in references}
    return names.pop() if len(names) == 1 else ""


def _find_name(key: str, simplified: str) -> str:
    """Return the first `name` after `key`, or an empty string."""
    _, _, remainder = simplified.partition(key)
    names = find_values("name", remainder[:_MAX_NAME_DISTANCE])
    return names[0] if names else ""


def has_only_variable_names(text: str) -> bool:
    """Return whether a file has Kustomizations, and each has a `${VARIABLE}` in its name.

    This needs parsed YAML, because a search can mistake a label or an alias for such a name.
    """
    names = []
    with suppress(InvalidRequest):
        names = [
            str(get_field(document.value, "metadata", "name"))
            for document in load_documents(text, source="")
            if get_field(document.value, "kind") == "Kustomization"
        ]
    return bool(names) and all("${" in name for name in names)


def find_kustomization_paths(text: str) -> list[str]:
    """Return the relative paths that a kustomization may use.

    >>> find_kustomization_paths("{resources: [../base], files: [app.conf=prod.conf]}")
    ['../base', 'prod.conf']
    """
    text = _COMMENT.sub("", text)
    paths = [value.rpartition("=")[2] for value in _LIST_ITEM.findall(text)]
    paths += find_values(_KUSTOMIZATION_KEYS, text)
    if "helmCharts" in text:
        paths.append("charts")  # Kustomize's default `chartHome`
    return paths


def find_helmfile_paths(text: str) -> list[str]:
    """Return patterns for the relative paths of a helmfile's charts, values and manifests."""
    text = simplify(text)
    paths = (*find_values("chart|path", text), *_LIST_ITEM.findall(text))
    return [path for path in paths if re.search(r"\w", path)]


def find_words(text: str) -> set[str]:
    """Return the values in a file that could be paths."""
    return set(_WORD.findall(_COMMENT.sub("", text)))


def find_values(keys: str, text: str) -> list[str]:
    """Return the one-word values of the keys that match the regular expression `keys`.

    >>> find_values("path|chart", "{path: ./web, subpath: a, chart: 'db'}")
    ['./web', 'db']
    """
    return re.findall(rf"(?<![\w.-])(?:{keys})[\"']?: *+{_FOLDING}{_SCALAR}", text)


def has_field(text: str, key: str, value: str) -> bool:
    """Return whether the text has this field at the top level, or in a map on one line."""
    pattern = rf"""(?m)^(?:\{{.{{0,300}}?)?"?{key}"?: *["']?{value}\b"""
    return bool(re.search(pattern, text))


def simplify(text: str) -> str:
    """Remove comments, and replace template expressions and variables with `*`.

    >>> simplify("apps/${STAGE}{{ .region }}/web")
    'apps/*/web'
    """
    # The NUL placeholder merges adjacent expressions into one `*`, and leaves a real `**` intact.
    return re.sub(r"\0+", "*", _EXPRESSION.sub("\0", _COMMENT.sub("", text)))
