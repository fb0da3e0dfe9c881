"""The input for planning a commit."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from foretell.discovery.ambiguities import Ambiguity
from foretell.discovery.proposals import PathProposal
from foretell.discovery.repository import RepositoryOrigin
from foretell.engine.store.planned import PlanInputs
from foretell.errors import InvalidRequest
from foretell.inventory.load.read import PackedDiscovery
from foretell.inventory.load.schema import AppPathModel, DiscoveryModel
from foretell.model.approvers import ApproverRule
from foretell.model.context import Checkout
from foretell.model.diagnostic import Assumption
from foretell.model.inventory import CompareSettings, Policy
from foretell.system.reads import Changes


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedChange:
    """The deployments to plan for a change, and the settings and policies that apply to it.

    `local.py` and `pull_request.py` build it. Settings come from the base revision, so that a
    change can't exclude or ignore itself. `local.py` has exceptions for new and uncommitted files.

    Attributes:
        changes: The directories of both checkouts, and the files that differ between them.
        inventory_paths: The path of `foretell.yaml` in the head, followed by the base's path if
            that differs. They are relative to the repository, and may not exist.
        workspace: The workspace's slug.
        all_inputs: The input of each deployment that either revision has.
        head_policies: The policies that apply after the merge, if a pull request changes them.
        approvers: The approver rules of both revisions of a pull request.
        inventory_changes: A line for each change that a pull request makes to the inventory.
        warnings: Warnings about a pull request's inventory, for the log.
        is_discovered: Whether discovery guessed the targets, because no inventory lists them.
            Only then are `assumptions`, `proposals` and `guessed_defaults` filled. Their keys are
            resource identifiers.
        ambiguities: The uncertain guesses that concern a changed file.
        assumptions: The assumption for each target whose deployer or values weren't found.
        proposals: For each target, the `discovery.apps` entry that would confirm it.
        guessed_defaults: For each target that is guessed to use a chart's default values, the
            chart's other targets.
    """

    base: Checkout
    head: Checkout
    changes: Changes
    origin: RepositoryOrigin
    inventory_paths: Sequence[str]
    workspace: str
    all_inputs: Sequence[PlanInputs]
    packed_discovery: PackedDiscovery
    compare: CompareSettings
    policies: Sequence[Policy]

    head_policies: Sequence[Policy] = ()
    approvers: tuple[ApproverRule, ...] = ()
    inventory_changes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()

    is_discovered: bool
    ambiguities: Sequence[Ambiguity]
    assumptions: Mapping[str, Assumption]
    proposals: Mapping[str, PathProposal]
    guessed_defaults: Mapping[str, frozenset[str]]

    @property
    def discovery(self) -> DiscoveryModel:
        """The `discovery` settings, without `overrides`."""
        return self.packed_discovery.unpack()

    @property
    def listed_apps(self) -> Mapping[str, AppPathModel]:
        """The entries of `discovery.apps.paths`, by path or glob."""
        apps = self.discovery.apps
        return apps.paths if apps and apps.paths else {}

    @property
    def undeployed_globs(self) -> Sequence[str]:
        """`discovery.exclude`, plus the path of each `discovery.apps` entry with no environment."""
        paths = [path.strip("/") for path, app in self.listed_apps.items() if not app.environments]
        return [*self.discovery.exclude, *paths]

    @property
    def tag(self) -> str:
        """The version to plan. Uncommitted files reuse the base's, so the tag causes no diff."""
        return self.head.revision or self.base.revision

    def select_deployments(self, slug: str) -> tuple[list[PlanInputs], list[PlanInputs]]:
        """Return the inputs of the deployment `slug`, or of all if it's "", and the others.

        Raises InvalidRequest if there is no such deployment.
        """
        selected = []
        others = []
        for inputs in self.all_inputs:
            if slug in ("", inputs.deployment.slug):
                selected.append(inputs)
            else:
                others.append(inputs)

        if slug and not selected:
            available = ", ".join(inputs.deployment.slug for inputs in others) or "none"
            raise InvalidRequest(f"the inventory has no deployment {slug!r} (it has: {available})")
        return selected, others

    def get_inputs(self, slug: str) -> PlanInputs:
        """Return the inputs of the deployment `slug`, which must exist."""
        return next(inputs for inputs in self.all_inputs if inputs.deployment.slug == slug)
