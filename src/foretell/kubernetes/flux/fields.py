"""List every `spec` field of Flux and the Flux Operator, and how Foretell treats it.

Silently ignoring a new field could hide a change, so an unlisted field makes the result Unknown.
In an `AllowList`, the first string has the implemented fields, `irrelevant` ones can't change the
deployed objects, `unsupported` ones make the result Unknown, and other keywords are nested maps.
tests/real/kubernetes/flux/test_crds.py compares these lists with the real CRDs.
"""

import re

from foretell.errors import NotRenderable
from foretell.frozen import replace
from foretell.kubernetes.sources.allow_lists import AllowList, UndeclaredField
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.prose import compose
from foretell.reasons import Reason
from foretell.system.known_versions import FLUX, FLUX_OPERATOR

_NAME = AllowList("name")
_REFERENCE = AllowList("kind name namespace", irrelevant="apiVersion")
_COMMON_METADATA = AllowList("annotations labels")
_KUBECONFIG = AllowList(configMapRef=_NAME, secretRef=AllowList("name", irrelevant="key"))
_IMAGE = AllowList("digest name newName newTag")
_TARGET = AllowList("annotationSelector group kind labelSelector name namespace version")
_PATCH = AllowList("patch", target=_TARGET)
_INSTALL_OR_UPGRADE = "crds disableHooks disableSchemaValidation disableTakeOwnership"
_IRRELEVANT_HELM_OPTIONS = (
    "disableOpenAPIValidation serverSideApply strategy disableWait disableWaitForJobs timeout"
)
_REMEDIATION = "ignoreTestFailures remediateLastFailure retries"
_CONNECTION = "interval provider secretRef timeout"
_OCI_CONNECTION = f"{_CONNECTION} certSecretRef insecure proxySecretRef serviceAccountName verify"
_OCI_LAYER = AllowList("mediaType", irrelevant="operation")
_OCI_REF = AllowList("digest semver semverFilter tag")

_KUSTOMIZATION = AllowList(
    "buildMetadata components deletionPolicy force ignoreMissingComponents namePrefix nameSuffix "
    "path prune suspend targetNamespace",
    irrelevant="dependsOn healthCheckExprs healthChecks interval retryInterval serviceAccountName "
    "timeout wait",
    commonMetadata=_COMMON_METADATA,
    decryption=AllowList("provider", irrelevant="secretRef serviceAccountName"),
    ignore=AllowList("paths", target=_TARGET),
    images=_IMAGE,
    kubeConfig=_KUBECONFIG,
    patches=_PATCH,
    postBuild=AllowList(
        "substitute substituteStrategy", substituteFrom=AllowList("kind name optional")
    ),
    sourceRef=_REFERENCE,
)
_CHART = "chart ignoreMissingValuesFiles reconcileStrategy valuesFiles version"
_HELM_RELEASE = AllowList(
    "postRenderStrategy releaseName storageNamespace suspend targetNamespace values",
    irrelevant="dependsOn driftDetection healthCheckExprs interval maxHistory persistentClient "
    "rollback serviceAccountName timeout waitStrategy",
    chart=AllowList(
        "kind",
        irrelevant="metadata",
        # The fields of a HelmChart, and those of an OCIRepository.
        spec=AllowList(
            f"{_CHART} url",
            irrelevant=_OCI_CONNECTION,
            unsupported="ignore suspend",
            layerSelector=_OCI_LAYER,
            ref=_OCI_REF,
            sourceRef=_REFERENCE,
        ),
    ),
    chartRef=_REFERENCE,
    commonMetadata=_COMMON_METADATA,
    install=AllowList(
        f"{_INSTALL_OR_UPGRADE} skipCRDs",
        irrelevant=f"{_IRRELEVANT_HELM_OPTIONS} createNamespace replace",
        remediation=AllowList(irrelevant=_REMEDIATION),
    ),
    kubeConfig=_KUBECONFIG,
    postRenderers=AllowList(kustomize=AllowList(images=_IMAGE, patches=_PATCH)),
    test=AllowList("enable", irrelevant="filters ignoreFailures timeout"),
    uninstall=AllowList(
        irrelevant="deletionPropagation disableHooks disableWait keepHistory timeout"
    ),
    upgrade=AllowList(
        f"{_INSTALL_OR_UPGRADE} chartNameChangeStrategy force preserveValues",
        irrelevant=f"{_IRRELEVANT_HELM_OPTIONS} cleanupOnFail",
        remediation=AllowList(irrelevant=f"{_REMEDIATION} strategy"),
    ),
    valuesFrom=AllowList("kind literal name optional targetPath valuesKey"),
)
_GIT_REPOSITORY = AllowList(
    "ignore recurseSubmodules sparseCheckout suspend url",
    irrelevant=f"{_CONNECTION} proxySecretRef serviceAccountName verify",
    include=AllowList("fromPath toPath", repository=_NAME),
    ref=AllowList("branch commit name semver tag"),
)
_HELM_CHART = AllowList(
    f"{_CHART} suspend",
    irrelevant="interval verify",
    sourceRef=AllowList("kind name", irrelevant="apiVersion"),
)
_HELM_REPOSITORY = AllowList(
    "suspend type url",
    irrelevant=f"{_CONNECTION} accessFrom certSecretRef insecure passCredentials",
)
_OCI_REPOSITORY = AllowList(
    "suspend url",
    irrelevant=_OCI_CONNECTION,
    unsupported="ignore",
    layerSelector=_OCI_LAYER,
    ref=_OCI_REF,
)
_ARTIFACT_GENERATOR = AllowList(
    irrelevant="commonMetadata serviceAccountName",
    unsupported="managedNamespaces pathPattern",
    artifacts=AllowList(
        "name namespace",
        irrelevant="inputsFrom originRevision revision",
        copy=AllowList("exclude from strategy to", irrelevant="optional"),
    ),
    sources=AllowList("alias kind name namespace"),
)
_RESOURCE_SET = AllowList(
    "inputs resources resourcesTemplate",
    irrelevant="dependsOn serviceAccountName wait",
    unsupported="inputsFrom",
    commonMetadata=_COMMON_METADATA,
    inputStrategy=AllowList("name", irrelevant="includeEmptyProviders"),
    steps=AllowList("resources resourcesTemplate", irrelevant="name timeout"),
)

