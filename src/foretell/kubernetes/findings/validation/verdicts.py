"""Turn the API server's answers into findings, and say what it couldn't check.

A refusal counts only if the change introduces it. It's a note if the real cluster may differ, or if
the change replaces pods that already have the problem.
"""

import json
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from foretell.kubernetes.diff.identity import NAMESPACE, read_crd_scopes
from foretell.kubernetes.diff.releases import DeployTool
from foretell.kubernetes.findings.cluster import (
    ClusterInput,
    ClusterObject,
    RawFinding,
    join_objects,
    report_unchecked,
)
from foretell.kubernetes.findings.operators import is_deployer
from foretell.kubernetes.findings.pods import format_field
from foretell.kubernetes.findings.projects import PROJECT
from foretell.kubernetes.findings.refusals import ASSIGNED_FIELDS
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.dry_run import (
    POLICIES,
    POLICY,
    SERVICE,
    DryRunResult,
    DryRunStatus,
    Validation,
)
from foretell.kubernetes.findings.validation.errors import (
    UNKNOWN_FIELD,
    FieldProblem,
    list_problems,
    locate_field,
)
from foretell.kubernetes.findings.validation.mutations import find_mutating_policy
from foretell.kubernetes.findings.validation.selection import (
    Candidate,
    depends_on_user,
    is_encrypted,
    list_allocations,
    list_baseline,
    list_candidates,
)
from foretell.kubernetes.findings.validation.stand_ins import find_unknown_values
from foretell.model.finding import NOT_VALIDATED, Check, Severity
from foretell.secrets.masking import MASK
from foretell.text.nested import FieldPath, find_differences, find_maps, get_at, get_map, get_maps
from foretell.text.versions import read_minor_version
from foretell.text.wording import shorten

_MAX_DETAIL_LENGTH = 400
_MIN_UNQUOTED_SECRET_LENGTH = 4
_FREE_TEXT = {"command", "args", "value", "image", "annotations", "data", "description"}
"""Fields that take almost any text. A variable there doesn't explain an error somewhere else."""
_POLICY_ERRORS = ("failed to configure", "no params found", "not yet synced")
_INDEX = re.compile(r"\[[^\[\]]*+\]")
_ARGO_OPTIONS = "argocd.argoproj.io/sync-options"
_ALREADY_REFUSED = "The current version has this problem too, but the new pods may be rejected"


@dataclass(frozen=True, slots=True)
class _Refusal:
    """A problem of an object, with the path of its field in the manifest."""

    item: ClusterObject
    problem: FieldProblem

    @property
    def path(self) -> FieldPath:
        if self.problem.is_in_pod:
            return (*self.item.pod_path, *locate_field(self.item.pod, self.problem.field))
        return locate_field(self.item.value, self.problem.field)

    @property
    def field(self) -> str:
        return format_field(self.item.value, self.path) if self.problem.field else ""

    def is_like(self, other: "_Refusal") -> bool:
        """Return whether both have the same problem, in the same field of any list item."""
        fields = {_INDEX.sub("", refusal.field) for refusal in (self, other)}
        return len(fields) == 1 and self.problem.signature == other.problem.signature


def list_verdicts(
    cluster: Transition, validation: Validation, built_in: Sequence[RawFinding]
) -> Iterator[RawFinding]:
    """Yield the findings of the API server, except those that `built_in` has too."""
    if validation.has_crashed:
        message = f"kube-apiserver failed twice while it checked this change: {validation.problem}"
        yield RawFinding(Severity.FAILS, Check.NOT_CHECKED, None, "", message)
    elif validation.problem:
        message = f"{NOT_VALIDATED}, because {validation.problem}"
        yield RawFinding(Severity.NOTE, Check.NOT_CHECKED, None, "", message)
    elif validation.result:
        yield from _ResultReader(cluster, validation.result, validation.baseline).run(built_in)
    if validation.catalog_problem:
        yield report_unchecked(f"FORETELL_CRD_SCHEMAS can't be read: {validation.catalog_problem}")
    changed = (change.after for change in cluster.changes)
    for item in (item for item in changed if item and is_encrypted(item)):
        yield replace(report_unchecked(f"{item} is encrypted"), subject=item.identity)


