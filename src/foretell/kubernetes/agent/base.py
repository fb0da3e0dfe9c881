"""The base classes of the agents that plan Kubernetes objects.

An agent plans one target, such as `web` on `prod-eu`, by comparing its current and its proposed
side. Choose a base class by how much control the agent needs:

- `ManifestAgent` does everything except rendering. See docs/guides/write-an-agent.md.
- `KubernetesAgent` leaves rendering and comparing to its subclass. `source_agents/` extends it to
  follow Flux and Argo CD objects.
- An agent with its own order of steps, like `argo-cd`, calls `compare_manifests` directly.
"""

from abc import abstractmethod
from collections.abc import Sequence

from pydantic import BaseModel

from foretell.engine.agent.config import ConfigReader
from foretell.engine.agent.deployed_secrets import list_replaced_secrets, mask_current_secrets
from foretell.engine.agent.errors import limit_attempts, mask_errors, reject_unreachable_hosts
from foretell.engine.agent.interface import Agent, AgentTools
from foretell.engine.agent.repository import fetch_revisions
from foretell.engine.targets.snapshots import (
    RECORD_COMMIT_HINT,
    REPLACE_RECORD_HINT,
    borrow_settings,
)
from foretell.errors import AgentRejected, AmbiguousYaml, RevisionNotFound
from foretell.frozen import replace
from foretell.inventory.secrets import MaskedSecret, ResolvedValue
from foretell.inventory.validation import FieldError
from foretell.kubernetes.agent.compare import compare_target
from foretell.kubernetes.agent.manifests import MANIFEST, UNKNOWN_BASE_HINT, DiffConfig, Manifests
from foretell.kubernetes.agent.sides import ConfiguredSide, ConfiguredSides
from foretell.model.diagnostic import Diagnostic, describe_new_errors
from foretell.model.inputs.context import ComparisonMode, Side, Version
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.revision import is_plain_commit, is_same_commit
from foretell.model.plan import JsonObject
from foretell.model.results.result import Done, KindResult, Outcome, require_proof_of_no_changes
from foretell.model.status.state import TEMPORARY_REASONS
from foretell.reasons import Reason
from foretell.secrets.common_values import is_common_value
from foretell.system.checkout_provider import CheckoutProvider
from foretell.system.clock import PhaseTimer
from foretell.system.memory_cache import await_both_sides
from foretell.system.target_secrets import exempt_request_values
from foretell.text.version_labels import abbreviate_version

BASE_ERROR_PREFIX = "the current side: "
UNAFFECTED = Done(
    (KindResult(MANIFEST, current="", proposed="", has_changes=False),),
    is_affected=False,
    changed_files=(),
)
"""The outcome for a target whose inputs are proven to be unchanged."""


