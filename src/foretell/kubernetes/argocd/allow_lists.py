"""Classify every `spec` field of Applications and ApplicationSets, so none is silently ignored.

Each `AllowList` describes one map. Its strings are field names, separated by spaces:

- The first argument lists the fields that Foretell handles.
- `irrelevant` fields are ignored. Most can't change the deployed objects, but a tool's `version`
  and `managedNamespaceMetadata` can.
- `unsupported` fields make the plan's result Unknown if they are set.
- Any other keyword is a field that contains a map or a list of maps.

tests/real/kubernetes/argocd/test_allow_lists.py compares the lists with the CRDs of Argo CD 3.6.
"""

from collections.abc import Iterable

from foretell.kubernetes.sources.allow_lists import AllowList, UnlistedField
from foretell.kubernetes.sources.problems import ProblemScope, RenderProblem
from foretell.prose import compose
from foretell.reasons import Reason
from foretell.system.known_versions import ARGO_CD

_JSONNET_VARIABLE = AllowList("name value code")
SOURCE = AllowList(
    "repoURL targetRevision path chart ref",
    irrelevant="name",
    unsupported="tagPrefix",
    directory=AllowList(
        "recurse include exclude disableExtensionFilter",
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
    # `translate.py` checks `drySource` against SOURCE, as it can have `helm` and other options.
    sourceHydrator=AllowList("drySource", irrelevant="hydrateTo syncSource"),
    syncPolicy=AllowList(
        "syncOptions",
        # No source renders `managedNamespaceMetadata`. An edit shows in the Application's diff.
        irrelevant="retry managedNamespaceMetadata",
        automated=AllowList("enabled prune allowEmpty", irrelevant="selfHeal"),
    ),
)

_SELECTOR = AllowList("matchLabels", matchExpressions=AllowList("key operator values"))
_PATH_RULE = AllowList("path exclude")


_EXTERNAL_GENERATORS = "clusterDecisionResource oci plugin pullRequest scmProvider"
"""These query other systems. `application_sets/` reports each, and runs the other generators.

Listing them as `unsupported` would reject the whole ApplicationSet instead.
"""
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


def describe_undeclared(fields: Iterable[UnlistedField]) -> list[RenderProblem]:
    """Report each unlisted field, which is a typo or comes from a newer Argo CD.

    A typo has no effect. Any other field may change how the source's files are rendered.
    """
    return [
        RenderProblem(
            compose(t"{field.path} isn't a field of {ARGO_CD.title}").advise(t"Check its spelling"),
            Reason.UNKNOWN_FIELD,
            lacks_objects=False,
            scope=ProblemScope.SPEC if field.fix else ProblemScope.SOURCE,
        )
        for field in fields
    ]
