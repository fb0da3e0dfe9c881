"""The fields of Argo CD's objects. A test compares them with its CRDs."""

from collections.abc import Iterable

from foretell.kubernetes.sources.allow_lists import AllowList
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.reasons import Reason

_JSONNET_VARIABLE = AllowList("name value code")
SOURCE = AllowList(
    "repoURL targetRevision path chart ref",
    irrelevant="name",
    unsupported="tagPrefix",
    directory=AllowList(
        "recurse include exclude",
        jsonnet=AllowList("libs", extVars=_JSONNET_VARIABLE, tlas=_JSONNET_VARIABLE),
    ),
    helm=AllowList(
        """releaseName namespace valueFiles ignoreMissingValueFiles values valuesObject skipCrds
        skipSchemaValidation kubeVersion apiVersions""",
        irrelevant="passCredentials skipTests version",
        parameters=AllowList("name value forceString"),
        fileParameters=AllowList("name path"),
    ),
    kustomize=AllowList(
        """namePrefix nameSuffix namespace images patches components ignoreMissingComponents
        commonLabels forceCommonLabels labelWithoutSelector labelIncludeTemplates
        commonAnnotations forceCommonAnnotations commonAnnotationsEnvsubst kubeVersion
        apiVersions""",
        irrelevant="version",
        replicas=AllowList("name count"),
    ),
    plugin=AllowList("name parameters", env=AllowList("name value")),
)
APPLICATION = AllowList(
    "project ignoreDifferences",
    irrelevant="info revisionHistoryLimit",
    destination=AllowList("name server namespace"),
    source=SOURCE,
    sources=SOURCE,
    # The dry source is checked as a SOURCE, because newer versions give it the options of a tool.
    sourceHydrator=AllowList("drySource", irrelevant="hydrateTo syncSource"),
    syncPolicy=AllowList(
        "syncOptions",
        # The Application's own diff shows a namespace's metadata. No source renders it.
        irrelevant="retry managedNamespaceMetadata",
        automated=AllowList("enabled prune allowEmpty", irrelevant="selfHeal"),
    ),
)

_SELECTOR = AllowList("matchLabels", matchExpressions=AllowList("key operator values"))
_PATH_RULE = AllowList("path exclude")


_EXTERNAL_GENERATORS = "clusterDecisionResource plugin pullRequest scmProvider"
"""Each of these makes only its own Applications unknown."""
_LIST = AllowList("elements elementsYaml template")
_CLUSTERS = AllowList("values flatList template", selector=_SELECTOR)
_GIT = AllowList(
    "repoURL revision pathParamPrefix values template",
    irrelevant="requeueAfterSeconds",
    directories=_PATH_RULE,
    files=_PATH_RULE,
)
_NESTED_GENERATOR = AllowList(
    f"{_EXTERNAL_GENERATORS} matrix merge",
    selector=_SELECTOR,
    list=_LIST,
    clusters=_CLUSTERS,
    git=_GIT,
)
APPLICATION_SET = AllowList(
    "goTemplate goTemplateOptions template templatePatch",
    irrelevant="applyNestedSelectors strategy",
    generators=AllowList(
        _EXTERNAL_GENERATORS,
        selector=_SELECTOR,
        list=_LIST,
        clusters=_CLUSTERS,
        git=_GIT,
        matrix=AllowList("template", generators=_NESTED_GENERATOR),
        merge=AllowList("template mergeKeys", generators=_NESTED_GENERATOR),
    ),
    syncPolicy=AllowList("applicationsSync preserveResourcesOnDeletion"),
    ignoreApplicationDifferences=AllowList("name jsonPointers jqPathExpressions"),
    preservedFields=AllowList("annotations labels"),
)


def describe_undeclared(paths: Iterable[str]) -> list[RenderProblem]:
    """Return a render problem for each field that isn't in a list. A newer Argo CD may have it."""
    return [
        RenderProblem(
            f"{path} isn't a field of Argo CD 3.5. Check its spelling",
            Reason.UNKNOWN_FIELD,
            lacks_objects=False,
        )
        for path in paths
    ]
