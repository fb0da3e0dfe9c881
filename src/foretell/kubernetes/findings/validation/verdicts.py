"""Turn the private API server's responses into findings: predicted failures, and notes.

The server has tried each *candidate*: an object that changes, or whose CRD or policy does. Not each
refusal is a mistake in the change: see `_Cause`.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from functools import cached_property
from typing import NamedTuple

from foretell.frozen import replace
from foretell.kubernetes.findings.checks.projects import PROJECT
from foretell.kubernetes.findings.checks.refusals import ASSIGNED_FIELD_PREFIXES
from foretell.kubernetes.findings.cluster import (
    ClusterInput,
    ClusterObject,
    RawFinding,
    report_unchecked,
)
from foretell.kubernetes.findings.custom_kinds import is_gitops_object
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.candidates import (
    Candidate,
    is_encrypted,
    list_allocations,
)
from foretell.kubernetes.findings.validation.caveats import list_caveats, list_deletion_caveats
from foretell.kubernetes.findings.validation.dry_run import (
    POLICY,
    SERVICE,
    DryRunResult,
    MissingApi,
    StepErrors,
    StepFailure,
    Validation,
)
from foretell.kubernetes.findings.validation.errors import list_problems
from foretell.kubernetes.findings.validation.mutations import find_mutating_policy
from foretell.kubernetes.findings.validation.refusal import ObjectRefusal
from foretell.kubernetes.findings.validation.selection import (
    depends_on_user,
    match_baseline_errors,
    match_deletions,
    match_results,
)
from foretell.kubernetes.findings.validation.unknown_values import (
    has_unchecked_values,
    is_due_to_unknown_value,
)
from foretell.model.finding import NO_SCHEMA, NOT_VALIDATED, Check, Severity
from foretell.prose import Text, compose, join_facts
from foretell.text.versions import read_minor_version
from foretell.text.wording import format_count

_MISSING_PARAMETER_ERRORS = ("failed to configure", "no params found", "not yet synced")
_MAX_FINDINGS_PER_OBJECT = 20
_NO_PARAMETERS = "an admission policy may refuse it, but its parameters aren't in the manifests"
_UNRESOLVED = "the fields whose values are unresolved"
_ALREADY_REFUSED = "The current version has this problem too, but the new pods may be rejected"


def list_verdicts(
    cluster: Transition, validation: Validation, built_in: Sequence[RawFinding]
) -> Iterator[RawFinding]:
    """Find objects that the API server refuses, unless a `built_in` finding already covers that.

        spec: {replicas: "3"}    # a string, where the schema requires an integer

    The cluster's API server then refuses the object too, and keeps its current version.
    Anything that the server couldn't validate gets a note.
    """
    if validation.has_crashed:
        # This blocks, because a manifest that crashes the server would otherwise pass.
        message = compose(
            t"kube-apiserver failed twice while it checked this change: {validation.problem}"
        )
        yield RawFinding(Severity.FAILS, Check.NOT_CHECKED, subject=None, field="", message=message)
    elif validation.problem:
        message = compose(t"{NOT_VALIDATED}, because {validation.problem}")
        yield RawFinding(Severity.NOTE, Check.NOT_CHECKED, subject=None, field="", message=message)
    elif validation.result:
        reader = _ResultReader(cluster, validation.result, validation.baseline)
        yield from reader.check_candidates(built_in)
        yield from reader.check_deletions()
        yield from reader.list_limitations()

    if validation.catalog_problem:
        yield report_unchecked(f"FORETELL_CRD_SCHEMAS can't be read: {validation.catalog_problem}")
    for _, new in cluster.list_written():
        if is_encrypted(new):
            yield replace(report_unchecked(compose(t"{new} is encrypted")), subject=new.identity)


def find_accepted_updates(cluster: ClusterInput, result: DryRunResult) -> frozenset[str]:
    """Return the titles of the objects that the server updated despite their `immutable_fields`.

        fieldRef: {fieldPath: metadata.name, apiVersion: v1}  # in a Job: `apiVersion` is new

    The diff sees an edit of the immutable pod template. But `v1` is the default, so it succeeds.
    """
    accepted = set()
    for candidate, failure, was_old_stored in match_results(Transition(cluster), result):
        change = candidate.change
        if not (change and change.is_refused and was_old_stored):
            continue
        # If only the pod was refused, the update itself has succeeded.
        if isinstance(failure, MissingApi) or (failure and failure.server_side):
            continue
        # Success proves nothing for a field that the real cluster assigns, such as `clusterIP`.
        if not any(path.startswith(ASSIGNED_FIELD_PREFIXES) for path in change.immutable_fields):
            accepted.add(change.title)
    return frozenset(accepted)


class _Cause(Enum):
    """Why the private server refused an object."""

    UNKNOWN_VALUE = auto()  # as in `replicas: ${COUNT}`
    MISSING_PARAMETERS = auto()  # of an admission policy
    PREEXISTING = auto()  # it refuses the current version too
    RANDOM_COLLISION = auto()  # with a port or address that it picked itself
    CHANGE = auto()


class _Verdict(NamedTuple):
    """The findings of one object. `skip_reason` is set if it couldn't be validated completely."""

    findings: Sequence[RawFinding] = ()
    skip_reason: str | None = None