ALLOW_LISTS = {
    "ArtifactGenerator": ("v1beta1", _ARTIFACT_GENERATOR),
    "GitRepository": ("v1", _GIT_REPOSITORY),
    "HelmChart": ("v1", _HELM_CHART),
    "HelmRelease": ("v2", _HELM_RELEASE),
    "HelmRepository": ("v1", _HELM_REPOSITORY),
    "Kustomization": ("v1", _KUSTOMIZATION),
    "OCIRepository": ("v1", _OCI_REPOSITORY),
    "ResourceSet": ("v1", _RESOURCE_SET),
}
"""The API version and the allow-list of each kind."""
_RETIRED_FIELDS = ("validation", "gitImplementation", "accessFrom")
"""Older API versions have these fields. None of them changes what Flux deploys."""


def read_spec(flux_object: RenderedObject, prefix: str = "") -> Fields:
    """Return the `spec` of a Flux object. Errors show `prefix` before a field's path.

    Raises:
        UndeclaredField: A field is misspelled, or belongs one level up or down.
        NotRenderable: A field is unsupported, or may come from a newer release. If the repository
            has the CRD and it lacks that field, the API server refuses the object too.
    """
    manifest = Fields(flux_object.value, prefix)
    spec = manifest.get_map("spec")
    version, allow_list = ALLOW_LISTS[flux_object.kind]
    is_current = manifest.get_str("apiVersion").endswith(f"/{version}")
    if not is_current:
        fields = {key: value for key, value in spec.value.items() if key not in _RETIRED_FIELDS}
        spec = replace(spec, value=fields)

    unlisted = allow_list.check(spec)
    if not unlisted:
        return spec
    if not is_current:  # an older API version may have the field
        raise NotRenderable(f"{unlisted[0].path} isn't supported")

    # Predict a failure only if it's certain. Argo CD and Helm 3 only drop the field.
    applied_by = flux_object.deployed_by
    drops_field = applied_by and applied_by.kind in ("Application", "ApplicationSet", "HelmRelease")
    release = (FLUX_OPERATOR if flux_object.kind == "ResourceSet" else FLUX).title
    for field in unlisted:
        if field.fix and not drops_field:
            error = UndeclaredField(
                f"{field.path}: field not declared in schema of {release}. {field.fix}"
            )
            keys = re.sub(r"\[\d++\]", "", field.path.removeprefix(prefix)).split(".")
            error.schema_path = flux_object.kind, *keys
            raise error
    message = compose(t"{unlisted[0].path} isn't a field of {release}")
    fix = unlisted[0].fix
    raise NotRenderable(message.advise(t"{fix}") if fix else message, Reason.UNKNOWN_FIELD)
