"""The base class and the comparison for agents that render Kubernetes manifests.

`ManifestAgent` does everything except rendering: see docs/guides/python.md. The built-in
agents that render from files extend `gitops.agent.SourceAgent` instead. An agent that needs its
own order of steps calls `compare_manifests` alone, as the agent `argo-cd` does.
"""

import asyncio
import re
from abc import abstractmethod
from collections.abc import Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from functools import cached_property
from typing import Any, Generic, TypeVar

from pydantic import BaseModel

from foretell.engine.agent.config import ConfigReader
from foretell.engine.agent.errors import limit_attempts, mask_errors, reject_unreachable_hosts
from foretell.engine.agent.interface import Agent, AgentTools
from foretell.engine.agent.repository import fetch_revisions
from foretell.errors import AgentRejected, AmbiguousYaml, InvalidRequest
from foretell.inventory.secrets import MaskedSecret
from foretell.inventory.validation import FieldError
from foretell.kubernetes.diff import (
    CompareOptions,
    collect_secrets,
    collect_warnings,
    compare,
    make_kind_result,
)
from foretell.kubernetes.diff.comparison import are_all_deleted
from foretell.kubernetes.diff.deployers import Deployers
from foretell.kubernetes.diff.effects import DeletedScope
from foretell.kubernetes.diff.object_rules import JqFilters
from foretell.kubernetes.diff.releases import ReleaseObjects
from foretell.kubernetes.diff.upgrades import ObjectKey, remove_objects
from foretell.kubernetes.findings.cluster import ClusterInput, ComparedApplication
from foretell.kubernetes.findings.collect import collect_findings
from foretell.kubernetes.ignore_rules import IgnoreRules, open_compare_options
from foretell.kubernetes.inputs import encode
from foretell.model.context import ComparisonMode, DispatchContext, Side
from foretell.model.diagnostic import (
    Diagnostic,
    describe_diagnostics,
    diagnose_no_changes,
    is_unknown,
)
from foretell.model.digest import Key, derive_key_with_id, digest
from foretell.model.inventory import CompareSettings
from foretell.model.plan import InvocationId, JsonObject
from foretell.model.result import (
    Done,
    Kind,
    KindResult,
    Outcome,
)
from foretell.reasons import Reason
from foretell.secrets.masking import Secrets
from foretell.secrets.names import get_name_patterns
from foretell.system.checkout_provider import CheckoutProvider
from foretell.system.clock import PhaseTimer
from foretell.system.memory_cache import MemoryCache, await_both_sides
from foretell.text.nested import find_strings

C = TypeVar("C", bound=BaseModel)

MANIFEST = Kind("manifest")
TARGET_REMOVED_NOTE = "the deployment no longer selects this target: everything is deleted"
TARGET_ADDED_NOTE = "the base revision doesn't have this target, so all objects show as added"
UNKNOWN_CURRENT_NOTE = "the deployed version is unknown, so all objects show as added"
CURRENT_ERROR_PREFIX = "the current side: "
_MAX_SHARED_DIFF_BYTES = 8 * 1024**2
_UNKNOWN_CURRENT_HINT = "record the current version, or compare with a base revision"


