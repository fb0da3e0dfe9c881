"""Findings: problems that a change causes, but that aren't obvious from its diff.

The checks in `kubernetes/findings/` and `terraform/plan/findings.py` produce them, and reports and
policy rules read them. For example, editing a Deployment's selector gives:

    Finding.of(Severity.FAILS, Check.IMMUTABLE_FIELD, deployment, text, field="spec.selector")

Findings are returned by the API and stored as JSON (see `server/store/codec.py` for
renames). The docstrings of `Finding`, `Severity` and the members of `Check` are published: run
`make reference` after editing them.
"""

import dataclasses
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

from foretell.frozen import replace
from foretell.model.message import Message
from foretell.prose import Mask, ObjectKey, Text

NOT_VALIDATED = "no API server validated this change"
"""The prefix of a `not-checked` message if kube-apiserver can't be downloaded or started."""
NO_SCHEMA = "no CRD in this target's planned manifests"
"""The `reason` of a `not-checked` note on a custom resource that can't be validated."""

ProblemKey = tuple[str, str, str]
"""The check, the object and the field of a finding."""


class Severity(StrEnum):
    """The severity of a finding, highest first."""

    FAILS = "fails"
    """The cluster refuses the object or its pods, or an apply fails. This blocks the change."""
    BREAKS = "breaks"
    """The cluster accepts the change, and something that worked stops working."""
    NOTE = "note"
    """A side effect or a possible problem, such as a restart of pods."""


@dataclass(frozen=True, slots=True)
class Finding(Message):
    """One problem that a change introduces. All its texts are masked.

    `object` is a title such as `Deployment/shop/web`, and `field` a path in that object. Both may
    be empty. `message` can be read without them, and has code in backticks.

    The other fields repeat those parts of the message that reports lay out themselves. `reason`
    says why a workload is down, or why no plan of this repository can check something. `validator`
    is the API server that has refused the object, and `snippet` is code to paste. `kind` and
    `name` are those of a Kubernetes `object`. `application` is set if that object belongs to
    another application than the one whose change causes the finding. A finding is `preexisting` if
    any other change of its object gets it too, such as a note on a missing CRD.
    """

    severity: Severity
    check: str  # for built-in checks, a value of `Check`
    object: str
    field: str
    message: str
    reason: str = ""
    validator: str = ""
    snippet: str = ""
    is_preexisting: bool = False
    # Not compared, because they only say where `object` is.
    kind: str = dataclasses.field(default="", compare=False)
    name: str = dataclasses.field(default="", compare=False)
    application: str = dataclasses.field(default="", compare=False)

    def __post_init__(self) -> None:
        ending = _format_ending(self.validator, self.snippet)
        self._match_strings(self.object, self.message.removesuffix(ending))

    @classmethod
    def of(  # noqa: PLR0913 (one for each field)
        cls,
        severity: Severity,
        check: str,
        about: ObjectKey | None,
        text: Text,
        *,
        field: str = "",
        reason: str = "",
        validator: str = "",
        snippet: str = "",
    ) -> Finding:
        """Return a finding, with the strings for these values."""
        return cls(
            severity,
            str(check),
            object=about.title if about else "",
            field=field,
            message=f"{text}{_format_ending(validator, snippet)}",
            reason=reason,
            validator=validator,
            snippet=snippet,
            kind=about.kind if about else "",
            name=about.name if about and about.kind else "",
            about=about,
            text=text,
        )

    @property
    def is_standing(self) -> bool:
        """Whether it's only a note about the setup, which the comment leaves out."""
        return self.is_preexisting and self.severity is Severity.NOTE

    @property
    def is_restart_note(self) -> bool:
        """Whether it only says that a workload restarts, which gets no alert."""
        return self.check == Check.RESTART and self.severity is Severity.NOTE

    def append(self, addition: Text) -> Finding:
        """Return the finding with a longer text."""
        text = self.text + addition
        message = f"{text}{_format_ending(self.validator, self.snippet)}"
        return replace(self, text=text, message=message)

    @property
    def problem_key(self) -> ProblemKey:
        """Is equal for findings about one problem, even if their severity or message differs."""
        return self.check, self.object, self.field

    def masked(self, mask: Mask) -> Finding:
        """Return the finding without secrets."""
        masked = Finding.of(
            self.severity,
            self.check,
            self.about and self.about.masked(mask),
            self.text.masked(mask),
            field=mask(self.field),
            reason=mask(self.reason),
            validator=mask(self.validator),
            snippet=mask(self.snippet),
        )
        return replace(
            masked, application=mask(self.application), is_preexisting=self.is_preexisting
        )


