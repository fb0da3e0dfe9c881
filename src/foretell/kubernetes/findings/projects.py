"""Check that Argo CD's projects permit what their Applications deploy.

Source: Argo CD's docs, "Projects".
"""

from collections.abc import Callable, Iterable, Iterator, Sequence

from foretell.kubernetes.diff.identity import CLUSTER_SCOPED, CRD, KubeObject, read_crd_scopes
from foretell.kubernetes.diff.secret_values import decode_secret_value
from foretell.kubernetes.findings.cluster import (
    ClusterObject,
    ClusterState,
    RawFinding,
    Transition,
    join_objects,
    read_related_objects,
)
from foretell.kubernetes.findings.pods import is_unresolved
from foretell.model.finding import Check, Severity
from foretell.text.nested import (
    FieldPath,
    find_by_pointer,
    find_strings,
    get_at,
    get_field,
    get_map,
    get_maps,
)
from foretell.text.patterns import matches_glob

APPLICATION, PROJECT = ("argoproj.io", "Application"), ("argoproj.io", "AppProject")
_PERMISSION_FIELDS = ("destinations", "sourceRepos")
_SECRET_TYPE_LABEL = "argocd.argoproj.io/secret-type"
_SECRET_GENERATORS = (("external-secrets.io", "ExternalSecret"), ("bitnami.com", "SealedSecret"))


def find_unpermitted_applications(state: ClusterState) -> Iterator[RawFinding]:
    """Find Applications whose project doesn't permit their namespace."""
    for item in state.list_kind(APPLICATION):
        if (project := _find_project(state, item)) is None:
            continue
        namespace = get_field(item.value, "spec", "destination", "namespace")
        if namespace and not _permits_namespace(project, item, str(namespace)):
            message = f"{project} doesn't permit the namespace `{namespace}` of {item}"
            path = ("spec", "destination")
            yield item.report(Severity.BREAKS, Check.NOT_PERMITTED, path, message, project)


def check_project_sources(cluster: Transition) -> Iterator[RawFinding]:
    """Find Applications whose project doesn't permit the repository of one of their sources."""
    # If the project's Applications use such a repository today, something else permits it.
    in_use = {(project, url) for _, _, project, url in _list_unpermitted_sources(cluster.before)}

    for item, path, project, url in _list_unpermitted_sources(cluster.after):
        if (project, url) not in in_use:
            message = f"{project} doesn't permit the repository `{url}` of {item}"
            yield item.report(Severity.BREAKS, Check.NOT_PERMITTED, path, message, project)


def _list_unpermitted_sources(
    state: ClusterState,
) -> Iterator[tuple[ClusterObject, FieldPath, ClusterObject, str]]:
    """Yield an Application, the path of a URL in it, its project, and that URL."""
    settings = state.list_kind(("", "ConfigMap"))
    if any(get_field(item.value, "data", "globalProjects") for item in settings):
        return  # a project may inherit more repositories

    for item in state.list_kind(APPLICATION):
        project = _find_project(state, item)
        # Without the list, the project most likely inherits one.
        if project is None or "sourceRepos" not in get_map(project.value, "spec"):
            continue

        patterns = list(find_strings(get_field(project.value, "spec", "sourceRepos")))
        patterns += _list_scoped_repositories(state, project)
        for path in _list_url_paths(item):
            url = get_at(item.value, path)
            if isinstance(url, str) and not _is_permitted(url, patterns, _matches_url):
                yield item, path, project, url


def _list_url_paths(application: ClusterObject) -> list[FieldPath]:
    """Return the paths of the `repoURL` fields. Argo CD ignores `source` if there are `sources`."""
    paths = list(find_by_pointer(application.value, "/spec/sources/*/repoURL"))
    return paths or [("spec", "source", "repoURL")]


def _list_scoped_repositories(state: ClusterState, project: ClusterObject) -> Iterator[str]:
    """Yield the URLs that a project gets from repository Secrets which name it."""
    for generator in state.list_kind(*_SECRET_GENERATORS):
        text = str(generator.value.get("spec"))
        if _SECRET_TYPE_LABEL in text and "project" in text:
            yield "*"  # its values aren't in git

    for secret in state.list_kind(("", "Secret")):
        if secret.selectable_labels.get(_SECRET_TYPE_LABEL) != "repository":
            continue
        data = get_map(secret.value, "data")
        name, url = (decode_secret_value(str(data.get(key, ""))) for key in ("project", "url"))
        if name == project.identity.name.encode() and isinstance(url, bytes):
            yield url.decode(errors="replace")


def _matches_url(url: str, pattern: str) -> bool:
    """Match a URL against an entry of `sourceRepos`.

    The pattern `*` matches any URL. In a longer pattern, `*` stops at a slash, and `**` doesn't.
    Source: `IsSourcePermitted` in Argo CD's pkg/apis/application/v1alpha1.
    """
    url, pattern = _normalize_url(url), _normalize_url(pattern)
    may_span_names = pattern == "*" or "**" in pattern
    has_same_depth = url.count("/") == pattern.count("/")
    return (may_span_names or has_same_depth) and matches_glob(url, pattern)


