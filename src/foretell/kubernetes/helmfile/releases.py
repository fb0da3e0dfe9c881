"""The releases that one environment of a helmfile has in one revision."""

from collections.abc import Collection, Mapping, Sequence
from typing import Any, Self

from msgspec import field

from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.deployers.releases import DeployerRules, ReleaseObjects
from foretell.kubernetes.helmfile.placeholders import HiddenUse
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import DeploySpec
from foretell.prose import ObjectKey
from foretell.reasons import Reason

NO_RELEASE = RenderProblem(
    "helmfile finds no release in this environment: check `environment`", Reason.MISSING_SETTING
)


class UnevaluatedStep(Frozen):
    """A step of the real deployment that a plan can't evaluate, such as a hook.

    Attributes:
        problem: Its fingerprint covers the step's settings, so that an edit of them is noticed.
        paths: The repository paths that the step may read.
    """

    problem: RenderProblem
    paths: tuple[str, ...] = ()


class HelmfileRelease(Frozen):
    """A release that helmfile installs or uninstalls.

    Attributes:
        deployer: A made-up object that represents the release, as a HelmRelease does for Flux.
        spec: The chart to render, or the reason why there is none. None for `installed: false`.
        settings: Its fields and merged values, for the report.
    """

    deployer: RenderedObject
    kube_context: str
    deployer_rules: DeployerRules
    spec: DeploySpec | UnevaluatedStep | None = None
    settings: NoRepr[Mapping[str, Any]] = field(default_factory=dict)
    unevaluated_steps: tuple[UnevaluatedStep, ...] = ()

    @property
    def key(self) -> tuple[str, ObjectKey]:
        """Identifies the release in both revisions."""
        return self.kube_context, self.deployer.object_key

    @property
    def rules(self) -> ReleaseObjects:
        """How its objects are deployed."""
        key = self.deployer.object_key
        return ReleaseObjects(
            self.deployer_rules, helm_release=(key.namespace, key.name), deployer=key
        )

    def abandon(self) -> Self:
        """Return the release as one that helmfile leaves in the cluster."""
        deployer_rules = replace(
            self.deployer_rules, no_cascade="helmfile no longer manages its release"
        )
        return replace(self, deployer_rules=deployer_rules, unevaluated_steps=())


class ReleaseSet(Frozen):
    """The result of evaluating a helmfile.

    Attributes:
        unevaluated_steps: The steps that belong to no single release.
        opened: The repository paths that the result depends on.
        features: The features in use that a plan doesn't evaluate, such as `requiredEnv`.
        failure: Why helmfile couldn't compute the releases.
        lacks_state_value: That failure is about a state value, which a pipeline may pass.
        switches: The state values that have a placeholder, which a template may test.
        state_values: The content of the files with state values, for masking.
        is_version_0: The helmfile has templates that only helmfile 0.x evaluates.
    """

    releases: Sequence[HelmfileRelease] = ()
    unevaluated_steps: Sequence[UnevaluatedStep] = ()
    opened: frozenset[str] = frozenset()
    features: frozenset[str] = frozenset()
    failure: RenderProblem | None = None
    lacks_state_value: bool = False
    hidden_uses: NoRepr[frozenset[HiddenUse]] = frozenset()
    switches: Collection[str] = ()
    state_values: NoRepr[Sequence[Any]] = ()
    is_version_0: bool = False
