"""The fields and helm options of a helmfile that a plan understands.

These are allow lists, because an unlisted field could change the render unnoticed. The fields are
those of `ReleaseSpec`, `HelmSpec` and `ReleaseSetSpec` in pkg/state/state.go (helmfile 1.10.0).
"""

import re

from foretell.errors import NotRenderable
from foretell.kubernetes.sources.allow_lists import AllowList
from foretell.kubernetes.sources.fields import Fields

_NEWER_RELEASE_FIELDS = (
    "continueOnError helmStuckGrace resolveOCIVersions rollbackOnFailure serverSide templateArgs "
    "trackFailedLogs trackLogsInterval trackLogsUntilReady"
)
RELEASE_FIELDS = AllowList(
    "apiVersions chart condition hooks inherit installed kubeContext kubeVersion name namespace "
    "secrets set setString setTemplate skipCRDs skipSchemaValidation takeOwnership values "
    "valuesPathPrefix valuesTemplate version",
    irrelevant="atomic cascade chartPath cleanupOnFail createNamespace deleteTimeout deleteWait "
    "description diffArgs disableAutoDetectedKubeVersionForDiff disableOpenAPIValidation "
    "disableValidation disableValidationOnInstall force forceConflicts historyMax "
    "insecureSkipTLSVerify keyring kubedogBurst kubedogQPS labels missingFileHandler "
    "missingFileHandlerConfig needs plainHttp postRendererArgs recreatePods skipDeps skipKinds "
    "skipRefresh suppressDiff suppressOutputLineRegex syncReleaseLabels timeout trackFailOnError "
    "trackKinds trackLogs trackMode trackResources trackTimeout unitTests updateStrategy verify "
    f"wait waitForJobs waitRetries args syncArgs {_NEWER_RELEASE_FIELDS}",
    unsupported="adopt dependencies devel directory enableDNS env forceGoGetter forceNamespace "
    "jsonPatches postRenderer reuseValues strategicMergePatches transformers",
)
"""The fields of a release and of `helmDefaults`."""
STATE_FIELDS = AllowList(
    "apiVersions bases chart defaultInherit environments filepath helmDefaults helmfiles hooks "
    "kubeContext kubeVersion namespace releases renderedvalues repositories templates values",
    irrelevant="commonLabels llm missingFileHandler missingFileHandlerConfig",
)
"""The top-level fields of a helmfile."""
STATE_DEFAULTS = {"helmBinary": "helm", "kustomizeBinary": "kustomize"}
"""Unsupported top-level fields, and the values at which they are harmless."""

OPTION_FIELDS = ("args", "diffArgs", "syncArgs", "templateArgs")
_OPTION = re.compile(r"""(?<![^\s"'])-[^\s=]*""")
_HARMLESS_OPTIONS = frozenset(
    f"--{name}"
    for name in (
        "atomic", "burst-limit", "cleanup-on-fail", "create-namespace", "debug", "description",
        "disable-openapi-validation", "force", "force-conflicts", "hide-notes", "history-max",
        "insecure-skip-tls-verify", "kube-context", "plain-http", "qps",
        "rollback-on-failure", "timeout", "verify", "wait", "wait-for-jobs",
        # Of the plug-in helm-diff:
        "color", "context", "disable-validation", "no-color",
        "normalize-manifests", "output", "show-secrets", "strip-trailing-cr", "suppress",
        "suppress-output-line-regex", "suppress-secrets", "three-way-merge",
    )
)  # fmt: skip
"""The options of helm that neither change what it renders, nor start a tool."""
_FOLLOWED_OPTIONS = frozenset({"--include-crds", "--no-hooks", "--skip-crds", "--skip-tests"})
"""The options that only select which of the rendered objects are deployed."""


def is_newer_field(name: str, go_type: str) -> bool:
    """Return whether a newer helmfile accepts a field that an older one doesn't find in a type."""
    if "ReleaseSpec" in go_type or "HelmSpec" in go_type:
        return name in (*_NEWER_RELEASE_FIELDS.split(), "conditionTemplate")
    return name in ("inherits", "llm")


def read_helm_options(release: Fields) -> set[str]:
    """Return the extra options that helmfile passes to `helm upgrade`, without their values.

    >>> read_helm_options(Fields({"args": ["--timeout=5m"], "diffArgs": ["--no-hooks"]}))
    {'--timeout'}

    Raises:
        NotRenderable: An option isn't in the allow lists, such as `--set`.
    """
    upgrade_options = set[str]()
    for key in OPTION_FIELDS:
        options = set(_OPTION.findall(" ".join(release.get_strs(key))))
        if not options <= _HARMLESS_OPTIONS | _FOLLOWED_OPTIONS:
            raise NotRenderable(f"helmDefaults.{key} has an option that may change the render")
        if key in ("args", "syncArgs"):
            upgrade_options |= options
    return upgrade_options