@dataclass(frozen=True, slots=True)
class Manifests:
    """The objects that one side renders, as a stream of YAML or JSON documents.

    `second_render` is the result of rendering the same input again. Fields that differ from `text`
    are random, and don't count as changes. If you know that nothing is random, pass `text` again.
    None means "not checked": fields that are random on the other side then count as random here.

    `namespace` is the default namespace. `name` identifies the render in errors. Without a
    `cache_key`, the content is hashed. `values` are the renderer's input, and `related` has other
    objects of the same target. Secrets found in `values` or `related` are also masked in `text`.

    `releases` say who deploys the objects of `text`. That decides what happens to each of them.
    `deleted_scopes` are the Namespaces and CRDs that the change deletes outside of this render.
    `kube_version` is the cluster's version of Kubernetes, "" if unknown.
    `variants` has other objects that the side can deploy. Only rules get them.
    `is_partial` means that the side has more objects, which are compared elsewhere or not at all.
    `parsed` has the values of the documents that are already parsed, by their text with its `---`.
    """

    text: str = field(repr=False)
    second_render: str | None = field(default=None, repr=False)
    namespace: str = ""
    name: str = ""
    cache_key: str = ""
    values: Any = field(default=None, repr=False)
    related: str = field(default="", repr=False)
    releases: tuple[ReleaseObjects, ...] = ()
    deleted_scopes: tuple[DeletedScope, ...] = ()
    kube_version: str = ""
    variants: str = field(default="", repr=False)
    is_partial: bool = False
    parsed: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)

    def digest(self) -> str:
        """Return a cache key for the render, valid in this process."""
        if self.cache_key:
            return digest("manifests", self.cache_key, repr(self.releases), self.variants)
        content = self.text, self.second_render, self.values, self.related, self.variants
        deployers = encode((self.releases, self.deleted_scopes))
        return digest("manifests", *content, deployers, self.is_partial)

    def without(self, keys: Collection[ObjectKey]) -> "Manifests":
        """Return the render with these objects as variants. Their secrets are still masked."""
        if not keys:
            return self
        return replace(
            self,
            text=remove_objects(self.text, keys, self.namespace),
            second_render=self.second_render
            and remove_objects(self.second_render, keys, self.namespace),
            related=f"{self.related}\n---\n{self.text}",
            variants=f"{self.variants}\n---\n{self.text}",
        )


@dataclass(frozen=True, slots=True)
class DiffConfig:
    """How to compare two renders.

    `placeholders` stand for secrets, and are masked. `subject` names the source in messages, as in
    "the chart renders no objects". Turn off `use_cache` if no two targets have the same objects.
    `related` has other manifests of the same target: their secrets are masked too. Turn off
    `has_findings` if the objects aren't deployed, or are checked together with others.
    """

    settings: CompareSettings
    placeholders: frozenset[str]
    subject: str
    kind: Kind = MANIFEST
    use_cache: bool = True
    has_findings: bool = True
    related: tuple[str, ...] = field(default=(), repr=False)
    unknown_current_hint: str = _UNKNOWN_CURRENT_HINT
    without_context: frozenset[str] = frozenset()
    """See `CompareOptions`."""
    unrendered_inputs: frozenset[str] = frozenset()
    """The titles of the objects that pass values to a skipped or failed source."""
    always_masked: frozenset[str] = field(default=frozenset(), repr=False)
    """Secrets that are masked even if they're short or plain words."""
    outside_git: tuple[str, ...] | None = field(default=None, repr=False)
    """The renderer's inputs that don't come from git, or None if that is unknown."""


@dataclass(frozen=True, slots=True)
class ManifestDiff:
    """The result of comparing two renders, and notes for the report."""

    result: KindResult
    warnings: tuple[str, ...] = ()
    diagnostics: tuple[Diagnostic, ...] = ()


