"""Check that Argo CD's AppProjects permit the namespaces, repositories and kinds of Applications.

Mirrors `IsSourcePermitted`, `isDestinationMatched` and `IsGroupKindNamePermitted` in
pkg/apis/application/v1alpha1/app_project_types.go (Argo CD 3.5.13). The differences are:

- An unknown project or an unresolved variable permits everything.
- An empty `namespaceResourceWhitelist` counts as unset, and `!server` vetoes no other destination.
- A destination must match by server and by name. For Argo CD, either is enough.
- Global projects count only for sources.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

from foretell.kubernetes.findings.cluster import (
    ClusterObject,
    ClusterState,
    RawFinding,
    read_related_objects,
)
from foretell.kubernetes.findings.operators import EXTERNAL_SECRET, SEALED_SECRET
from foretell.kubernetes.findings.pods import is_unresolved
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.objects.identity import CLUSTER_SCOPED, CRD, KubeObject, read_crd_scopes
from foretell.kubernetes.objects.secret_values import decode_secret_value
from foretell.model.finding import Check, Severity
from foretell.prose import Text, compose, join_facts
from foretell.text.globs import Dialect, matches_glob
from foretell.text.nested import (
    FieldPath,
    find_by_pointer,
    find_strings,
    get_at,
    get_field,
    get_map,
    get_maps,
)

APPLICATION = ("argoproj.io", "Application")
PROJECT = ("argoproj.io", "AppProject")
_PERMISSION_FIELDS = ("destinations", "sourceRepos")
SECRET_TYPE_LABEL = "argocd.argoproj.io/secret-type"
_ANY_URL = "*"


class _UnpermittedSource(NamedTuple):
    application: ClusterObject
    project: ClusterObject
    url: str
    url_path: FieldPath


def find_unpermitted_applications(state: ClusterState) -> Iterator[RawFinding]:
    """Find Applications whose project doesn't permit their destination namespace.

        destinations: [{server: "*", namespace: app}]  # AppProject
        destination: {namespace: team-b}               # Application: was `app`

    Argo CD refuses to sync the Application.
    """
    for application in state.list_kind(APPLICATION):
        project = _find_project(state, application)
        if project is None:
            continue

        namespace = get_field(application.value, "spec", "destination", "namespace")
        if namespace and not _permits_namespace(project, application, str(namespace)):
            message = compose(
                t"{project} doesn't permit the namespace `{namespace}` of {application}"
            )
            path = ("spec", "destination")
            yield application.report(
                Severity.BREAKS, Check.NOT_PERMITTED, path, message, cause=project
            )


def check_project_sources(cluster: Transition) -> Iterator[RawFinding]:
    """Find Applications whose project doesn't permit the repository of one of their sources.

        sourceRepos: ["https://git.test/acme/shop.git"]  # AppProject
        sources: [{repoURL: "https://charts.test"}]      # Application

    Argo CD refuses to sync the Application.
    """
    # If the project's Applications use such a repository today, something else permits it.
    in_use = {(source.project, source.url) for source in _list_unpermitted_sources(cluster.base)}

    for application, project, url, url_path in _list_unpermitted_sources(cluster.head):
        if (project, url) not in in_use:
            message = compose(t"{project} doesn't permit the repository `{url}` of {application}")
            yield application.report(
                Severity.BREAKS, Check.NOT_PERMITTED, url_path, message, cause=project
            )


def _list_unpermitted_sources(state: ClusterState) -> Iterator[_UnpermittedSource]:
    config_maps = state.list_kind(("", "ConfigMap"))
    if any(get_field(config.value, "data", "globalProjects") for config in config_maps):
        return  # this setting of `argocd-cm` lets projects inherit more repositories

    for application in state.list_kind(APPLICATION):
        project = _find_project(state, application)
        # A project without `sourceRepos` most likely inherits them from a global project.
        if project is None or "sourceRepos" not in get_map(project.value, "spec"):
            continue

        patterns = list(find_strings(get_field(project.value, "spec", "sourceRepos")))
        patterns += _list_scoped_repositories(state, project)
        for path in _list_url_paths(application):
            url = get_at(application.value, path)
            if isinstance(url, str) and not _may_be_permitted(url, patterns, _matches_url):
                yield _UnpermittedSource(application, project, url, path)


def _list_url_paths(application: ClusterObject) -> list[FieldPath]:
    """Return the paths of the `repoURL` fields. Argo CD ignores `source` if there are `sources`."""
    paths = list(find_by_pointer(application.value, "/spec/sources/*/repoURL"))
    return paths or [("spec", "source", "repoURL")]


def _list_scoped_repositories(state: ClusterState, project: ClusterObject) -> Iterator[str]:
    """Yield the URLs that a project gets from repository Secrets which name it."""
    for generator in state.list_kind(EXTERNAL_SECRET, SEALED_SECRET):
        text = str(generator.value.get("spec"))
        if SECRET_TYPE_LABEL in text and "project" in text:
            yield _ANY_URL  # the generated Secret isn't in git

    for secret in state.list_kind(("", "Secret")):
        if secret.selectable_labels.get(SECRET_TYPE_LABEL) != "repository":
            continue
        data = get_map(secret.value, "data")
        name = decode_secret_value(str(data.get("project", "")))
        url = decode_secret_value(str(data.get("url", "")))
        if name == project.identity.name.encode() and isinstance(url, bytes):
            yield url.decode(errors="replace")


def _matches_url(url: str, pattern: str) -> bool:
    """Match a URL against an entry of `sourceRepos`.

    The pattern `*` matches any URL. In a longer pattern, `*` stops at a slash, and `**` doesn't.
    """
    url, pattern = _normalize_url(url), _normalize_url(pattern)
    return pattern == _ANY_URL or matches_glob(url, pattern, Dialect.GOBWAS_PATH)


def _normalize_url(url: str) -> str:
    url = url.strip().lower().removesuffix("/").removesuffix(".git")
    if "://" not in url and "@" in url:
        return url.replace(":", "/", 1)  # git@host:path
    return url.removeprefix("ssh://")


def check_project_objects(cluster: Transition) -> Iterator[RawFinding]:
    """Find new objects whose kind or namespace their Application's project doesn't permit.

    Example: add a Namespace to an Application whose project has no `clusterResourceWhitelist`.
    Cluster-scoped kinds are denied by default, so the sync fails.
    """
    if not cluster.added:
        return

    # Argo CD can run in another cluster, so its objects aren't taken from `cluster.head`.
    argo_state = ClusterState(read_related_objects(cluster.input.argo_objects))
    cluster_scoped_by_kind = dict.fromkeys(CLUSTER_SCOPED, True)
    cluster_scoped_by_kind |= read_crd_scopes(crd.value for crd in cluster.head.list_kind(CRD))
    for application in argo_state.list_kind(APPLICATION):
        project = _find_project(argo_state, application)
        if project is None:
            continue

        deployer = application.identity.key
        refused_by_reason = defaultdict(list)
        for new in cluster.added:
            if new.release is None or new.release.deployer != deployer:
                continue
            is_namespaced = not cluster_scoped_by_kind.get(new.identity.group_kind)
            if reason := _explain_refusal(project, application, new, is_namespaced=is_namespaced):
                refused_by_reason[reason].append(new)

        for reason, refused in refused_by_reason.items():
            message = compose(t"{project} doesn't permit {reason}, so {application} can't deploy ")
            message += join_facts(refused)
            yield refused[0].report(Severity.BREAKS, Check.NOT_PERMITTED, (), message)


def _explain_refusal(
    project: ClusterObject, application: ClusterObject, new: ClusterObject, *, is_namespaced: bool
) -> Text | None:
    """Name the new object's kind or namespace if the project denies it, or else return None."""
    spec = get_map(project.value, "spec")
    if is_namespaced:
        allowed = get_maps(spec, "namespaceResourceWhitelist")
        denied = get_maps(spec, "namespaceResourceBlacklist")
        is_allowed = not allowed or _lists_kind(allowed, new)  # allowed by default
    else:
        allowed = get_maps(spec, "clusterResourceWhitelist")
        denied = get_maps(spec, "clusterResourceBlacklist")
        is_allowed = _lists_kind(allowed, new)  # denied by default
    if not is_allowed or _lists_kind(denied, new):
        return compose(t"the kind `{new.identity.kind}`")

    namespace = new.identity.namespace
    if not is_namespaced or not namespace:
        return None
    if namespace == get_field(application.value, "spec", "destination", "namespace"):
        return None  # left to `find_unpermitted_applications`
    if _permits_namespace(project, application, namespace):
        return None
    return compose(t"the namespace `{namespace}`")