@dataclass(frozen=True)
class _ResultReader:
    """Interprets the `result` for the change, given the `baseline` for the current objects."""

    cluster: Transition
    result: DryRunResult
    baseline: DryRunResult | None

    def check_candidates(self, built_in: Sequence[RawFinding]) -> Iterator[RawFinding]:
        """Yield the refusals, and one "not checked" note for each skipped object."""
        for candidate, failure, _ in match_results(self.cluster, self.result):
            new = candidate.new
            reported = [finding for finding in built_in if finding.subject == new.identity]
            is_too_large = any(finding.check is Check.TOO_LARGE for finding in reported)
            verdict = self._check_candidate(candidate, failure, is_too_large=is_too_large)
            verdict = _drop_reported(verdict, reported)
            yield from verdict.findings
            if verdict.skip_reason and candidate.change:
                may_refuse = verdict.skip_reason == _NO_PARAMETERS
                yield report_unchecked(verdict.skip_reason, [new], may_refuse=may_refuse)

    def check_deletions(self) -> Iterator[RawFinding]:
        """Yield the deletions that a policy denies, and a note for each that couldn't be tried."""
        for candidate, failure, was_stored in match_deletions(self.cluster, self.result):
            if not was_stored:
                reason = "an admission policy may deny the deletion"
                yield report_unchecked(reason, [candidate.new], may_refuse=True)
            elif isinstance(failure, StepErrors):
                for problem in list_problems(failure):
                    refusal = ObjectRefusal(candidate.new, problem, is_deletion=True)
                    yield self._report_deletion(refusal, candidate)

    def _report_deletion(self, refusal: ObjectRefusal, candidate: Candidate) -> RawFinding:
        match self._find_cause(refusal, candidate):
            case _Cause.UNKNOWN_VALUE:
                caveat: Text | str | None = "Some values are unresolved"
            case _Cause.MISSING_PARAMETERS:
                return report_unchecked(_NO_PARAMETERS, [refusal.resource], may_refuse=True)
            case _:  # the baseline deletes nothing, so no denial is pre-existing
                caveat = next(list_deletion_caveats(refusal, self.cluster), None)
        return self._report(refusal, candidate, caveat=caveat)

    def list_limitations(self) -> Iterator[RawFinding]:
        """Yield the "not checked" notes that apply to the whole cluster."""
        if policies := list(filter(depends_on_user, self.cluster.head.list_kind(POLICY))):
            yield report_unchecked(
                compose(
                    t"{join_facts(policies)}: the result depends on the user who applies the change"
                )
            )
        if self._versions_differ:
            yield report_unchecked(
                f"behavior specific to Kubernetes {self.cluster.input.kube_version}, because "
                f"kube-apiserver {self.result.version} validated the change"
            )

    def _check_candidate(
        self, candidate: Candidate, failure: StepFailure | None, *, is_too_large: bool
    ) -> _Verdict:
        """Report the refusals of an object and its pods. The last reason to skip one is shown.

        For example, a Deployment gets a privileged container in a `restricted` Namespace. The
        cluster accepts the Deployment, but refuses its new pods, so the rollout never finishes.
        """
        new = candidate.new
        if isinstance(failure, MissingApi):
            return self._check_missing_api(new, failure)

        placeholders = self.cluster.input.placeholders
        skip_reason = _UNRESOLVED if has_unchecked_values(new, placeholders) else None
        if failure is None:
            return _Verdict(skip_reason=skip_reason)

        findings: list[RawFinding] = []
        unlisted_count = 0
        for problem in list_problems(failure):
            if is_too_large and problem.is_too_long:
                continue  # a built-in check has reported it
            refusal = ObjectRefusal(new, problem)
            match self._find_cause(refusal, candidate):
                case cause if len(findings) >= _MAX_FINDINGS_PER_OBJECT:
                    unlisted_count += cause is _Cause.CHANGE
                case _Cause.UNKNOWN_VALUE:
                    skip_reason = _UNRESOLVED
                case _Cause.MISSING_PARAMETERS:
                    skip_reason = _NO_PARAMETERS
                case _Cause.PREEXISTING if self._endangers_new_pods(refusal, candidate):
                    findings.append(self._report(refusal, candidate, caveat=_ALREADY_REFUSED))
                case _Cause.PREEXISTING | _Cause.RANDOM_COLLISION:
                    pass
                case _Cause.CHANGE:
                    caveats = list_caveats(
                        refusal,
                        candidate,
                        self.cluster,
                        base_refusals=self._base_refusals,
                        later_releases=self._later_releases,
                    )
                    findings.append(self._report(refusal, candidate, caveat=next(caveats, None)))

        if unlisted_count:
            note = compose(t". The object has {format_count(unlisted_count, 'more problem')}")
            findings[-1] = replace(findings[-1], message=findings[-1].message + note)
        return _Verdict(findings, skip_reason)

    def _find_cause(self, refusal: ObjectRefusal, candidate: Candidate) -> _Cause:
        if is_due_to_unknown_value(refusal, candidate, self.cluster.input.placeholders):
            return _Cause.UNKNOWN_VALUE
        if any(text in refusal.problem.reason for text in _MISSING_PARAMETER_ERRORS):
            return _Cause.MISSING_PARAMETERS
        if self._is_preexisting(refusal, candidate):
            return _Cause.PREEXISTING
        if _is_random_collision(refusal, self.cluster):
            return _Cause.RANDOM_COLLISION
        return _Cause.CHANGE

    def _endangers_new_pods(self, refusal: ObjectRefusal, candidate: Candidate) -> bool:
        old = candidate.old
        new = candidate.new
        # The pods run today, so a policy that may repair them most likely does.
        is_repaired = find_mutating_policy(self.cluster.head, new, refusal.problem)
        replaces_pods = old is not None and old.pod != new.pod and not new.is_idle
        return refusal.problem.is_in_pod and replaces_pods and not is_repaired

    def _check_missing_api(self, new: ClusterObject, missing_api: MissingApi) -> _Verdict:
        """Report an object whose `apiVersion` doesn't have its kind.

            {apiVersion: v1, kind: Deployment}  # should be `apps/v1`

        The apply fails with "no matches for kind". It's a note if the cluster may have the API.
        """
        if missing_api is MissingApi.NO_CRD:
            is_flux_or_argo = is_gitops_object(new) or new.identity.group_kind == PROJECT
            return _Verdict(skip_reason=None if is_flux_or_argo else NO_SCHEMA)

        api_version = new.value["apiVersion"]
        deployed = self.cluster.base.list_kind(new.identity.group_kind)
        is_in_use = any(old.value["apiVersion"] == api_version for old in deployed)
        server = f"kube-apiserver {self.result.version}"
        if missing_api is MissingApi.PRERELEASE or is_in_use or self._versions_differ:
            return _Verdict(skip_reason=f"{server} doesn't serve `{api_version}`")

        message = compose(t"{new}: `{api_version}` has no kind `{new.identity.kind}`")
        finding = new.report(Severity.FAILS, Check.REFUSED, ("apiVersion",), message)
        return _Verdict([replace(finding, validator=server)])

    def _is_preexisting(self, refusal: ObjectRefusal, candidate: Candidate) -> bool:
        return any(
            old.resource == candidate.old and old.field == refusal.field and old.is_like(refusal)
            for old in self._base_refusals
        )

    def _report(
        self, refusal: ObjectRefusal, candidate: Candidate, *, caveat: Text | str | None
    ) -> RawFinding:
        """Return a failure, or a note if a `caveat` explains why the refusal is uncertain."""
        message = refusal.describe(self.cluster.secrets, candidate.versions)
        if caveat:
            message += compose(t". {caveat}")
        severity = Severity.NOTE if caveat else Severity.FAILS
        check = Check.REFUSED_PODS if refusal.problem.is_in_pod else Check.REFUSED
        finding = refusal.resource.report(severity, check, refusal.path, message)
        method = ", server-side apply" if refusal.problem.is_server_side_only else ""
        return replace(finding, validator=f"kube-apiserver {self.result.version}{method}")

    @cached_property
    def _later_releases(self) -> range:
        """The minor versions after the private server's, up to the cluster's, if that is known."""
        cluster_minor = read_minor_version(self.cluster.input.kube_version)
        server_minor = read_minor_version(self.result.version)
        if not (cluster_minor and server_minor):
            return range(0)
        return range(server_minor + 1, cluster_minor + 1)

    @cached_property
    def _versions_differ(self) -> bool:
        versions = self.cluster.input.kube_version, self.result.version
        cluster_minor, server_minor = map(read_minor_version, versions)
        return bool(cluster_minor and server_minor and cluster_minor != server_minor)

    @cached_property
    def _base_refusals(self) -> list[ObjectRefusal]:
        if self.baseline is None:
            return []
        return [
            ObjectRefusal(old, problem)
            for old, errors in match_baseline_errors(self.cluster, self.result, self.baseline)
            for problem in list_problems(errors)
        ]


