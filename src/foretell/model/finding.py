"""Findings: problems that a change causes, but that aren't obvious from its diff.

The checks in `kubernetes/findings/` and `terraform/plan/findings.py` produce them, and reports and
policy rules read them. For example, editing a Deployment's selector gives:

    Finding(Severity.FAILS, Check.IMMUTABLE_FIELD, "Deployment/shop/web", "spec.selector", message)

Findings are returned by the API and stored as JSON (see `server/store/stored_names.py` for
renames). The docstrings of `Finding`, `Severity` and the members of `Check` are published: run
`make reference` after editing them.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

NOT_VALIDATED = "no API server validated this change"
"""The prefix of a `not-checked` message if kube-apiserver can't be downloaded or started."""


class Severity(StrEnum):
    """How bad a finding is, the worst first."""

    FAILS = "fails"
    """The cluster refuses the object or its pods, or an apply fails. This blocks the change."""
    BREAKS = "breaks"
    """The cluster accepts the change, and something that worked stops working."""
    NOTE = "note"
    """A side effect or a possible problem, such as a restart of pods."""


@dataclass(frozen=True, slots=True)
class Finding:
    """One problem that a change introduces. All its texts are masked.

    `object` is a title such as `Deployment/shop/web`, and `field` a path in that object. Both may
    be empty. `message` can be read without them, and has code in backticks.

    The other fields repeat those parts of the message that reports lay out themselves. `reason`
    says why a workload is down, or why no plan of this repository can check something. `validator`
    is the API server that has refused the object, and `snippet` is code to paste.
    """

    severity: Severity
    check: str  # for built-in checks, a value of `Check`
    object: str
    field: str
    message: str
    reason: str = ""
    validator: str = ""
    snippet: str = ""

    @property
    def statement(self) -> str:
        """The message without the validator and the snippet."""
        return self.message.removesuffix(format_message_ending(self.validator, self.snippet))


def format_message_ending(validator: str = "", snippet: str = "") -> str:
    """Return the suffix that checks append to a message, and that `Finding.statement` removes.

    >>> format_message_ending(validator="kube-apiserver 1.31")
    ' (kube-apiserver 1.31)'
    """
    attribution = f" ({validator})" if validator else ""
    code_block = f"\n```\n{snippet}\n```" if snippet else ""
    return attribution + code_block


@dataclass(frozen=True, slots=True)
class Amendment:
    """An instruction to replace a finding when its cluster is planned again.

    `planning/reverts.py` creates one if a change restores an earlier value of an immutable field.
    The cluster probably never accepted the value in between, so the failure becomes a note.

    Attributes:
        identifier: The `Resource.identifier` of the cluster or application that has the finding.
    """

    identifier: str
    finding: Finding
    replacement: Finding