def find_accepted_updates(cluster: ClusterInput, result: DryRunResult) -> frozenset[str]:
    """Return the titles of the objects that the server has updated despite `immutable_fields`."""
    accepted = set()
    for index, candidate in enumerate(list_candidates(Transition(cluster))):
        facts, failure = candidate.facts, result.failures.get(index)
        is_updated = index in result.stored and not (failure and failure.server_side)
        if not (facts and facts.is_refused and is_updated):
            continue
        # Only the real cluster knows what it has assigned.
        if not any(path.startswith(ASSIGNED_FIELDS) for path in facts.immutable_fields):
            accepted.add(facts.title)
    return frozenset(accepted)


@dataclass(frozen=True)
class _ResultReader:
    cluster: Transition
    result: DryRunResult
    baseline: DryRunResult | None

    def run(self, built_in: Sequence[RawFinding]) -> Iterator[RawFinding]:
        unchecked = defaultdict[tuple[str, str], list[ClusterObject]](list)
        for index, candidate in enumerate(list_candidates(self.cluster)):
            findings, skip_reason = self._read_step(index, candidate)
            known = [item for item in built_in if item.subject == candidate.after.identity]
            yield from (item for item in findings if not any(_repeats(item, k) for k in known))
            is_refused = any(
                item.check in (Check.REMOVED_API, Check.UNKNOWN_KIND) for item in known
            )
            if skip_reason and candidate.facts and not is_refused:
                application = candidate.after.application
                unchecked[application.name if application else "", skip_reason].append(
                    candidate.after
                )
        for (_, skip_reason), items in unchecked.items():
            yield report_unchecked(skip_reason, items)
        if policies := list(filter(depends_on_user, self.cluster.after.list_kind(POLICY))):
            yield report_unchecked(f"{join_objects(policies)}: it's unknown who applies the change")
        if self._version_skip_reason:
            yield report_unchecked(
                f"what differs in Kubernetes {self.cluster.input.kube_version}, because "
                f"kube-apiserver {self.result.version} validated the change"
            )

    @cached_property
    def _version_skip_reason(self) -> int:
        """How many minor versions the cluster is ahead of the server. 0 if that is unknown."""
        wanted, used = map(
            read_minor_version, (self.cluster.input.kube_version, self.result.version)
        )
        return wanted - used if wanted and used else 0

    @cached_property
    def _current_refusals(self) -> list[_Refusal]:
        items = list_baseline(self.cluster, self.result)
        failures = self.baseline.failures if self.baseline else {}
        return [
            _Refusal(items[index], problem)
            for index, failure in failures.items()
            for problem in list_problems(failure)
        ]

    def _read_step(self, index: int, candidate: Candidate) -> tuple[list[RawFinding], str]:
        """Return the findings of an object, and what couldn't be checked."""
        item, failure = candidate.after, self.result.failures.get(index)
        if failure and failure.status is not DryRunStatus.REFUSED:
            return self._report_missing_api(candidate, failure.status)
        findings, skip_reason = [], ""
        unknown = list(find_unknown_values(item.value, self.cluster.input.placeholders))
        if any(_FREE_TEXT.isdisjoint(path) or path[-1] == "image" for path in unknown):
            skip_reason = "some values are unresolved"
        for problem in list_problems(failure) if failure else ():
            refusal = _Refusal(item, problem)
            if self._is_due_to_unknown_value(refusal, candidate):
                skip_reason = "some values are unresolved"
            elif any(text in problem.reason for text in _POLICY_ERRORS):
                skip_reason = "the parameters of an admission policy aren't in the manifests"
            elif self._is_old(refusal, candidate):
                # The pods run today, so a policy that may repair them most likely does.
                is_repaired = find_mutating_policy(self.cluster.after, item, problem)
                if problem.is_in_pod and _replaces_pods(candidate) and not is_repaired:
                    findings.append(self._report(refusal, candidate, _ALREADY_REFUSED))
            elif not self._is_chance(refusal):
                caveat = self._find_caveat(refusal, candidate)
                findings.append(self._report(refusal, candidate, caveat))
        return findings, skip_reason

    def _report_missing_api(
        self, candidate: Candidate, status: DryRunStatus
    ) -> tuple[list[RawFinding], str]:
        item, api_version = candidate.after, candidate.after.value["apiVersion"]
        if status is DryRunStatus.NO_CRD:
            is_deployer_kind = is_deployer(item) or item.identity.group_kind == PROJECT
            return [], "" if is_deployer_kind else "no CRD in the manifests"
        peers = self.cluster.before.list_kind(item.identity.group_kind)
        is_in_use = any(peer.value["apiVersion"] == api_version for peer in peers)
        server = f"kube-apiserver {self.result.version}"
        if status is DryRunStatus.PRERELEASE or is_in_use or self._version_skip_reason:
            return [], f"{server} doesn't serve `{api_version}`"
        message = f"{item}: `{api_version}` has no kind `{item.identity.kind}`"
        finding = item.report(Severity.FAILS, Check.REFUSED, ("apiVersion",), message)
        return [replace(finding, validator=server)], ""

    def _is_due_to_unknown_value(self, refusal: _Refusal, candidate: Candidate) -> bool:
        problem, placeholders = refusal.problem, self.cluster.input.placeholders
        if any(find_unknown_values([problem.value, problem.field], placeholders)):
            return True
        if problem.reason == UNKNOWN_FIELD:
            return False
        # A sibling can be the reason too, as a limit is for a request, or a volume for a mount.
        path = refusal.path
        scope = path if problem.value and problem.reason != "not found" else path[:2]
        is_about_key = problem.value.strip('"') in path[-1:]
        return any(
            (unknown == path and not is_about_key)
            or (unknown[: len(scope)] == scope and _FREE_TEXT.isdisjoint(unknown))
            for side in filter(None, (candidate.before, candidate.after))
            for unknown in find_unknown_values(side.value, placeholders)
        )

    def _is_old(self, refusal: _Refusal, candidate: Candidate) -> bool:
        """Return whether the current version of the object has this problem too."""
        old = [item for item in self._current_refusals if item.item == candidate.before]
        return any(item.field == refusal.field and item.is_like(refusal) for item in old)

    def _is_chance(self, refusal: _Refusal) -> bool:
        """Return whether the server has given a requested port or address to another Service."""
        if "already allocated" not in refusal.problem.detail:
            return False
        sides = self.cluster.before, self.cluster.after
        others = (
            item for side in sides for item in side.list_kind(SERVICE) if item != refusal.item
        )
        return not any(list_allocations(item) & list_allocations(refusal.item) for item in others)

    def _report(self, refusal: _Refusal, candidate: Candidate, caveat: str) -> RawFinding:
        """Return the finding for a refusal. A `caveat` says why it is only a note."""
        item, problem = refusal.item, refusal.problem
        value = problem.value if not refusal.field.startswith("spec.clusterIP") else ""
        text = ": ".join(filter(None, (f"{problem.reason} {value}".strip(), problem.detail)))
        text = shorten(self._mask(text, candidate).replace("`", "'"), _MAX_DETAIL_LENGTH)
        subject = f"{item} can't create pods" if problem.is_in_pod else str(item)
        field = f"`{refusal.field}`: " if refusal.field else ""
        method = ", server-side apply" if problem.is_strict else ""
        message = f"{subject}: {field}{text}"
        if caveat:
            message += f". {caveat}"
        check = Check.REFUSED_PODS if problem.is_in_pod else Check.REFUSED
        severity = Severity.NOTE if caveat else Severity.FAILS
        finding = item.report(severity, check, refusal.path, message)
        return replace(finding, validator=f"kube-apiserver {self.result.version}{method}")

    def _mask(self, text: str, candidate: Candidate) -> str:
        """Mask what the diff masks, also if it's escaped or too short to be searched for."""
        hidden = set()
        for side in filter(None, (candidate.before, candidate.after)):
            for path in find_differences(
                side.value, self.cluster.secrets.mask_manifest(side.value)
            ):
                if isinstance(secret := get_at(side.value, path), str | int | float):
                    hidden |= {str(secret), json.dumps(secret, ensure_ascii=False).strip('"')}
        for secret in sorted(filter(None, hidden), key=len, reverse=True):
            if len(secret) >= _MIN_UNQUOTED_SECRET_LENGTH:
                text = text.replace(secret, MASK)
            else:
                text = re.sub(rf"(?<!\w){re.escape(secret)}(?!\w)", MASK, text)
        return self.cluster.secrets.mask_text(text)

    def _find_caveat(self, refusal: _Refusal, candidate: Candidate) -> str:
        """Return why the real cluster may accept the object, or ""."""
        item, problem = refusal.item, refusal.problem
        peer = next((old.item for old in self._current_refusals if old.is_like(refusal)), None)
        is_new_feature = problem.reason in (UNKNOWN_FIELD, "unsupported value")
        is_patch = "Validate=false" in str(item.annotations.get(_ARGO_OPTIONS)) or (
            str(item.annotations.get("kustomize.toolkit.fluxcd.io/ssa")).lower() == "merge"
        )
        is_guessed = item.identity.group_kind in read_crd_scopes(self.cluster.input.catalog_crds)
        mutator = find_mutating_policy(self.cluster.after, item, problem)
        caveats = {
            f"{mutator} may add what is missing": mutator is not None,
            "The catalog's schema may describe another version": is_guessed,
            "Its deployer may accept that": problem.is_strict and not _is_strict(refusal),
            f"The current {peer} has this problem too": peer not in (None, candidate.before),
            "Your cluster is newer, and may accept it": self._version_skip_reason > 0
            and is_new_feature,
            "A feature gate of your cluster may allow it": _needs_feature_gate(refusal),
            "The manifest may be a patch for an existing object": is_patch,
            "An ignore rule hides fields": candidate.facts and candidate.facts.is_suppressed,
            "OpenShift may set the image": "image.openshift.io/triggers" in item.annotations
            and refusal.field.endswith(".image"),
            "The labels of its namespace are unknown": POLICY[1] in problem.reason
            and self._lacks_namespace_labels(item),
        }
        return next((text for text, applies in caveats.items() if applies), "")

    def _lacks_namespace_labels(self, item: ClusterObject) -> bool:
        """Return whether a policy may exempt the object by labels that the manifests don't have."""
        namespaces = {other.identity.name for other in self.cluster.after.list_kind(NAMESPACE)}
        specs = [get_map(other.value, "spec") for other in self.cluster.after.list_kind(*POLICIES)]
        return item.identity.namespace not in namespaces and any(
            "namespaceObject" in str(part.get("expression"))
            or any(
                rule.get("key", "kubernetes.io/metadata.name") != "kubernetes.io/metadata.name"
                for rule in find_maps(part.get("namespaceSelector"))
            )
            for part in find_maps(specs)
        )