async def compare_manifests(
    tools: AgentTools,
    current: Manifests | None,
    proposed: Manifests | None,
    diff_config: DiffConfig,
) -> ManifestDiff:
    """Compare two renders object by object. Targets with the same renders share a cached result.

    If `current` is None, the deployed state is unknown, so all objects are added and tagged `new
    target`. If `proposed` is None, the target is being removed, so everything is deleted.

    Raises AgentRejected if a side isn't valid Kubernetes YAML.
    """

    kube_version = proposed.kube_version if proposed else ""

    async def compare_in_child_process() -> ManifestDiff:
        # Compare by identity here, because the child process gets copies of the two sides.
        is_same_render = current is proposed
        hmac_key = derive_key_with_id(tools.secret_key, "content")
        diff = await tools.isolation.run(
            compare_renders, current, proposed, diff_config, hmac_key, is_same_render=is_same_render
        )
        result = diff.result
        if not (diff_config.has_findings and result.unmasked):
            return diff
        before, after = (side.releases if side else () for side in (current, proposed))
        application = ComparedApplication(result.resources, result.unmasked, "", after, before)
        cluster = ClusterInput(
            [application],
            diff_config.settings,
            kube_version=kube_version,
            placeholders=diff_config.placeholders,
        )
        review = await collect_findings(cluster, tools.isolation, tools.api_servers)
        return replace(diff, result=review.add_to(result))

    if not diff_config.use_cache:
        return await compare_in_child_process()
    cache_key = digest(
        "manifest-diff",
        [None if side is None else (side.digest(), side.namespace) for side in (current, proposed)],
        current is proposed,
        sorted(diff_config.placeholders),
        sorted(diff_config.without_context),
        sorted(diff_config.unrendered_inputs),
        sorted(diff_config.always_masked),
        diff_config.related,
        diff_config.outside_git,
        asdict(diff_config.settings),
        (diff_config.subject, diff_config.kind, diff_config.has_findings, kube_version),
    )
    return await tools.cache.get_or_create(cache_key, compare_in_child_process)


def compare_renders(
    current: Manifests | None,
    proposed: Manifests | None,
    diff_config: DiffConfig,
    hmac_key: Key,
    *,
    is_same_render: bool,
) -> ManifestDiff:
    """Compare both sides, and apply the `ignore` rules.

    `is_same_render` means that one render was passed as both sides. The result is then "no
    changes", even if redacted values of Secrets would otherwise make it "unknown".
    """

    expressions = {
        expression: release.deployer
        for release in (proposed.releases if proposed else ())
        for entry in release.deployer_rules.ignored
        for expression in entry.jq
    }

    async def compare_with_ignore_rules() -> ManifestDiff:
        async with (
            open_compare_options(diff_config.settings) as (options, rules),
            IgnoreRules() as deployer_rules,  # like Argo CD, don't warn if an expression fails
        ):
            jq_filters = {
                expression: deployer_rules.make_jq_filter(
                    f"an ignore rule of {deployer}", expression
                )
                for expression, deployer in expressions.items()
            }
            # Use a thread: a jq `ignore` rule blocks while it waits for this event loop to run jq.
            diff = await asyncio.to_thread(
                _diff_manifests, current, proposed, diff_config, options, hmac_key, jq_filters
            )
            rule_warnings = map(Secrets(values=diff_config.placeholders).mask_text, rules.warnings)
            return replace(diff, warnings=(*diff.warnings, *rule_warnings))

    if diff_config.settings.ignore or expressions:
        diff = asyncio.run(compare_with_ignore_rules())
    else:
        options = CompareOptions(names=get_name_patterns(diff_config.settings))
        diff = _diff_manifests(current, proposed, diff_config, options, hmac_key, {})
    return replace(diff, result=replace(diff.result, has_changes=False)) if is_same_render else diff


def _make_whole_word_pattern(text: str) -> str:
    """Return a regular expression for a text, even if YAML has folded it over several lines."""
    words = r"\s+".join(map(re.escape, text.split()))
    return rf"(?<!\w){words}(?!\w)"


