"""A stand-in for Argo CD, for fast tests and faults. The real one passes the same tests.

    argocd = FakeArgoCD({TOKEN: ADMIN})
    argocd.repository(URL).commit("main", {"app": Directory([config_map])})
    await argocd.deploy(make_application("web", {"repoURL": URL, "path": "app"}))
    async with argocd.serve() as address: ...

`api_server` responds with the contents of `state` if `rbac` permits it. `repo_server` renders a
`repository`. `faults` are errors that tests cause.
"""

from tests.support.services.argocd.api_server import FakeArgoCD
from tests.support.services.argocd.asgi import Request
from tests.support.services.argocd.rbac import ADMIN, Policy, read_policies
from tests.support.services.argocd.repository import (
    Chart,
    Content,
    Directory,
    HelmDirectory,
    Kustomization,
    Plugin,
    RenderInputs,
    Repository,
)
from tests.support.services.argocd.state import make_application

__all__ = [
    "ADMIN",
    "Chart",
    "Content",
    "Directory",
    "FakeArgoCD",
    "HelmDirectory",
    "Kustomization",
    "Plugin",
    "Policy",
    "RenderInputs",
    "Repository",
    "Request",
    "make_application",
    "read_policies",
]