def _replaces_pods(candidate: Candidate) -> bool:
    old, new = candidate.before, candidate.after
    return old is not None and old.pod != new.pod and not new.is_idle


def _needs_feature_gate(refusal: _Refusal) -> bool:
    """Return whether the server refuses the field only because a feature is turned off."""
    item, problem = refusal.item, refusal.problem
    if item.identity.kind == "HorizontalPodAutoscaler" and refusal.field == "spec.minReplicas":
        # The message doesn't name HPAScaleToZero, which needs a metric that exists without pods.
        types = [metric.get("type") for metric in get_maps(item.value, "spec", "metrics")]
        return problem.value == "0" and ("External" in types or "Object" in types)
    return "feature gate" in f"{problem.reason} {problem.detail}".replace("-", " ")


def _is_strict(refusal: _Refusal) -> bool:
    """Return whether the deployer sends the field with server-side apply. An unknown one does."""
    item = refusal.item
    if item.release is None:
        return True
    deployer_rules = item.release.deployer_rules
    match deployer_rules.tool:
        case DeployTool.HELM:
            return deployer_rules.is_server_side
        case DeployTool.ARGO_CD | DeployTool.APPLICATION_SET:
            text = f"{deployer_rules.sync_options} {item.annotations.get(_ARGO_OPTIONS)}"
            is_off = "ServerSideApply=false" in text or "Replace=true" in text
            return "ServerSideApply=true" in text and not is_off
        case DeployTool.FLUX | DeployTool.FLUX_OPERATOR:
            # Flux decodes built-in kinds into Go's types first, which drops unknown fields.
            group = item.identity.group
            is_built_in = "." not in group or group.endswith(".k8s.io")
            return not (is_built_in and refusal.problem.reason == UNKNOWN_FIELD)
        case _:
            return True


def _repeats(finding: RawFinding, built_in: RawFinding) -> bool:
    """Return whether a built-in check has reported the same field, or a part of it."""
    if built_in.check is Check.TOO_LARGE and "too long" in finding.message.lower():
        return True
    field = finding.field.replace("clusterIPs[0]", "clusterIP")
    is_refusal = built_in.check in (Check.IMMUTABLE_FIELD, Check.REMOVED_API)
    return (
        is_refusal
        and finding.check is Check.REFUSED
        and bool(field)
        and built_in.field.startswith(field)
    )
