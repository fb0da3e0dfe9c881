"""What is sent to the API server, and what it answers."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto

from foretell.kubernetes.diff.identity import CRD, NAMESPACE, GroupKind, KubeObject
from foretell.text.nested import get_map

POLICY_GROUP = "admissionregistration.k8s.io"
POLICY = (POLICY_GROUP, "ValidatingAdmissionPolicy")
POLICY_BINDING = (POLICY_GROUP, "ValidatingAdmissionPolicyBinding")
QUOTA, LIMIT_RANGE = ("", "ResourceQuota"), ("", "LimitRange")
STORAGE_CLASS, CLAIM = ("storage.k8s.io", "StorageClass"), ("", "PersistentVolumeClaim")
SERVICE = ("", "Service")
DEFINITIONS = (NAMESPACE, CRD, STORAGE_CLASS)
"""The kinds that other objects need."""
POD_GUARDS = (LIMIT_RANGE, QUOTA)
POLICIES = (POLICY, POLICY_BINDING)


def read_parameter_kind(policy: KubeObject) -> GroupKind | None:
    """Return the kind of an admission policy's parameters, or None if it has none."""
    reference = get_map(policy, "spec", "paramKind")
    group = str(reference.get("apiVersion")).rpartition("/")[0]
    return (group, str(reference.get("kind"))) if reference else None


@dataclass(frozen=True, slots=True)
class DryRunStep:
    """Store `before`, and then apply `after`. Either may be None.

    With `is_context`, the object is only there because others need it.
    """

    before: KubeObject | None = field(repr=False)
    after: KubeObject | None = field(repr=False)
    is_context: bool = False


@dataclass(frozen=True, slots=True)
class DryRun:
    """One deployment to an empty cluster. Equal dry runs have equal results."""

    steps: tuple[DryRunStep, ...]
    kube_version: str = ""


class DryRunStatus(Enum):
    """How the server responded to a request."""

    REFUSED = auto()
    UNSERVED = auto()
    """It knows the API group, but not the kind in this version."""
    PRERELEASE = auto()
    """It lacks the API, which another version of Kubernetes or a feature gate may provide."""
    NO_CRD = auto()


@dataclass(frozen=True, slots=True)
class StepResult:
    """Why an object wasn't accepted. The texts are unmasked `Status` documents, or empty.

    Client-side apply is tried only if server-side apply fails, and `warnings` is its `Warning`
    header. The pod is tried only if one of them succeeds.
    """

    status: DryRunStatus = DryRunStatus.REFUSED
    server_side: str = field(default="", repr=False)
    client_side: str = field(default="", repr=False)
    warnings: str = field(default="", repr=False)
    pod: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class DryRunResult:
    """The steps that weren't accepted, by their index, and the version of the server.

    `stored` are the steps whose `before` was stored as it's written, so that they're updates.
    """

    version: str
    failures: Mapping[int, StepResult]
    stored: frozenset[int] = frozenset()


@dataclass(frozen=True, slots=True)
class Validation:
    """The result for a change. `baseline` tries the current versions of the refused objects.

    Without a `result`, `problem` says why. `has_crashed` means that the objects may be the reason.
    """

    result: DryRunResult | None = None
    baseline: DryRunResult | None = None
    problem: str = ""
    has_crashed: bool = False
    catalog_problem: str = ""