def _find_project(state: ClusterState, application: ClusterObject) -> ClusterObject | None:
    """Return an Application's project, or None if the manifests don't determine its rules."""
    name = get_field(application.value, "spec", "project")
    projects = [project for project in state.list_kind(PROJECT) if project.identity.name == name]
    if len(projects) != 1:
        return None

    spec = get_map(projects[0].value, "spec")
    # Argo CD creates a permissive `default` project. A manifest with `spec: {}` only adopts it.
    is_adopted = name == "default" and not any(key in spec for key in _PERMISSION_FIELDS)
    return None if is_adopted or is_unresolved(spec) else projects[0]


def _lists_kind(entries: Iterable[KubeObject], resource: ClusterObject) -> bool:
    """Return whether an entry of a project's whitelist or blacklist matches the resource."""
    return any(
        matches_glob(resource.identity.group, str(entry.get("group") or ""), Dialect.GO)
        and matches_glob(resource.identity.kind, str(entry.get("kind")), Dialect.GO)
        and matches_glob(resource.identity.name, str(entry.get("name") or "*"), Dialect.GO)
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
        may_be_same_cluster = all(
            _may_be_permitted(str(destination[key]), [str(entry[key])]) for key in shared_keys
        )
        if may_be_same_cluster:
            patterns.append(str(entry.get("namespace") or ""))
    return _may_be_permitted(namespace, patterns)


def _matches_name(name: str, pattern: str) -> bool:
    return matches_glob(name, pattern, Dialect.GOBWAS)


def _may_be_permitted(
    text: str, patterns: Sequence[str], matches: Callable[[str, str], bool] = _matches_name
) -> bool:
    """Match the globs of a project. Braces, as in `{a,b}`, aren't evaluated, and permit any text.

    A pattern with `!` permits everything that it doesn't deny:

    >>> _may_be_permitted("team-b", ["app"])
    False
    >>> _may_be_permitted("team-b", ["app", "!edge"])
    True
    """
    if is_unresolved(text) or any("{" in pattern for pattern in patterns):
        return True
    if denied := [pattern[1:] for pattern in patterns if pattern.startswith("!")]:
        return not any(matches(text, pattern) for pattern in denied)
    return any(matches(text, pattern) for pattern in patterns)