def _normalize_url(url: str) -> str:
    url = url.strip().lower().removesuffix("/").removesuffix(".git")
    if "://" not in url and "@" in url:
        return url.replace(":", "/", 1)  # git@host:path
    return url.removeprefix("ssh://")


def check_project_objects(cluster: Transition) -> Iterator[RawFinding]:
    """Find new objects whose kind or namespace their Application's project doesn't permit."""
    deployers = ClusterState(
        read_related_objects(cluster.input.argo_objects if cluster.added else ())
    )
    scopes = dict.fromkeys(CLUSTER_SCOPED, True)
    scopes |= read_crd_scopes(crd.value for crd in cluster.after.list_kind(CRD))
    for application in deployers.list_kind(APPLICATION):
        if (project := _find_project(deployers, application)) is None:
            continue
        refused: dict[str, list[ClusterObject]] = {}
        for item in cluster.added:
            if item.release and item.release.deployer == application.identity.title:
                is_global = scopes.get(item.identity.group_kind, False)
                if reason := _find_refusal(project, application, item, is_global=is_global):
                    refused.setdefault(reason, []).append(item)
        for reason, items in refused.items():
            message = f"{project} doesn't permit {reason}, so {application} can't deploy "
            message += join_objects(items)
            yield items[0].report(Severity.BREAKS, Check.NOT_PERMITTED, (), message)


def _find_refusal(
    project: ClusterObject, application: ClusterObject, item: ClusterObject, *, is_global: bool
) -> str:
    """Return what the project doesn't permit of an object, or ""."""
    spec = get_map(project.value, "spec")
    if is_global:
        allowed = get_maps(spec, "clusterResourceWhitelist")
        denied = get_maps(spec, "clusterResourceBlacklist")
        is_allowed = _lists_kind(allowed, item)
    else:
        allowed = get_maps(spec, "namespaceResourceWhitelist")
        denied = get_maps(spec, "namespaceResourceBlacklist")
        is_allowed = not allowed or _lists_kind(allowed, item)  # an empty list allows all kinds
    if not is_allowed or _lists_kind(denied, item):
        return f"the kind `{item.identity.kind}`"
    # `find_unpermitted_applications` evaluates the Application's own namespace.
    own = get_field(application.value, "spec", "destination", "namespace")
    namespace = "" if is_global or item.identity.namespace == own else item.identity.namespace
    is_permitted = not namespace or _permits_namespace(project, application, namespace)
    return "" if is_permitted else f"the namespace `{namespace}`"


def _find_project(state: ClusterState, application: ClusterObject) -> ClusterObject | None:
    name = get_field(application.value, "spec", "project")
    projects = [item for item in state.list_kind(PROJECT) if item.identity.name == name]
    if len(projects) != 1:
        return None
    spec = get_map(projects[0].value, "spec")
    # Without any of these lists, the manifest only adopts the project that Argo CD creates itself.
    is_adopted = name == "default" and not any(key in spec for key in _PERMISSION_FIELDS)
    return None if is_adopted or is_unresolved(spec) else projects[0]


def _lists_kind(entries: Iterable[KubeObject], item: ClusterObject) -> bool:
    return any(
        matches_glob(item.identity.group, str(entry.get("group") or ""))
        and matches_glob(item.identity.kind, str(entry.get("kind")))
        and matches_glob(item.identity.name, str(entry.get("name") or "*"))
        for entry in entries
    )


def _permits_namespace(project: ClusterObject, application: ClusterObject, namespace: str) -> bool:
    """Return whether a project permits a namespace in the cluster of an Application.

    If the project names a cluster by its URL and the Application by its name, or the other way
    around, they may mean the same cluster. So that entry of the project counts too.
    """
    destination = get_map(application.value, "spec", "destination")
    patterns = []
    for entry in get_maps(project.value, "spec", "destinations"):
        shared_keys = [key for key in ("server", "name") if destination.get(key) and entry.get(key)]
        if all(_is_permitted(str(destination[key]), [str(entry[key])]) for key in shared_keys):
            patterns.append(str(entry.get("namespace") or ""))
    return _is_permitted(namespace, patterns)


def _is_permitted(
    text: str, patterns: Sequence[str], matches: Callable[[str, str], bool] = matches_glob
) -> bool:
    """Match the globs of a project. `!` denies what follows it, and permits all else."""
    if is_unresolved(text) or any("{" in pattern for pattern in patterns):
        return True
    if denied := [pattern[1:] for pattern in patterns if pattern.startswith("!")]:
        return not any(matches(text, pattern) for pattern in denied)
    return any(matches(text, pattern) for pattern in patterns)
