"""Find a file of the pull request to which an Application's changed objects can be attributed.

Argo CD returns the objects of all sources in one list, without their files (`GetManifests` in
server/application/application.go, Argo CD 3.5.13), and the agent has no checkout. So the only
usable files are those without which the render would have failed:

    path: charts/web                                 ->  charts/web/Chart.yaml
    chart: redis, valueFiles: [$git/envs/eu.yaml]    ->  envs/eu.yaml

Only Helm has such files. A kustomization has three possible names, and a manifest can have any.
"""

from foretell.frozen import replace
from foretell.kubernetes.argocd.repository import is_same_repository
from foretell.kubernetes.argocd.server.query import ManifestQuery
from foretell.kubernetes.argocd.server.target import ApplicationTarget
from foretell.kubernetes.argocd.server.temporary_application import TemporaryApplication
from foretell.kubernetes.argocd.spec import (
    ApplicationSource,
    ApplicationSpec,
    SourceType,
    widen_glob,
)
from foretell.model.inputs.revision import is_commit_id, is_same_commit
from foretell.model.plan import CommitRef
from foretell.model.results.result import KindResult


def attach_source_file(
    result: KindResult, target: ApplicationTarget, query: ManifestQuery | None
) -> KindResult:
    """Set the `file` of each change, if there is one. Argo CD must have rendered `query`."""
    github = target.request.github
    if github is None or query is None:
        return result

    # A copy always declares that it uses Helm. The type in the live Application's status proves
    # nothing, because the pull request may replace the chart with a kustomization.
    if isinstance(query.application, TemporaryApplication):
        spec = ApplicationSpec(query.application.document["spec"])
    else:
        spec = target.desired.spec.with_sources(target.desired.pinned_sources)

    file = find_source_file(spec, github)
    if file is None:
        return result
    changes = tuple(replace(change, file=file) for change in result.resources)
    return replace(result, resources=changes)


def find_source_file(spec: ApplicationSpec, github: CommitRef) -> str | None:
    """Return the `Chart.yaml`, or else the last values file, that `spec` requires from `github`."""
    sources = [source for source in spec.sources if source.declared_type is not SourceType.REF]
    if [source.declared_type for source in sources] != [SourceType.HELM]:
        return None
    (chart,) = sources

    names = ["Chart.yaml"]
    if not chart.get_options(SourceType.HELM).get("ignoreMissingValueFiles"):
        names.extend(name for name in reversed(chart.values_files) if widen_glob(name) == name)

    for name in names:
        file = spec.resolve_file(chart, name)
        if file and _is_at_commit(file.source, github):
            return file.path
    return None


def _is_at_commit(source: ApplicationSource, github: CommitRef) -> bool:
    return (
        not source.chart
        and is_same_repository(f"{github.owner}/{github.repo}", source.repo_url)
        and is_commit_id(source.revision)
        and is_same_commit(source.revision, github.sha)
    )