def _is_random_collision(refusal: ObjectRefusal, cluster: Transition) -> bool:
    """Return whether a node port or address is taken, although no other manifest requests it."""
    if "already allocated" not in refusal.problem.detail:
        return False
    requested = list_allocations(refusal.resource)
    services = cluster.base.list_kind(SERVICE) + cluster.head.list_kind(SERVICE)
    others = (service for service in services if service != refusal.resource)
    return not any(requested & list_allocations(other) for other in others)


def _drop_reported(verdict: _Verdict, built_in: Sequence[RawFinding]) -> _Verdict:
    """Return the verdict without anything that the object's built-in findings already cover."""
    findings = [
        finding
        for finding in verdict.findings
        if not any(_repeats(finding, other) for other in built_in)
    ]
    explains_skip = any(
        other.check in (Check.REMOVED_API, Check.UNKNOWN_KIND) for other in built_in
    )
    return _Verdict(findings, skip_reason=None if explains_skip else verdict.skip_reason)


def _repeats(finding: RawFinding, built_in: RawFinding) -> bool:
    """Return whether a built-in check has reported the same field, or a part of it."""
    if built_in.check not in (Check.IMMUTABLE_FIELD, Check.REMOVED_API):
        return False
    if finding.field == "spec.persistentvolumesource":  # the server's name for `csi`, `nfs`, etc.
        return built_in.check is Check.IMMUTABLE_FIELD and built_in.field != "spec.volumeMode"
    field = finding.field.replace("clusterIPs[0]", "clusterIP")  # the server's name for the field
    return finding.check is Check.REFUSED and bool(field) and built_in.field.startswith(field)