def _format_ending(validator: str, snippet: str) -> str:
    attribution = f" ({validator})" if validator else ""
    code_block = f"\n```\n{snippet}\n```" if snippet else ""
    return attribution + code_block


def sort_findings(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Return each finding once, the worst first. Those of one severity keep their order."""
    worst_first = list(Severity)
    unique = dict.fromkeys(findings)
    return tuple(sorted(unique, key=lambda finding: worst_first.index(finding.severity)))


# Users refer to these values in their configuration, so don't change them. A "deployer" is the Helm
# release, Argo CD Application or Flux object that applies an object.
class Check(StrEnum):
    """The name of a check.

    `make reference` generates docs/reference/findings.md from the members' docstrings. Each
    describes the problem and its consequence, and its last paragraph is the fix.
    """

    RENDER_ERROR = "render-error"
    """Your change breaks a chart, a kustomization or a manifest so that it can't be rendered with
    any values. For example, a kustomization lists a file that doesn't exist. This check applies
    only if Foretell had to [assume](reports.md#assumptions) how the files are deployed.

    Correct the error in the message. If nothing deploys these files, add their path to
    `discovery.exclude`."""
    REFUSED = "refused"
    """The Kubernetes API server or a [Kyverno policy](#kyverno-policies) rejects the object or its
    deletion. If your cluster may still accept it, for example because of a feature gate, the
    finding is only a `note`. If you tighten a Kyverno policy, existing objects that violate it get
    `breaks`.

    Correct the field or the policy that the message names."""
    REFUSED_PODS = "refused-pods"
    """The API server accepts a workload, but its pods can't start. The old pods keep running. The
    causes are:

    - Pod Security, a quota, a limit range or an admission policy rejects the pod.

    - The replicas together exceed a quota.

    - A container has `runAsNonRoot` and user 0.

    - An image name is invalid.

    It's only a `note` if the current pods have the same problem, or a mutating policy may repair
    them.

    Correct the pod template, or change the quota or policy that the message names."""
    IMMUTABLE_FIELD = "immutable-field"
    """Your change edits a field that Kubernetes can't update, such as a Deployment's
    `spec.selector`, or shrinks a PersistentVolumeClaim.

    Reverting a recent edit of the field is only a `note`, because the cluster probably rejected
    that edit. Plans on a Foretell server don't make this exception.

    Rename the object, delete it before you deploy, or have your deployer recreate it, for example
    with Flux's `force`."""
    REMOVED_API = "removed-api"
    """The object uses an API version that Kubernetes or a CRD no longer serves.

    Migrate the object to a served version. If your cluster is older than the version in the
    message, set `kubeVersion`."""
    UNKNOWN_KIND = "unknown-kind"
    """The `kind` of a custom resource looks like a typo of a known kind in the same API group, such
    as `HelmRelase`.

    Correct the spelling."""
    SEVERAL_DEFAULTS = "several-defaults"
    """Your change marks a second PriorityClass, StorageClass or IngressClass as the default. The
    API server rejects a second default PriorityClass. For the other two kinds, the newer default
    wins, and the finding is only a `note`.

    Remove the mark from the old default."""
    TOO_LARGE = "too-large"
    """A ConfigMap, a Secret or a Helm release is larger than 1 MiB. Or an object is larger than 256
    KiB, the limit of client-side apply.

    Split the object, or move its data elsewhere. For the second limit, use server-side apply."""
    MISSING_OBJECT = "missing-object"
    """An object refers to another object that won't exist, because your change deletes or renames
    it, or breaks the reference. For example, new pods don't start without their ConfigMap.

    The check covers Kubernetes' own references, Gateways, issuers, secret stores, Argo CD projects,
    Flux's sources and `dependsOn`, MetalLB pools and Traefik middlewares. If you add a reference to
    an unknown object, you usually get at most a `note`, because it may come from elsewhere.

    Correct the reference, or keep the object."""
    MISSING_KEY_OR_PORT = "missing-key-or-port"
    """A reference names a key, a variable, a port or a listener that doesn't exist, or a port with
    a different protocol. For example, a pod can't start without its ConfigMap key, and a Service
    can't reach a renamed port.

    Change the reference and its target together. If a container listens on a port that it doesn't
    declare, declare the port."""
    LOST_PERMISSIONS = "lost-permissions"
    """A workload or a ServiceAccount loses RBAC permissions that it may still need:

    - You rename a ServiceAccount, but a binding still has the old name.

    - A workload loses all of its bindings.

    - A role allows less than before, while its workload keeps the same images.

    Update the `subjects` of the bindings. If you reduced a role, check that the workload doesn't
    use the removed permissions."""
    MORE_PRIVILEGES = "more-privileges"
    """Your change gives an application more access to the cluster:

    - A role allows more than before.

    - A binding grants a role that has wildcards, reads Secrets or can raise its own permissions.

    - A pod gains privileges, capabilities or access to its host.

    - An admission webhook is added.

    Check that the application needs this access."""
    NOT_PERMITTED = "not-permitted"
    """A route won't work, or an Argo CD Application won't sync:

    - No listener of a Gateway admits the namespace or kind of a route.

    - A reference to another namespace has no ReferenceGrant.

    - An AppProject doesn't permit a repository, a namespace or a kind that its Application uses.

    Extend the listener's `allowedRoutes`, add a ReferenceGrant to the other namespace, or extend
    the AppProject."""
    DEPENDENCY_CYCLE = "dependency-cycle"
    """Flux objects depend on each other, so none of them is deployed.

    Remove one of the `dependsOn` entries."""
    WRONG_ORDER = "wrong-order"
    """An object is applied before something that it needs, so the deployment can fail:

    - A hook or an early sync wave needs a Secret, a ConfigMap, a ServiceAccount or a volume claim
    that the same deployment creates later.

    - A custom resource is applied together with the release that installs its CRD.

    In the first case, create the needed object in an earlier hook or sync wave. In the second, move
    the custom resource to a hook or to a Flux Kustomization with `dependsOn`, or set Argo CD's
    `SkipDryRunOnMissingResource=true`."""
    DELETED_SCOPE = "deleted-scope"
    """Your change deletes a Namespace or a CRD. Kubernetes then deletes all of its objects,
    including some that are still in your manifests.

    Keep the Namespace or CRD, or remove those objects too."""
    EMPTY_SELECTOR = "empty-selector"
    """A selector no longer matches anything, or the selector of a new Service misses its workload.
    Such a Service has no endpoints. The check also covers disruption budgets, network policies,
    monitors and required pod affinities.

    Change the selector and the labels together."""
    WIDER_SELECTOR = "wider-selector"
    """A Service starts to select the pods of another workload, which then receive some of its
    traffic. This often happens when you copy a Deployment and keep its labels.

    If you didn't intend this, give those pods different labels."""
    REPLICAS = "replicas"
    """Removing `replicas` can reset a workload to one pod. Setting it on a workload that has an
    autoscaler undoes the scaling on each deployment.

    To remove the field, follow the Kubernetes documentation on migrating to an autoscaler, or
    deploy when traffic is low. If the workload has an autoscaler, don't add the field."""
    AUTOSCALER = "autoscaler"
    """A workload won't be scaled as intended:

    - An autoscaler scales on utilization, but a container has no resource request to measure it
    against.

    - Two autoscalers scale the same workload.

    - A workload loses its autoscaler, and stays at its current number of pods.

    Add the request, remove the second autoscaler, or set `replicas`, respectively."""
    DISRUPTION_BUDGET = "disruption-budget"
    """PodDisruptionBudgets don't allow any pod of a workload to be evicted, so draining a node
    hangs.

    Add a replica, relax the budget, or make sure that only one budget selects the pods."""
    NETWORK_POLICY = "network-policy"
    """A NetworkPolicy may block traffic that works today:

    - Pods get their first ingress policy, which blocks everything that it doesn't allow.

    - Pods lose a policy.

    - Pods move to a port that no policy allows.

    - The egress policies of pods don't allow DNS.

    Check that a rule allows all the traffic that the pods need, including UDP port 53."""
    LOST_ADDRESS = "lost-address"
    """A Service is no longer a `LoadBalancer` or `NodePort`, or a `LoadBalancer` Service is renamed
    and can get a new address. Clients outside the cluster can't connect to the old address.

    Move the clients to another address first."""
    EXPOSED = "exposed"
    """A Service becomes a `LoadBalancer` or `NodePort`, stops being internal, or loses its source
    ranges.

    Check who gets access, and restrict it if you didn't intend that."""
    DUPLICATE_PORT = "duplicate-port"
    """Two containers in a pod declare the same port. They share a network, so only one can listen
    on it.

    Move one container to another port."""
    DUPLICATE_ROUTE = "duplicate-route"
    """Two Ingresses of the same class have the same host and path, so they compete for the same
    requests.

    Remove the route from one of them."""
    WRONG_UNIT = "wrong-unit"
    """A quantity is valid, but almost certainly has the wrong unit. For example, `512m` of memory
    is half a byte.

    Correct the unit, in this case to `512Mi`."""
    TRAILING_NEWLINE = "trailing-newline"
    """A one-line value in a Secret ends with a newline, which becomes part of the password.

    Encode the value again without the newline, for example with `echo -n`."""
    INVALID_QUERY = "invalid-query"
    """The query of an alerting or recording rule isn't valid PromQL. Prometheus then loads none of
    the rules in that object.

    Correct the query."""
    INVALID_FILE = "invalid-file"
    """A YAML, TOML, JSON or Python file in a ConfigMap has a new syntax error. For JSON and Python,
    the finding is only a `note`, because your application may accept more syntax, such as comments.

    Correct the syntax of the file."""
    SHARED_CLAIM = "shared-claim"
    """Several pods of a Deployment share a volume claim that only one node can mount, so a pod on
    another node can't start. This also affects a single replica during a rolling update.

    Use a `ReadWriteMany` claim, or a StatefulSet."""
    RESTART = "restart"
    """The pods of a workload are replaced, because their template changes.

    None needed. Merge when a restart is acceptable."""
    NO_RESTART = "no-restart"
    """Your change doesn't reach the running pods:

    - A ConfigMap or Secret changes, but the pod template that uses it stays the same.

    - The pod template changes, but the workload is paused, has the `OnDelete` strategy, or has a
      `partition` that excludes all pods.

    Restart the pods yourself. For a ConfigMap or Secret, you can instead add its checksum to the
    pod template."""
    DOWNTIME = "downtime"
    """A workload becomes unavailable. Either all of its pods stop before a new one is ready, or
    it's scaled to 0 or suspended.

    Use a rolling update with several pods, or deploy when downtime is acceptable."""
    RECREATED = "recreated"
    """An object that stores data is deleted and created again, and can lose its data. For example,
    a volume claim moves to another application. The check also reports a renamed StatefulSet, which
    starts with new, empty claims.

    Protect the object from deletion, and deploy that change first. Use `prune: disabled` for Flux,
    `helm.sh/resource-policy: keep` for Helm, or `Prune=false,Delete=false` for Argo CD."""
    LOST_DATA = "lost-data"
    """A volume claim is deleted, or an `emptyDir` replaces it. Or Terraform destroys or replaces a
    database, a bucket, a disk or a key.

    If you intend this, back up the data first."""
    SEVERAL_OWNERS = "several-owners"
    """Two applications deploy the same object, and overwrite each other. Or the object moves to
    another Helm release, for example after a rename, which Helm rejects with "invalid ownership
    metadata". If only the cluster's export shows the other owner, the finding is a `note`.

    Remove the object from one application. To move it, uninstall the old release first, or let the
    new release take ownership."""
    MANUAL_EDIT = "manual-edit"
    """According to the cluster's [export](../guides/exports.md#find-manual-edits), somebody else
    has set a field that the deployment changes. The deployment undoes that edit. With server-side
    apply, Helm 4 and kubectl fail instead, unless they get `--force-conflicts`.

    To keep the edit, copy it to your manifests. If a controller sets the field, remove it from
    them."""
    UNKNOWN_VALUES = "unknown-values"
    """You add a Helm value that no template reads, or a chart's new version no longer has a value
    that you set.

    Check the value's spelling and indentation, or look for its replacement in the chart's upgrade
    notes."""
    REPEATED_KEY = "repeated-key"
    """A values file, or a YAML file in a ConfigMap, has the same key twice. The second entry
    replaces the first completely.

    Merge the two entries."""
    LARGE_NUMBER = "large-number"
    """Helm prints a large number such as `2097152` as `2.097152e+06` in a ConfigMap, an argument,
    an environment variable or an annotation. Few applications can read that as an integer.

    Quote the value, or use `int64` in the template."""
    ASKS_CLUSTER = "asks-cluster"
    """A chart starts to use `lookup` or `.Capabilities.APIVersions`. The results depend on your
    cluster, so the chart may deploy different objects than the plan shows.

    Review the templates that use these features."""
    NAME_COLLISION = "name-collision"
    """Terraform creates an object whose name is already taken, so the apply fails halfway. For
    example, a resource with `create_before_destroy` is replaced, but keeps its name.

    Give the new object a different name, or use `name_prefix`."""
    DELETION_PROTECTION = "deletion-protection"
    """Terraform destroys or replaces an object that is protected from deletion or needs a final
    snapshot, so the apply fails. Turning off the protection in the same change doesn't help.

    If you intend to delete the object, turn off the protection or name the final snapshot, and
    apply that change first."""
    MISSING_MOVED = "missing-moved"
    """Terraform destroys an object and creates an identical one at another address. You probably
    renamed a resource or a module.

    Add the `moved` block that the finding shows."""
    LOST_PREVENT_DESTROY = "lost-prevent-destroy"
    """A resource loses its `prevent_destroy` protection, for example because you delete its block.
    The finding is only a `note` unless the plan destroys the resource.

    Restore `prevent_destroy`. To stop managing the object without destroying it, use a `removed`
    block with `lifecycle { destroy = false }`."""
    POLICY_NOT_EVALUATED = "policy-not-evaluated"
    """An enforced admission policy may apply to your change, but Foretell [couldn't evaluate
    it](#policies-that-arent-evaluated). The cluster may reject the change, so its risk is `review`
    instead of `routine`.

    Check the change against the policies that the message names. To accept the risk for all
    changes, [turn off this check](#change-a-severity-or-turn-off-a-check)."""
    NOT_CHECKED = "not-checked"
    """Foretell couldn't check an object, so it may have missed a problem. For example, the object
    is encrypted, its CRD is missing, or kube-apiserver isn't available. If the API server or the
    Kyverno CLI crashes twice, this finding has the severity `fails`.

    Review the object yourself. For a missing CRD, you can [provide its
    schema](#custom-resources)."""
