"""The responses of Argo CD's REST API, reduced to the fields that plans read.

Names such as `v1alpha1Application` are definitions in `assets/swagger.json` (Argo CD 3.5.13).
"""

from collections.abc import Mapping
from datetime import datetime
from typing import Annotated, Any

from pydantic import BaseModel, ConfigDict, Field, PlainValidator, model_validator
from pydantic.alias_generators import to_camel

from foretell.kubernetes.argocd.spec import ApplicationSpec


class ArgoCdModel(BaseModel):
    """A value in the server's JSON. Unknown fields are ignored, because server versions differ.

    Argo CD omits an empty field or sends null for it. In both cases, the field gets its default.
    """

    model_config = ConfigDict(frozen=True, extra="ignore", alias_generator=to_camel)

    @model_validator(mode="before")
    @classmethod
    def _remove_nulls(cls, data: Any) -> Any:
        if not isinstance(data, Mapping):
            return data
        return {key: value for key, value in data.items() if value is not None}


def _parse_spec(value: object) -> ApplicationSpec:
    if not isinstance(value, dict):
        raise ValueError("expected a map")
    return ApplicationSpec(value)


Spec = Annotated[ApplicationSpec, PlainValidator(_parse_spec)]


class Owner(ArgoCdModel):
    """An owner reference, such as that of an ApplicationSet."""

    kind: str = ""
    name: str = ""


class Metadata(ArgoCdModel):
    """The Kubernetes metadata of an Application (`v1ObjectMeta`)."""

    name: str = ""
    namespace: str = ""
    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}
    finalizers: tuple[str, ...] = ()
    owner_references: tuple[Owner, ...] = ()
    creation_timestamp: datetime | None = None


class ApplicationCondition(ArgoCdModel):
    """An error or warning in an Application's status (`v1alpha1ApplicationCondition`)."""

    type: str = ""
    message: str = ""

    @property
    def is_error(self) -> bool:
        """Return whether the type is an error, such as `ComparisonError`."""
        return self.type.endswith("Error")


class Sync(ArgoCdModel):
    """The result of Argo CD's last comparison of git with the cluster (`v1alpha1SyncStatus`).

    Attributes:
        status: `Synced`, `OutOfSync` or `Unknown`.
        revision: The compared commit or chart version, if the Application has `spec.source`.
        revisions: The same for each entry of `spec.sources`.
        compared_to: The sources at that time. They lag behind the spec after an edit.
    """

    status: str = ""
    revision: str = ""
    revisions: tuple[str, ...] = ()
    compared_to: Spec = ApplicationSpec({})


class ManagedResource(ArgoCdModel):
    """A deployed object, as of the last refresh (`applicationv1alpha1ResourceStatus`)."""

    group: str = ""
    version: str = ""
    kind: str = ""
    namespace: str = ""
    name: str = ""


class ApplicationStatus(ArgoCdModel):
    """`v1alpha1ApplicationStatus`. `source_types` are in the order of `spec.sources`."""

    sync: Sync = Sync()
    conditions: tuple[ApplicationCondition, ...] = ()
    source_type: str = ""
    source_types: tuple[str, ...] = ()
    controller_namespace: str = ""
    resources: tuple[ManagedResource, ...] = ()

    @property
    def detected_types(self) -> tuple[str, ...]:
        """Return the types that the server has detected for the sources, such as `Helm`."""
        if self.source_types:
            return self.source_types
        return (self.source_type,) if self.source_type else ()


class Application(ArgoCdModel):
    """`v1alpha1Application`, with `spec` as the server wrote it."""

    metadata: Metadata = Metadata()
    spec: Spec = ApplicationSpec({})
    status: ApplicationStatus = ApplicationStatus()

    @property
    def name(self) -> str:
        """Return `metadata.name`."""
        return self.metadata.name

    @property
    def synced_revisions(self) -> list[str] | None:
        """Return each source's deployed revision, or None if the sources aren't synced."""
        sync = self.status.sync
        sources = self.spec.sources
        revisions = list(sync.revisions) if self.spec.has_multiple_sources else [sync.revision]
        if sync.status != "Synced" or len(revisions) != len(sources) or not all(revisions):
            return None

        synced_sources = sync.compared_to.sources  # older Argo CD versions omit this
        if synced_sources and synced_sources != sources:
            return None  # the spec was edited, and the status is out of date
        return revisions


class ManifestResponse(ArgoCdModel):
    """`repositoryManifestResponse`: each manifest is one object as JSON text.

    `revision` is the rendered commit, if reported. `GetManifests` of Argo CD 3.5.13 never sets it.
    """

    manifests: tuple[str, ...] = Field(default=(), repr=False)
    revision: str = ""


class SourceDetails(ArgoCdModel):
    """`repositoryRepoAppDetailsResponse`: `type` is Helm, Kustomize, Directory or Plugin."""

    type: str = ""


def get_argocd_namespace(application: Application | None) -> str:
    """Return the namespace of Argo CD itself, which is `argocd` by default."""
    if application and application.status.controller_namespace:
        return application.status.controller_namespace
    return "argocd"