def _diff_manifests(
    current: Manifests | None,
    proposed: Manifests | None,
    diff_config: DiffConfig,
    options: CompareOptions,
    hmac_key: Key,
    jq_filters: JqFilters,
) -> ManifestDiff:
    """Return the masked diff and its warnings. A side that is None counts as having no objects."""
    namespace = (proposed or current or Manifests("")).namespace
    before, after = (side or Manifests("", namespace=namespace) for side in (current, proposed))
    deployers = Deployers(before.releases, after.releases, after.deleted_scopes, jq_filters)
    before, after = before.without(deployers.entering), after.without(deployers.leaving)
    has_random_values = any(side.second_render not in (None, side.text) for side in (before, after))
    options = replace(
        options,
        without_context=diff_config.without_context,
        unrendered_inputs=diff_config.unrendered_inputs,
        default_namespace=after.namespace,
        current_namespace=before.namespace,
        current_second_render=before.second_render if has_random_values else None,
        proposed_second_render=after.second_render if has_random_values else None,
        parsed={**before.parsed, **after.parsed},
        current_variants=before.variants,
        proposed_variants=after.variants,
        current_source=before.name or "the current side",
        proposed_source=after.name or "the proposed side",
    )
    secrets = Secrets(
        options.names,
        values=diff_config.placeholders | diff_config.always_masked,
        patterns=map(_make_whole_word_pattern, diff_config.always_masked),
    )
    secrets.set_inputs([before.values, after.values], diff_config.outside_git)
    for side in (before, after):
        secrets.collect(side.values)
    for text in filter(None, (*diff_config.related, before.related, after.related)):
        collect_secrets(text, secrets, options.parsed)
    try:
        comparison = compare(before.text, after.text, options, secrets, deployers)
    except InvalidRequest as error:
        message = secrets.mask_text(f"cannot read what {diff_config.subject} renders: {error}")
        raise AgentRejected(message) from error
    if proposed is None or proposed.is_partial:  # "the chart renders no objects" would be wrong
        comparison = replace(comparison, deletes_everything=False, empty=False)
    result = make_kind_result(diff_config.kind, comparison, hmac_key, is_new_target=current is None)
    if comparison.incomparable:
        # Omit the hash: different Secrets would get the same hash if their values are redacted.
        result = replace(result, content_hash="", plan_key_id="")
    diagnostics = (*comparison.diagnostics, *deployers.list_diagnostics())
    if deployers.changes_a_release:
        result = replace(result, has_changes=True)
    elif is_unknown(diagnostics):
        result = replace(result, has_changes=result.has_changes or None)
    warnings = collect_warnings(comparison, diff_config.subject)
    masked = (
        replace(diagnostic, detail=secrets.mask_text(diagnostic.detail))
        for diagnostic in diagnostics
    )
    return ManifestDiff(result, tuple(map(secrets.mask_text, warnings)), tuple(masked))


@dataclass(frozen=True, slots=True)
class ConfiguredSide(Generic[C]):
    """One side of a target with its config: templates rendered, references resolved, validated.

    `raw` is the side before these steps. `secrets` are its connection credentials. `placeholders`
    maps each placeholder that the renderer gets to its secret.
    """

    config: C
    raw: Side
    context: DispatchContext
    secrets: frozenset[str] = field(repr=False)
    placeholders: Mapping[str, MaskedSecret] = field(repr=False)


@dataclass(frozen=True)
class ConfiguredSides(Generic[C]):
    """Both sides of a target. At least one of them exists."""

    current: ConfiguredSide[C] | None
    proposed: ConfiguredSide[C] | None
    context: DispatchContext
    phases: PhaseTimer

    @property
    def existing(self) -> list[ConfiguredSide[C]]:
        return [side for side in (self.current, self.proposed) if side]

    @property
    def have_same_config(self) -> bool:
        """Whether both sides exist and have equal configs. It's always False with `--all`."""
        if self.current is None or self.proposed is None or self.context.plans_all:
            return False
        return encode(self.current.config.model_dump()) == encode(self.proposed.config.model_dump())

    @cached_property
    def placeholders(self) -> frozenset[str]:
        """The strings that a renderer gets in place of secrets."""
        return frozenset(placeholder for side in self.existing for placeholder in side.placeholders)

    @cached_property
    def outside_git(self) -> tuple[str, ...] | None:
        """The inputs that come from a server's inventory or a request, or None if unknown."""
        if self.context.mode is ComparisonMode.REVISIONS:
            return ()  # the inventory is a file of the repository
        if self.current is None:  # the values of a live release may take its place
            return None
        configs = [side.config.model_dump() for side in self.existing]
        return tuple(sorted({text.strip() for text in find_strings(configs)}))

    @cached_property
    def connection_secrets(self) -> frozenset[str]:
        """The credentials to mask in errors.

        A secret that also appears in the plan request isn't among them. Otherwise, someone could
        send a guessed secret, and learn from the `***` in an error message that the guess is right.
        """
        request = str([(side.raw.version, side.raw.request_config) for side in self.existing])
        secrets = (secret for side in self.existing for secret in side.secrets)
        return frozenset(secret for secret in secrets if secret not in request)


