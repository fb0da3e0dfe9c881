"""The state of the stand-in: Applications, projects and permissions."""

import copy
import json
from collections.abc import Mapping, Sequence
from typing import Any

from foretell.system.clock import Clock, SystemClock
from tests.support.services.argocd.asgi import Request
from tests.support.services.argocd.faults import (
    INVALID,
    ApiError,
    Faults,
    make_denied_error,
    make_not_found_error,
)
from tests.support.services.argocd.rbac import Policy, is_permitted
from tests.support.services.argocd.repo_server import (
    OWN_NAMESPACE,
    RepoServer,
    detect_source_type,
    list_sources,
    resolve_commits,
)
from tests.support.services.argocd.repository import Repository

RESOURCES_FINALIZER = "resources-finalizer.argocd.argoproj.io"
Document = dict[str, Any]


class ServerState:
    """The state of the server.

    `accounts` has the permissions of each token. `requests` records each call.
    """

    def __init__(
        self, accounts: Mapping[str, Sequence[Policy]], *, clock: Clock | None = None
    ) -> None:
        self.accounts = dict(accounts)
        self.faults = Faults()
        self.repo_server = RepoServer(self.faults)
        self.applications: dict[str, Document] = {}
        self.application_sets: dict[str, Document] = {}
        self.projects: dict[str, Document] = {"default": {}}
        self.requests: list[Request] = []
        self.version = "v3.1.9+fake"
        self._clock = clock or SystemClock()

    def repository(self, url: str) -> Repository:
        """Return the repository at this address, and create it if needed."""
        return self.repo_server.repositories.setdefault(url, Repository(url))

    async def deploy(self, document: Mapping[str, Any], *, synced: bool = True) -> Document:
        """Create an Application as its controller leaves it, synced or not."""
        application = self.store(copy.deepcopy(dict(document)))
        sources = list_sources(application["spec"])
        repositories = self.repo_server.repositories
        commits = resolve_commits(sources, repositories)
        types = [detect_source_type(source, repositories) for source in sources]
        is_multi_source = "sources" in application["spec"]
        application["status"] = {
            "sync": {
                "status": "Synced" if synced else "OutOfSync",
                "comparedTo": {"sources": sources} if is_multi_source else {"source": sources[0]},
                **({"revisions": commits} if is_multi_source else {"revision": commits[0]}),
            },
            **({"sourceTypes": types} if is_multi_source else {"sourceType": types[0]}),
            "controllerNamespace": OWN_NAMESPACE,
        }
        texts = await self.repo_server.warm_cache(application)
        application["status"]["resources"] = [
            _make_resource_status(json.loads(text)) for text in texts
        ]
        return application

    def authorize(
        self, request: Request, action: str, object: str, resource: str = "applications"
    ) -> None:
        """Raise ApiError if the token lacks the permission."""
        if not self.is_permitted(request, action, object, resource):
            raise make_denied_error()

    def is_permitted(
        self, request: Request, action: str, object: str, resource: str = "applications"
    ) -> bool:
        """Return whether the token has the permission."""
        return is_permitted(self.accounts[request.token], resource, action, object)

    def get_application(self, request: Request, name: str, action: str) -> Document:
        """Return the Application. Raises ApiError with 403 or 404 as the real server does."""
        project, namespace = (
            request.get_parameter("project"),
            request.get_parameter("appNamespace") or OWN_NAMESPACE,
        )
        if project:
            self.authorize(request, action, format_rbac_name(project, namespace, name))
        application = self.applications.get(name)
        if application is None or application["metadata"]["namespace"] != namespace:
            raise make_not_found_error(name) if project else make_denied_error()
        if project and not self.is_permitted(request, action, get_rbac_name(application)):
            raise make_not_found_error(name)
        self.authorize(request, action, get_rbac_name(application))
        if project and get_project(application) != project:
            raise make_not_found_error(name)
        return application

    def store(self, application: Document) -> Document:
        """Save an Application as Kubernetes does, with the additions of a webhook."""
        metadata, spec = application["metadata"], application["spec"]
        metadata.setdefault("namespace", OWN_NAMESPACE)
        metadata.setdefault("creationTimestamp", self._now())
        if self.faults.finalizers:
            metadata["finalizers"] = [*metadata.get("finalizers", ()), *self.faults.finalizers]
        spec["project"] = spec.get("project") or "default"
        self.applications[metadata["name"]] = application
        return application

    def remove(self, name: str, *, cascade: bool) -> None:
        """Delete an Application at once, unless it has a foreign finalizer."""
        metadata = self.applications[name]["metadata"]
        finalizers = [
            finalizer
            for finalizer in metadata.get("finalizers", ())
            if finalizer != RESOURCES_FINALIZER
        ]
        if finalizers:
            metadata["deletionTimestamp"] = self._now()
        else:
            del self.applications[name]

    def check_spec(self, application: Document) -> None:
        """Raise ApiError if the project is missing or doesn't permit the Application."""
        spec = application["spec"]
        project = self.projects.get(get_project(application))
        if project is None:
            raise ApiError(
                INVALID, f"application references project {spec['project']} which does not exist"
            )
        allowed_repositories = project.get("sourceRepos", ["*"])
        for source in list_sources(spec):
            if "*" not in allowed_repositories and source["repoURL"] not in allowed_repositories:
                raise ApiError(
                    INVALID,
                    f"application spec for {application['metadata']['name']} is invalid: "
                    f"InvalidSpecError: application repo {source['repoURL']} is not permitted in "
                    f"project '{spec['project']}'",
                )

    def _now(self) -> str:
        return self._clock.now().strftime("%Y-%m-%dT%H:%M:%SZ")


def _make_resource_status(item: Document) -> Document:
    group, _, version = item["apiVersion"].rpartition("/")
    metadata = item.get("metadata") or {}
    names = {key: metadata.get(key, "") for key in ("namespace", "name")}
    return {"group": group, "version": version, "kind": item["kind"], **names}


def get_project(application: Mapping[str, Any]) -> str:
    """Return the name of the Application's project."""
    return application["spec"].get("project") or "default"


def format_rbac_name(project: str, namespace: str, name: str) -> str:
    """Return the Application's name in policies, with its namespace unless that's the server's."""
    return f"{project}/{name}" if namespace == OWN_NAMESPACE else f"{project}/{namespace}/{name}"


def get_rbac_name(application: Mapping[str, Any]) -> str:
    """Return the name in policies of an existing or a new Application."""
    metadata = application["metadata"]
    namespace = metadata.get("namespace") or OWN_NAMESPACE
    return format_rbac_name(get_project(application), namespace, metadata["name"])


def make_application(
    name: str,
    *sources: Mapping[str, Any],
    project: str = "default",
    namespace: str = "shop",
    **metadata: Any,
) -> dict[str, Any]:
    """Return an automatically synced Application with one `source` or several `sources`."""
    single = {"source": dict(sources[0])} if len(sources) == 1 else {}
    several = {"sources": [dict(source) for source in sources]} if len(sources) > 1 else {}
    return {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "Application",
        "metadata": {"name": name, **metadata},
        "spec": {
            "project": project,
            "destination": {"server": "https://kubernetes.default.svc", "namespace": namespace},
            "syncPolicy": {"automated": {"prune": True}},
            **single,
            **several,
        },
    }