def sort_findings(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Return each finding once, the worst first. Those of one severity keep their order."""
    worst_first = list(Severity)
    unique = dict.fromkeys(findings)
    return tuple(sorted(unique, key=lambda finding: worst_first.index(finding.severity)))


def is_preexisting_limit(finding: Finding) -> bool:
    """Return whether a check was skipped for a lasting reason, such as a CRD that isn't in git.

    These `not-checked` notes have a `reason`. One about a transient failure, such as a
    kube-apiserver that didn't start, has none.
    """
    is_note = finding.check == Check.NOT_CHECKED and finding.severity is Severity.NOTE
    return is_note and bool(finding.reason)


# Users refer to these values in their configuration, so don't change them. A "deployer" is the Helm
# release, Argo CD Application or Flux object that applies an object.
class Check(StrEnum):
    """The name of a check. Its docstring tells users what to do, in docs/reference/findings.md."""

    RENDER_ERROR = "render-error"
    """The change breaks a source whose deployer is unknown, in a way that no deployer could
    repair. For example, a kustomization lists a file that doesn't exist. Fix the error. If nothing
    deploys the source, list its path under `discovery.apps` with no environments."""
    REFUSED = "refused"
    """The API server refuses the object. Correct the field that the message names. If a feature
    gate could allow the field, that's a `note`."""
    REFUSED_PODS = "refused-pods"
    """The API server accepts the workload, but refuses its pods, for example because of Pod
    Security, a quota, a limit range or an admission policy. Running pods stay, and new ones don't
    start. It's a `note` if the current pods have the same problem, or if a mutating policy of
    Kyverno or Gatekeeper may repair them. This also covers replicas that exceed a quota together,
    `runAsNonRoot` with user 0, and an invalid image name."""
    IMMUTABLE_FIELD = "immutable-field"
    """The update changes a field that Kubernetes can't update. Give the object a new name, delete
    it first, or let the deployer recreate it, for example with Flux's `force`. Hooks are recreated
    anyway. It's a `note` if the field gets back a value that it had in one of the last 20 commits
    of the target branch, because the cluster has probably refused the change in between. A server
    doesn't look for that."""
    REMOVED_API = "removed-api"
    """The object uses an API version that Kubernetes or a CRD no longer serves. Migrate the object,
    or set `kubeVersion` if your cluster is older."""
    UNKNOWN_KIND = "unknown-kind"
    """A custom kind is almost a known one of its API group, such as `HelmRelase`. Correct it."""
    SEVERAL_DEFAULTS = "several-defaults"
    """A second PriorityClass, StorageClass or IngressClass becomes the default. Unmark the old
    one."""
    TOO_LARGE = "too-large"
    """A ConfigMap, a Secret or a Helm release exceeds 1 MiB: split it, or move the data elsewhere.
    Or an object exceeds the 256 KiB of client-side apply: use server-side apply."""
    MISSING_OBJECT = "missing-object"
    """An object refers to one that the change deletes or renames. Or a reference changes from a
    known object to an unknown one. Correct the reference, or keep the object. This covers
    misspelled namespaces, ConfigMaps, Secrets, ServiceAccounts, claims, Services, scale targets,
    roles, classes, webhooks, Gateways, issuers, secret stores, Argo CD projects, and Flux's sources
    and `dependsOn`. A removed Service's host name in a container or a ConfigMap is a `note`.
    So is a new reference to an unknown object, if the manifests have others of its kind. MetalLB's
    pools and Traefik's middlewares also count in annotations."""
    MISSING_KEY_OR_PORT = "missing-key-or-port"
    """A reference needs a key, a variable, a port or a listener that its object doesn't have, or a
    port's protocol differs. Change both sides together. If a container listens on a port that it
    doesn't declare, declare it."""
    LOST_PERMISSIONS = "lost-permissions"
    """A ServiceAccount is renamed, but a binding still names the old one. Or a workload loses all
    its bindings. Update their `subjects`. Or a role allows less, while the workload keeps its
    images."""
    MORE_PRIVILEGES = "more-privileges"
    """A role allows more, or a binding grants a role that has wildcards, reads Secrets or can raise
    its own rights. Or a pod gets privileges, capabilities or access to its host, or there is a new
    admission webhook. Check that the application needs it."""
    NOT_PERMITTED = "not-permitted"
    """A Gateway doesn't admit a route's namespace or kind: extend the listener. Or a
    reference to another namespace has no ReferenceGrant: add one there. Or an AppProject doesn't
    permit a repository, a namespace or a kind of its Application: extend the project."""
    DEPENDENCY_CYCLE = "dependency-cycle"
    """Flux objects wait for each other, so none is deployed. Remove one entry of `dependsOn`."""
    WRONG_ORDER = "wrong-order"
    """A hook or an early sync wave needs a Secret, a ConfigMap, an account or a claim that the same
    deployment creates later: create that earlier. Or a custom resource is applied together with the
    release that installs its CRD: move it to a Kustomization with `dependsOn`, or to a hook, or set
    Argo CD's `SkipDryRunOnMissingResource=true`."""
    DELETED_SCOPE = "deleted-scope"
    """The change deletes a Namespace or a CRD, which deletes objects that the manifests still have.
    Keep it, or remove them too."""
    EMPTY_SELECTOR = "empty-selector"
    """The selector of a Service, a disruption budget, a network policy, a monitor or a required pod
    affinity no longer matches anything, or a new Service misses its workload. Change the selector
    and the labels together."""
    WIDER_SELECTOR = "wider-selector"
    """A Service starts to select the pods of another workload. If they shouldn't get its traffic,
    give them other labels."""
    REPLICAS = "replicas"
    """Removing `replicas` can reset a workload to one pod. Follow Kubernetes' steps to migrate to
    an autoscaler, or choose a quiet time. Setting it next to an autoscaler undoes the scaling:
    leave it out."""
    AUTOSCALER = "autoscaler"
    """An autoscaler measures a utilization, but a container has no request: add one. Or two
    autoscalers scale the same workload: remove one. Or a workload loses its autoscaler: set
    `replicas`."""
    DISRUPTION_BUDGET = "disruption-budget"
    """No pod of a workload can be evicted, so draining a node hangs. Add a replica, relax the
    budget, or let only one budget select the pods."""
    NETWORK_POLICY = "network-policy"
    """Pods get their first ingress policy, lose a policy, or move to a port that none allows. Or
    their egress policies don't allow DNS. Check that all needed traffic has a rule, including UDP
    port 53."""
    LOST_ADDRESS = "lost-address"
    """A Service stops being a `LoadBalancer` or `NodePort`, or a load balancer is renamed. Move its
    clients first."""
    EXPOSED = "exposed"
    """A Service becomes a `LoadBalancer` or `NodePort`, stops being internal, or loses its source
    ranges. Or Terraform opens a port other than 80 and 443 to the internet, makes a bucket or a
    database public, or lets a policy allow all actions or principals. Check who can reach it."""
    DUPLICATE_PORT = "duplicate-port"
    """Two containers of a pod declare the same port. Move one."""
    DUPLICATE_ROUTE = "duplicate-route"
    """Two Ingresses of one class have the same host and path. Remove one."""
    WRONG_UNIT = "wrong-unit"
    """A quantity is valid but absurd. `512m` of memory is half a byte: write `512Mi`."""
    TRAILING_NEWLINE = "trailing-newline"
    """A one-line value of a Secret ends with a newline, which becomes part of the password. Encode
    it with `echo -n`."""
    INVALID_QUERY = "invalid-query"
    """The query of an alerting or recording rule isn't valid PromQL. Prometheus then loads no rule
    of that object. It's a `note` in a ConfigMap, or if another dialect may accept it."""
    INVALID_FILE = "invalid-file"
    """A YAML, TOML, JSON or Python file in a ConfigMap parsed before, and no longer does. The last
    two are a `note`, because your program may accept more, such as comments."""
    SHARED_CLAIM = "shared-claim"
    """A Deployment has several pods, at least during a rolling update, and a claim that only one
    node can mount. Use `ReadWriteMany`, or a StatefulSet."""
    RESTART = "restart"
    """The workload's pods are replaced, because its template changes or Reloader watches its
    changed configuration. Nothing to do, if the time suits you."""
    NO_RESTART = "no-restart"
    """A ConfigMap or Secret changes, but a workload that uses it keeps running. Put a checksum into
    its pod template, or restart it yourself. The same goes for a new template of a workload that is
    paused, has the strategy `OnDelete`, or a `partition` that excludes all pods."""
    DOWNTIME = "downtime"
    """All pods of the workload stop before a new one is ready. Choose a quiet time, or use a
    rolling update with several pods. This also reports a workload that is scaled to 0 or
    suspended."""
    RECREATED = "recreated"
    """The deployer deletes an object that has data, and creates it again, for example because it
    moves to another application. Protect it from deletion in an earlier commit. A renamed
    StatefulSet gets new claims too."""
    LOST_DATA = "lost-data"
    """A claim is deleted, or an `emptyDir` replaces it. Or Terraform destroys or replaces a
    database, a bucket, a disk or a key. Back the data up first."""
    SEVERAL_OWNERS = "several-owners"
    """Two applications deploy the same object, and overwrite each other. Remove it from one.
    Or an object gets another Helm release, for example because its release is renamed, and Helm
    refuses it with "invalid ownership metadata". Uninstall the old release first, or let the new
    one take ownership."""
    UNKNOWN_VALUES = "unknown-values"
    """You set a Helm value that the old chart's `values.yaml` has, and the new one's doesn't. It
    probably has no effect any more: read the chart's upgrade notes. Or no template reads a value
    that you add: check its spelling and its indentation."""
    REPEATED_KEY = "repeated-key"
    """A values file, or a YAML file in a ConfigMap, has a key twice. The second replaces all of the
    first. Merge them."""
    LARGE_NUMBER = "large-number"
    """Helm prints a number such as `2097152` as `2.097152e+06`, in a ConfigMap, an argument, a
    variable or an annotation. Quote the value, or use `int64` in the template."""
    ASKS_CLUSTER = "asks-cluster"
    """A chart has a new use of `lookup` or `.Capabilities.APIVersions`, so it may deploy other
    objects than the plan shows. Read its templates."""
    NAME_COLLISION = "name-collision"
    """Terraform creates an object while another one has its name, so the apply fails halfway. With
    `create_before_destroy`, change the name too, or use `name_prefix`."""
    DELETION_PROTECTION = "deletion-protection"
    """Terraform destroys or replaces an object that refuses to be deleted. If you mean to, turn the
    protection off, or name the final snapshot, and apply that first."""
    MISSING_MOVED = "missing-moved"
    """Terraform destroys an object, and creates the same one at another address. Add the `moved`
    block that the finding shows."""
    LOST_PREVENT_DESTROY = "lost-prevent-destroy"
    """A resource loses its `prevent_destroy`, as it does when its block is deleted. That's a `note`
    unless the plan destroys it. To keep the object, use a `removed` block instead."""
    NOT_CHECKED = "not-checked"
    """Foretell couldn't check something, and says why. Review it yourself. Often, the object's CRD
    isn't in the rendered manifests, the object is encrypted or has a placeholder, or kube-apiserver
    is missing. If the API server crashes twice on a change, this finding has the severity
    `fails`."""