def _digest_inputs(context: DispatchContext, *sides: ConfiguredSide[C] | None) -> str:
    """Return a key for all that an agent gets, except for the identity of the target."""
    shared = replace(context, current=None, proposed=None, attempt=0, base_identities=())
    inputs = [
        side and (side.config.model_dump(), side.raw.version, side.raw.checkout, side.raw.clusters)
        for side in sides
    ]
    secrets = [side and sorted({*side.secrets, *side.placeholders}) for side in sides]
    deployments = [side and side.raw.deployment for side in sides]
    revisions = [
        side and (side.raw.agent_config.get("revision"), side.raw.is_merge_base) for side in sides
    ]
    shared = replace(shared, invocation_id=InvocationId(""))
    return digest("inputs", encode([shared, inputs, secrets, deployments, revisions]))


def apply_diagnostics(done: Done) -> Done:
    """Return an outcome and its applications with what their diagnostics mean.

    A diagnostic can make the first result unknown, and an error that the change causes is a
    failure.
    """
    first, *others = done.results
    diagnostics = list(dict.fromkeys(done.diagnostics))
    if first.has_changes is False and not is_unknown(diagnostics):
        diagnostics += diagnose_no_changes(diagnostics)
    if is_unknown(diagnostics):
        first = replace(first, has_changes=first.has_changes or None)
    errors = [diagnostic for diagnostic in diagnostics if diagnostic.reason is Reason.NEW_ERROR]
    return replace(
        done,
        results=(first, *others),
        diagnostics=tuple(diagnostics),
        failure=done.failure or "; ".join(describe_diagnostics(errors)),
        applications={
            name: apply_diagnostics(application) for name, application in done.applications.items()
        },
    )


UNAFFECTED = Done(
    (KindResult(MANIFEST, "", "", has_changes=False),), is_affected=False, changed_files=()
)


async def compare_target(
    tools: AgentTools,
    current: Manifests | None,
    proposed: Manifests | None,
    diff_config: DiffConfig,
    context: DispatchContext,
) -> Done:
    """Like `compare_manifests`, and say why a side is missing."""
    diff = await compare_manifests(tools, current, proposed, diff_config)
    warnings = diff.warnings
    if proposed is None and are_all_deleted(diff.result.resources):
        warnings = (TARGET_REMOVED_NOTE, *warnings)
    if current is None and context.mode is ComparisonMode.REVISIONS:
        warnings = (*warnings, TARGET_ADDED_NOTE)
    elif current is None:
        warnings = (*warnings, f"{UNKNOWN_CURRENT_NOTE}: {diff_config.unknown_current_hint}")
    return Done((diff.result,), notes=warnings, diagnostics=diff.diagnostics)


