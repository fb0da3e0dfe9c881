"""Run the checks of one cluster with its exports.

The exported rules join the objects from git. But most checks take their input for the whole
repository: with one exported storage class, any other would seem to be missing. So the checks also
run without the rules, and a finding that only the rules cause counts if it's a refusal. It names
the file, because an export can be out of date.
"""

from collections.abc import Iterator, Sequence

from foretell.frozen import replace
from foretell.kubernetes.exports.files import read_exports
from foretell.kubernetes.exports.selection import ExportSelection
from foretell.kubernetes.findings.cluster import ClusterInput, ClusterObject
from foretell.kubernetes.findings.collect import Review, collect_findings
from foretell.kubernetes.sources.services import RenderServices
from foretell.model.finding import Check, Finding, Severity
from foretell.model.inputs.exports import ExportFile
from foretell.prose import compose, join_facts

_ADMISSION_CHECKS = (
    Check.REFUSED,
    Check.REFUSED_PODS,
    Check.REMOVED_API,
    Check.SEVERAL_DEFAULTS,
    Check.NOT_CHECKED,
)


async def review_with_exports(
    cluster: ClusterInput, exports: Sequence[ExportFile], services: RenderServices
) -> Review:
    """Like `collect_findings`, with the rules and the live objects of the exports."""
    tools = services.tools
    if not cluster.has_changes:
        return Review()

    selection = await read_exports(exports, cluster, services)
    cluster = replace(
        cluster, live_objects=selection.live_objects, export_problems=selection.problems
    )
    from_git = await collect_findings(cluster, tools.isolation, tools.api_servers)
    if not selection.rules:
        return from_git

    cluster = replace(cluster, related_objects=[*cluster.related_objects, *selection.rules])
    with_rules = await collect_findings(cluster, tools.isolation, tools.api_servers)
    findings = {
        name: tuple(
            _merge(from_git.findings.get(name, ()), with_rules.findings.get(name, ()), selection)
        )
        for name in from_git.findings.keys() | with_rules.findings.keys()
    }
    return Review(findings, from_git.accepted)


def _merge(
    from_git: Sequence[Finding], with_rules: Sequence[Finding], selection: ExportSelection
) -> Iterator[Finding]:
    remaining = {finding.problem_key for finding in with_rules}
    unadmitted = {finding.object for finding in with_rules if finding.check in _ADMISSION_CHECKS}
    for finding in from_git:
        if finding.check not in _ADMISSION_CHECKS:
            if finding.problem_key in remaining:
                yield finding
        elif finding.severity is Severity.FAILS and finding.object in unadmitted:
            yield finding  # the server stops at the first rule that refuses an object

    # A new policy is also tried on the exported objects, and its message could quote them.
    exported = {ClusterObject.read(rule).identity.title for rule in selection.rules}
    for finding in with_rules:
        if finding.check not in _ADMISSION_CHECKS:
            continue
        if finding in from_git or finding.check == Check.NOT_CHECKED:
            yield finding
        elif finding.object not in exported or finding.check != Check.REFUSED:
            files = join_facts([f"`{name}`" for name in selection.rule_files])
            yield finding.append(compose(t". This rests on the rules in {files}"))
