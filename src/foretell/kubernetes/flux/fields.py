"""List every `spec` field of Flux 2.9 and the Flux Operator 0.58, and how Foretell treats it.

Silently ignoring a new field could hide a change, so an unlisted field is refused. In an
`AllowList`, the first string has the implemented fields, `irrelevant` ones can't change the
deployed objects, `unsupported` ones make the result Unknown, and other keywords are nested maps.
tests/real/kubernetes/flux/test_crds.py compares these lists with the real CRDs.
"""

from foretell.errors import NotRenderable
from foretell.frozen import replace
from foretell.kubernetes.sources.allow_lists import AllowList, UndeclaredField
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject

_NAME = AllowList("name")
_REFERENCE = AllowList("kind name namespace", irrelevant="apiVersion")
_COMMON_METADATA = AllowList("annotations labels")
_KUBECONFIG = AllowList(configMapRef=_NAME, secretRef=AllowList("name", irrelevant="key"))
_IMAGE = AllowList("digest name newName newTag")
_TARGET = AllowList("annotationSelector group kind labelSelector name namespace version")
_PATCH = AllowList("patch", target=_TARGET)
_INSTALL_OR_UPGRADE = "crds disableHooks disableSchemaValidation disableTakeOwnership"
_IRRELEVANT_HELM_OPTIONS = (
    "disableOpenAPIValidation remediation serverSideApply strategy disableWait disableWaitForJobs "
    "timeout"
)
_CONNECTION = "interval provider secretRef timeout"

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
        irrelevant="metadata",
        spec=AllowList(_CHART, irrelevant="interval verify", sourceRef=_REFERENCE),
    ),
    chartRef=_REFERENCE,
    commonMetadata=_COMMON_METADATA,
    install=AllowList(
        f"{_INSTALL_OR_UPGRADE} skipCRDs",
        irrelevant=f"{_IRRELEVANT_HELM_OPTIONS} createNamespace replace",
    ),
    kubeConfig=_KUBECONFIG,
    postRenderers=AllowList(kustomize=AllowList(images=_IMAGE, patches=_PATCH)),
    test=AllowList("enable", irrelevant="filters ignoreFailures timeout"),
    uninstall=AllowList(
        irrelevant="deletionPropagation disableHooks disableWait keepHistory timeout"
    ),
    upgrade=AllowList(
        f"{_INSTALL_OR_UPGRADE} chartNameChangeStrategy force",
        irrelevant=f"{_IRRELEVANT_HELM_OPTIONS} cleanupOnFail",
        unsupported="preserveValues",
    ),
    valuesFrom=AllowList("kind literal name optional targetPath valuesKey"),
)
_GIT_REPOSITORY = AllowList(
    "ignore recurseSubmodules sparseCheckout suspend url",
    irrelevant=f"{_CONNECTION} proxySecretRef serviceAccountName verify",
    include=AllowList("fromPath toPath", repository=_NAME),
    ref=AllowList("branch commit name tag", unsupported="semver"),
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
    irrelevant=f"{_CONNECTION} certSecretRef insecure proxySecretRef serviceAccountName verify",
    unsupported="ignore",
    layerSelector=AllowList("mediaType", irrelevant="operation"),
    ref=AllowList("digest semver semverFilter tag"),
)
_ARTIFACT_GENERATOR = AllowList(
    irrelevant="commonMetadata",
    unsupported="pathPattern",
    artifacts=AllowList(
        "name", irrelevant="originRevision revision", copy=AllowList("exclude from strategy to")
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

    Raises UndeclaredField for a field that the CRD lacks, and NotRenderable for an unsupported one.
    """
    manifest = Fields(flux_object.value, prefix)
    spec = manifest.get_map("spec")
    version, allow_list = ALLOW_LISTS[flux_object.kind]
    is_current = manifest.get_str("apiVersion").endswith(f"/{version}")
    if not is_current:
        fields = {key: value for key, value in spec.value.items() if key not in _RETIRED_FIELDS}
        spec = replace(spec, value=fields)

    undeclared = allow_list.check(spec)
    if not undeclared:
        return spec

    # Predict a failure only if it's certain. An older API version may have the field, and if
    # Argo CD or Helm 3 applies this object, the field is only dropped.
    applied_by = flux_object.deployed_by
    drops_field = applied_by and applied_by.kind in ("Application", "ApplicationSet", "HelmRelease")
    if is_current and not drops_field:
        raise UndeclaredField(
            f"{undeclared[0]}: field not declared in schema of Flux 2.9. Check its name and place"
        )
    raise NotRenderable(f"{undeclared[0]} isn't supported")