class KubernetesAgent[C: BaseModel](Agent):
    """Resolves an agent's config, chooses the baseline, and limits retries.

    A subclass sets `type`, `config_reader` and `subject`, and implements `diff_sides`.

    Attributes:
        subject: Names the source in messages, as in "the chart renders no objects".
        unknown_current_hint: Advice for the warning that the deployed version is unknown.
    """

    config_reader: ConfigReader[C]
    subject: str
    unknown_current_hint = UNKNOWN_BASE_HINT

    def __init__(self, tools: AgentTools) -> None:
        self.tools = tools
        self.connection_keys = self.config_reader.connection_keys
        if self.unrecorded_keys is None and not self.connection_keys:
            self.unrecorded_keys = frozenset()  # it gets only placeholders, and no credential
        self.checkouts = CheckoutProvider(tools.settings, is_one_run=tools.is_one_run)

    @abstractmethod
    async def diff_sides(self, sides: ConfiguredSides[C]) -> Done:
        """Render and compare both sides. Raises AgentRejected or AgentUnavailable."""

    def find_config_errors(self, config: JsonObject, *, partial: bool) -> Sequence[FieldError]:
        """Return the errors in a config whose templates aren't rendered yet."""
        return self.config_reader.find_errors(config, partial=partial)

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        """Render and compare both sides in one call."""
        exempt_request_values(context)
        is_local = self.tools.settings.is_local
        with (
            limit_attempts(context.attempt, is_local=is_local),
            reject_unreachable_hosts(is_local),
        ):
            with mask_errors():
                context = await fetch_revisions(context, self.checkouts, self.tools)
            if context.current is None or context.mode is ComparisonMode.REVISIONS:
                return await self._configure_and_diff(context)
            if not context.current.is_merge_base:
                return await self._plan_against_record(context, context.current.version)
            return await self._plan_against_merge_base(context, context.current.version.tag)

    async def _plan_against_record(self, context: DispatchContext, recorded: Version) -> Done:
        """Plan against the deployed version. If only that one fails, the changes are unknown."""
        if context.proposed is None or self.tools.settings.is_local:
            return await self._configure_and_diff(context)

        try:
            with limit_attempts(context.attempt, is_local=False):  # an old URL may be gone for good
                return await self._configure_and_diff(context)
        except AgentRejected as error:
            cause = error.cause.rstrip(".")
            outage = cause if error.reason in TEMPORARY_REASONS else None
            if outage:
                advice = "Plan again later, or replace the record if its URL is gone"
            elif isinstance(error, RevisionNotFound) and recorded.tag in cause:
                advice = RECORD_COMMIT_HINT
            else:
                advice = REPLACE_RECORD_HINT

        # This raises again if the proposed side has an error, and else gives the rules its objects.
        done = await self._configure_and_diff(replace(context, current=None))
        detail = (
            f"the recorded version {abbreviate_version(recorded.tag)} can't be rendered. {advice}. "
            f"The error is: {cause}"
        )
        done = _make_changes_unknown(done, Diagnostic(Reason.UNUSABLE_RECORD, detail))
        return replace(done, outage=outage)

    async def _plan_against_merge_base(self, context: DispatchContext, merge_base: str) -> Done:
        """Plan a target without a record. If the merge base is no baseline, all objects are new.

        It's a baseline if the version is just the pull request's commit, or if the target renders
        that repository. Only the render shows the latter, because the URL may be a secret.
        """
        github = context.github
        assert github is not None, "only a pull request has a merge base"
        is_commit = is_plain_commit(context.side, github)

        cause = None
        try:
            done = await self._configure_and_diff(context)
            if is_commit or done.compared.current_commit == merge_base:
                return done
        except AgentRejected as error:
            cause = error.cause

        # This raises again if the proposed side has an error.
        done = await self._configure_and_diff(replace(context, current=None))
        if cause and (is_commit or is_same_commit(done.compared.proposed_commit, github.sha)):
            detail = f"the target branch can't be rendered: {cause}"
            return _make_changes_unknown(done, Diagnostic(Reason.OLD_ERROR, detail))
        return done

    async def _configure_sides(self, context: DispatchContext) -> ConfiguredSides[C]:
        phases = PhaseTimer(self.tools.clock)
        phases.begin("config")
        base = head = None
        today = ResolvedValue({})
        if context.proposed:
            today = await self._resolve_config(context.proposed, context)
            head = self._read_config(today, context.proposed, context)
        if context.current:
            with mask_errors(prefix=BASE_ERROR_PREFIX):
                resolved = await self._resolve_config(context.current, context)
                if context.mode is ComparisonMode.VERSIONS:
                    resolved = _borrow_from_today(resolved, today, context.current.borrowed_keys)
                base = self._read_config(resolved, context.current, context)
        return ConfiguredSides(base, head, context, phases)

    async def _configure_and_diff(self, context: DispatchContext) -> Done:
        sides = await self._configure_sides(context)

        sides.phases.begin("render")
        diff = await self._diff_or_report_unknown(sides)
        diff = require_proof_of_no_changes(_fail_on_new_errors(diff))
        return replace(diff, phases=sides.phases.list_phases())

    async def _diff_or_report_unknown(self, sides: ConfiguredSides[C]) -> Done:
        """Call `diff_sides`. Ambiguous YAML may still deploy, so report it as Unknown."""
        try:
            with mask_errors():
                return await self.diff_sides(sides)
        except AgentRejected as error:
            if error.reason != AmbiguousYaml.reason:
                raise
            unknown = KindResult(MANIFEST, current="", proposed="", has_changes=None)
            return Done((unknown,), diagnostics=(Diagnostic(Reason.MALFORMED_YAML, error.message),))

    async def _resolve_config(self, side: Side, context: DispatchContext) -> ResolvedValue:
        return await self.config_reader.resolve(side, self.tools, context.workspace_id)

    def _read_config(
        self, resolved: ResolvedValue, side: Side, context: DispatchContext
    ) -> ConfiguredSide[C]:
        config = self.config_reader.read(resolved.value)
        return ConfiguredSide(config, side, context, resolved.secrets, resolved.placeholders)