class KubernetesAgent(Agent, Generic[C]):
    """What all agents for Kubernetes objects share: their config, its secrets, and retries.

    A subclass sets `type`, `config_reader` and `subject`. It creates no temporary objects on the
    target, so there is nothing for the sweep to clean up.
    """

    config_reader: ConfigReader[C]
    subject: str
    """The subject of messages, as in "the chart renders no objects"."""
    unknown_current_hint = _UNKNOWN_CURRENT_HINT
    """Advice that is added to the warning that the deployed version is unknown."""
    shares_results = False
    """Whether targets of a plan get the same result if their configs and versions are equal.

    `shares_renders` only picks the worker. This is a promise: the agent must not read a side's
    resource or environment. A config that reads live state is never shared.
    """

    def __init__(self, tools: AgentTools) -> None:
        self.tools = tools
        self.connection_keys = self.config_reader.connection_keys
        self.checkouts = CheckoutProvider(tools.settings)
        self._diffs = MemoryCache(max_bytes=_MAX_SHARED_DIFF_BYTES, cancels_unused=True)

    @abstractmethod
    async def diff_sides(self, sides: ConfiguredSides[C]) -> Done:
        """Render and compare both sides. Raises AgentRejected or AgentUnavailable."""

    def find_config_errors(self, config: JsonObject, *, partial: bool) -> Sequence[FieldError]:
        """Return the errors in a config whose templates aren't rendered yet."""
        return self.config_reader.find_errors(config, partial=partial)

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        """Render and compare both sides in one call."""
        is_local = self.tools.settings.is_local
        with (
            limit_attempts(context.attempt, is_local=is_local),
            reject_unreachable_hosts(is_local),
        ):
            with mask_errors():
                context = await fetch_revisions(context, self.checkouts, self.tools)
            return await self._plan(context)

    async def _configure_sides(self, context: DispatchContext) -> ConfiguredSides[C]:
        phases = PhaseTimer(self.tools.clock)
        phases.begin("config")
        proposed = await self._resolve_config(context.proposed, context, error_prefix="")
        current = await self._resolve_config(context.current, context, CURRENT_ERROR_PREFIX)
        return ConfiguredSides(current, proposed, context, phases)

    async def _plan(self, context: DispatchContext) -> Done:
        sides = await self._configure_sides(context)

        async def render_and_compare() -> Done:
            try:
                with mask_errors(sides.placeholders):
                    return await self.diff_sides(sides)
            except AgentRejected as error:
                if error.reason != AmbiguousYaml.reason:
                    raise
                unknown = KindResult(MANIFEST, "", "", has_changes=None)
                return Done(
                    (unknown,), diagnostics=(Diagnostic(Reason.MALFORMED_YAML, error.message),)
                )

        sides.phases.begin("render")
        configs = (side.config.model_dump(exclude_none=True) for side in sides.existing)
        if self.shares_results and not any(map(self.reads_live_state, configs)):
            key = _digest_inputs(context, sides.current, sides.proposed)
            diff = await self._diffs.get_or_create(key, render_and_compare)
        else:
            diff = await render_and_compare()
        return replace(apply_diagnostics(diff), phases=sides.phases.list_phases())

    async def _resolve_config(
        self, side: Side | None, context: DispatchContext, error_prefix: str
    ) -> ConfiguredSide[C] | None:
        if side is None:
            return None
        with mask_errors(prefix=error_prefix):
            resolved = await self.config_reader.resolve(side, self.tools, context.workspace_id)
            config = self.config_reader.read(resolved.value)
        return ConfiguredSide(config, side, context, resolved.secrets, resolved.placeholders)


class ManifestAgent(KubernetesAgent[C]):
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
        with mask_errors(sides.connection_secrets):
            current, proposed = await await_both_sides(
                self._render_current(sides.current, sides.proposed),
                self._render_proposed(sides.proposed),
            )
        sides.phases.begin("compare")
        return await self.compare_sides(current, proposed, sides.context, sides.placeholders)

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
        return await compare_target(self.tools, current, proposed, diff_config, context)

    async def _render_current(
        self, current: ConfiguredSide[C] | None, proposed: ConfiguredSide[C] | None
    ) -> Manifests | None:
        with mask_errors(prefix=CURRENT_ERROR_PREFIX):
            if current is not None:
                return await self.render(current)
            return None if proposed is None else await self.read_deployed(proposed)

    async def _render_proposed(self, proposed: ConfiguredSide[C] | None) -> Manifests | None:
        return None if proposed is None else await self.render(proposed)
