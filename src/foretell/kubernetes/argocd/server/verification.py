"""Request an Application's manifests, and reject a response that is stale or wrongly empty."""

import re

from foretell.errors import AgentRejected, InvalidRequest
from foretell.kubernetes.argocd.server.client import ArgoCD
from foretell.kubernetes.argocd.server.errors import CACHED_ERROR_MARKER
from foretell.kubernetes.argocd.server.helm_command import mask_helm_parameters
from foretell.kubernetes.argocd.server.models import ManifestResponse
from foretell.kubernetes.argocd.server.query import OWN_REVISION, ApplicationRef, ManifestQuery
from foretell.kubernetes.argocd.server.temporary_application import TemporaryApplication

_COMMIT = re.compile(r"(?![0-9]{7,39}\Z)[0-9a-f]{7,64}")
"""A commit id. A number that is shorter than a full id may be a tag, such as `20240101`."""


async def render_and_verify(client: ArgoCD, query: ManifestQuery) -> ManifestResponse:
    """Render the Application, and check that the server rendered the expected commit.

    Retries without the server's cache after a cached error or a wrong commit. Raises AgentRejected
    if the commit is still wrong, or if the result is empty because of an error.
    """
    application = query.application
    expected = query.expected_revision
    try:
        response = await _request_manifests(client, application)
    except InvalidRequest as error:
        if CACHED_ERROR_MARKER not in error.message:
            raise
        response = await _request_manifests(client, application, no_cache=True)

    if _is_wrong_commit(response.revision, expected):
        response = await _request_manifests(client, application, no_cache=True)
    if _is_wrong_commit(response.revision, expected):
        raise AgentRejected(
            f"Argo CD rendered the wrong commit of {application.name}: expected {expected}, got "
            f"{response.revision}. Its cache is stale: refresh the Application and plan again",
            reason="stale",
        )

    # An Application may really have no objects. Its conditions distinguish that from a failure.
    if not response.manifests:
        await _raise_on_error_conditions(client, application)
    return response


async def _request_manifests(
    client: ArgoCD,
    application: ApplicationRef | TemporaryApplication,
    *,
    no_cache: bool = False,
) -> ManifestResponse:
    revision = OWN_REVISION
    if isinstance(application, ApplicationRef):
        revision = application.revision
        no_cache = no_cache or application.no_cache
    return await client.render_application(
        application.name,
        project=application.project,
        namespace=application.namespace,
        revision=revision,
        no_cache=no_cache,
    )


def _is_wrong_commit(rendered: str, expected: str | None) -> bool:
    """Return whether two commit ids differ. A branch, a tag or a missing id can't be checked.

    This is never true with Argo CD 3.5.13, whose `GetManifests` doesn't report the commit.
    """
    if not rendered or not expected or not _COMMIT.fullmatch(expected):
        return False
    return not (rendered.startswith(expected) or expected.startswith(rendered))


async def _raise_on_error_conditions(
    client: ArgoCD, application: ApplicationRef | TemporaryApplication
) -> None:
    """Raise AgentRejected if the Application's status has an error condition."""
    stored_app = await client.get_application(
        application.name, project=application.project, namespace=application.namespace
    )
    errors = [condition for condition in stored_app.status.conditions if condition.is_error]
    if errors:
        details = "; ".join(
            f"{error.type}: {mask_helm_parameters(error.message)}" for error in errors
        )
        raise AgentRejected(f"Argo CD could not render {application.name}: {details}")