class ManifestAgent[C: BaseModel](KubernetesAgent[C]):
    """An agent that renders each side as a stream of manifests. A subclass implements `render`."""

    @abstractmethod
    async def render(self, side: ConfiguredSide[C]) -> Manifests:
        """Render one side. Many targets may call this concurrently with the same config.

        Raises AgentRejected if trying again doesn't help, else AgentUnavailable.
        """

    async def read_deployed(self, side: ConfiguredSide[C]) -> Manifests | None:
        """Return the target's live manifests, or None if unknown. `side` is the proposed side.

        Called only if no current version is recorded and no base revision is given.
        """
        return None

    async def diff_sides(self, sides: ConfiguredSides[C]) -> Done:
        """Render both sides, and compare them."""
        base, head = await await_both_sides(
            self._render_base(sides.base, sides.head),
            self._render_head(sides.head),
        )
        sides.phases.begin("compare")
        return await self.compare_sides(base, head, sides.dispatch, sides.placeholders)

    async def compare_sides(
        self,
        current: Manifests | None,
        proposed: Manifests | None,
        context: DispatchContext,
        placeholders: frozenset[str],
    ) -> Done:
        """Compare both sides. Override it to add other kinds of results.

        `placeholders` are the strings that the renderer got in place of secrets.
        """
        diff_config = DiffConfig(
            context.compare,
            placeholders,
            self.subject,
            unknown_current_hint=self.unknown_current_hint,
        )
        compares_revisions = context.mode is ComparisonMode.REVISIONS
        return await compare_target(
            self.tools, current, proposed, diff_config, compares_revisions=compares_revisions
        )

    async def _render_base(
        self, base: ConfiguredSide[C] | None, head: ConfiguredSide[C] | None
    ) -> Manifests | None:
        with mask_errors(prefix=BASE_ERROR_PREFIX):
            if base is not None:
                return await self.render(base)
            return None if head is None else await self.read_deployed(head)

    async def _render_head(self, head: ConfiguredSide[C] | None) -> Manifests | None:
        return None if head is None else await self.render(head)


def _borrow_from_today(
    recorded: ResolvedValue, today: ResolvedValue, keys: Sequence[str]
) -> ResolvedValue:
    # A value that the inventory had in plain text may have been moved into a secret since.
    config = mask_current_secrets(recorded.value, today.value, today.placeholders)

    # If it was also rotated, the renderer gets the old value, which is masked like a placeholder.
    placeholders = {**recorded.placeholders, **today.placeholders}
    for text in list_replaced_secrets(config, today.value, placeholders):
        if not is_common_value(text, is_password=True):
            placeholders[text] = MaskedSecret(text, other_placeholder=text)

    return ResolvedValue(
        borrow_settings(config, today.value, keys),
        recorded.secrets | today.secrets,
        placeholders,
    )


def _make_changes_unknown(done: Done, cause: Diagnostic) -> Done:
    """Replace the diffs of a plan without a current side, which show all objects as added."""
    results = tuple(
        KindResult(
            result.kind,
            current="",
            proposed=result.proposed,
            has_changes=None,
            unmasked=result.unmasked and replace(result.unmasked, changes=()),
        )
        for result in done.results
    )
    others = [
        diagnostic
        for diagnostic in done.diagnostics
        if diagnostic.reason is not Reason.NOT_RECORDED
    ]
    applications = {
        name: _make_changes_unknown(application, cause)
        for name, application in done.applications.items()
    }
    return replace(done, results=results, diagnostics=(cause, *others), applications=applications)


def _fail_on_new_errors(done: Done) -> Done:
    """Fail an outcome, and each application in it, that has an error which the change causes."""
    diagnostics = tuple(dict.fromkeys(done.diagnostics))
    return replace(
        done,
        diagnostics=diagnostics,
        failure=done.failure or describe_new_errors(diagnostics),
        applications={
            name: _fail_on_new_errors(application)
            for name, application in done.applications.items()
        },
    )
