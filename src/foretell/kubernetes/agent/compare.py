"""Compare the renders of a target's base and head, such as `web` on `prod-eu`.

The comparison itself is pure, and lives in `kubernetes/diff/`. This module runs it safely:

    compare_target              adds notes about a missing side
    └── compare_manifests       caches the result, and adds findings
        └── compare_renders     runs in the sandbox, because the YAML comes from a pull request
"""

import asyncio
import re
from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected, InvalidRequest
from foretell.frozen import replace
from foretell.kubernetes.agent.manifests import DiffConfig, ManifestDiff, Manifests
from foretell.kubernetes.deployers.releases import ReleaseObjects
from foretell.kubernetes.diff import (
    CompareOptions,
    collect_notes,
    collect_secrets,
    compare,
    make_kind_result,
)
from foretell.kubernetes.diff.comparison import are_all_deleted
from foretell.kubernetes.diff.deployment.ignored_fields import JqFilters
from foretell.kubernetes.diff.deployment.prediction import Deployers
from foretell.kubernetes.findings.cluster import ClusterInput, ComparedApplication
from foretell.kubernetes.findings.collect import collect_findings
from foretell.kubernetes.ignore_rules import IgnoreRules, open_compare_options
from foretell.kubernetes.objects.identity import format_title
from foretell.model.diagnostic import Diagnostic, is_unknown
from foretell.model.digest import Key, derive_key_with_id
from foretell.model.results.result import Done
from foretell.reasons import Reason
from foretell.secrets.masking import Secrets
from foretell.secrets.names import get_name_patterns

TARGET_REMOVED_NOTE = "this target is removed"
TARGET_ADDED_NOTE = "the base revision doesn't have this target"
UNKNOWN_BASE_NOTE = "the deployed version is unknown, so all objects show as added"


class _UnreadableRender(AgentRejected):
    """A render is invalid. The message needs its name, which the cached comparison doesn't get."""


async def compare_target(
    tools: AgentTools,
    base: Manifests | None,
    head: Manifests | None,
    diff_config: DiffConfig,
    *,
    compares_revisions: bool,
) -> Done:
    """Return the result of `compare_manifests` as an outcome, with a note if a side is missing."""
    diff = await compare_manifests(tools, base, head, diff_config)
    diagnostics = diff.diagnostics
    if base and head is None and are_all_deleted(diff.result.resources):
        diagnostics = (Diagnostic.note(TARGET_REMOVED_NOTE), *diagnostics)
    if base is None and compares_revisions:
        diagnostics = (*diagnostics, Diagnostic.note(TARGET_ADDED_NOTE))
    elif base is None:
        detail = f"{UNKNOWN_BASE_NOTE}: {diff_config.unknown_current_hint}"
        diagnostics = (*diagnostics, Diagnostic(Reason.NOT_RECORDED, detail))
    return Done((diff.result,), diagnostics=diagnostics)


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
    compute = partial(_diff_and_add_findings, is_same_render=current is proposed)
    if diff_config.use_cache:
        with suppress(_UnreadableRender):
            base, head = (side and replace(side, name="") for side in (current, proposed))
            return await tools.derived.call(compute, tools, base, head, diff_config)
    return await compute(tools, current, proposed, diff_config)


async def _diff_and_add_findings(
    tools: AgentTools,
    base: Manifests | None,
    head: Manifests | None,
    diff_config: DiffConfig,
    *,
    is_same_render: bool,
) -> ManifestDiff:
    diff = await tools.isolation.run(
        compare_renders,
        base,
        head,
        diff_config,
        hmac_key=derive_key_with_id(tools.secret_key, "content"),
        is_same_render=is_same_render,
    )
    result = diff.result
    if not (diff_config.has_findings and result.unmasked):
        return diff

    application = ComparedApplication(
        result.resources,
        result.unmasked,
        new_releases=head.releases if head else (),
        old_releases=base.releases if base else (),
    )
    cluster = ClusterInput(
        [application],
        diff_config.settings,
        kube_version=head.kube_version if head else "",
        placeholders=diff_config.placeholders,
    )
    review = await collect_findings(cluster, tools.isolation, tools.api_servers)
    return replace(diff, result=review.add_to(result))


def compare_renders(
    base: Manifests | None,
    head: Manifests | None,
    diff_config: DiffConfig,
    hmac_key: Key,
    *,
    is_same_render: bool,
) -> ManifestDiff:
    """Compare both sides, and apply the `ignore` rules.

    Args:
        hmac_key: The key for the result's content hash.
        is_same_render: One render was passed as both sides. The result is then "No changes", even
            if redacted values of Secrets would otherwise make it Unknown.
    """
    expressions = _find_jq_expressions(head.releases if head else ())
    if diff_config.settings.ignore or expressions:
        diff = asyncio.run(
            _diff_with_ignore_rules(
                base, head, diff_config, argo_expressions=expressions, hmac_key=hmac_key
            )
        )
    else:
        options = CompareOptions(names=get_name_patterns(diff_config.settings))
        diff = _diff_and_mask(
            base, head, diff_config, options=options, jq_filters={}, hmac_key=hmac_key
        )

    if is_same_render:
        return replace(diff, result=replace(diff.result, has_changes=False))
    return diff


async def _diff_with_ignore_rules(
    base: Manifests | None,
    head: Manifests | None,
    diff_config: DiffConfig,
    *,
    argo_expressions: dict[str, str],
    hmac_key: Key,
) -> ManifestDiff:
    async with (
        open_compare_options(diff_config.settings) as (options, rules),
        IgnoreRules() as argo_rules,  # like Argo CD, don't warn if an expression fails
    ):
        jq_filters = {
            expression: argo_rules.make_jq_filter(f"an ignore rule of {deployer}", expression)
            for expression, deployer in argo_expressions.items()
        }
        # Use a thread: a jq `ignore` rule blocks while it waits for this event loop to run jq.
        diff = await asyncio.to_thread(
            _diff_and_mask,
            base,
            head,
            diff_config,
            options=options,
            jq_filters=jq_filters,
            hmac_key=hmac_key,
        )
        rule_warnings = map(Secrets(values=diff_config.placeholders).mask_text, rules.warnings)
        return replace(diff, diagnostics=(*diff.diagnostics, *map(Diagnostic.note, rule_warnings)))


def _find_jq_expressions(releases: Sequence[ReleaseObjects]) -> dict[str, str]:
    """Map each jq expression in Argo CD's `ignoreDifferences` to an Application that has it."""
    expressions = {}
    for release in releases:
        for entry in release.deployer_rules.ignored:
            for expression in entry.jq:
                expressions[expression] = format_title(release.deployer)
    return expressions


def _diff_and_mask(
    base: Manifests | None,
    head: Manifests | None,
    diff_config: DiffConfig,
    *,
    options: CompareOptions,
    jq_filters: JqFilters,
    hmac_key: Key,
) -> ManifestDiff:
    """Return the masked diff and its warnings. A side that is None counts as having no objects."""
    is_new_target = base is None
    is_full_render = head is not None and not head.is_partial
    old = base or Manifests("", namespace=head.namespace if head else "")
    new = head or Manifests("", namespace=old.namespace)

    # An object that becomes a Helm hook leaves the release, so it must show as removed although
    # both sides render it. A former hook must show as added.
    deployers = Deployers(old.releases, new.releases, new.deleted_scopes, jq_filters)
    old = old.without(deployers.entering)
    new = new.without(deployers.leaving)

    options = _add_render_options(options, old, new, diff_config)
    secrets = _collect_input_secrets(options, old, new, diff_config)
    try:
        comparison = compare(old.text, new.text, options, secrets=secrets, deployers=deployers)
    except InvalidRequest as error:
        message = secrets.mask_text(f"cannot read what {diff_config.subject} renders: {error}")
        raise _UnreadableRender(message) from error

    if not is_full_render:  # "the chart renders no objects" would be wrong
        comparison = replace(comparison, deletes_everything=False, empty=False)
    result = make_kind_result(diff_config.kind, comparison, hmac_key, is_new_target=is_new_target)
    if comparison.incomparable:
        # Omit the hash: different Secrets would get the same hash if their values are redacted.
        result = replace(result, content_hash="", plan_key_id="")

    diagnostics = (*comparison.diagnostics, *deployers.list_diagnostics(secrets.mask_title))
    if deployers.changes_a_release:
        result = replace(result, has_changes=True)
    elif is_unknown(diagnostics) and not result.has_changes:
        result = replace(result, has_changes=None)  # Unknown

    # A subject is masked as a title, which keeps a name readable that merely equals a password.
    masked = (
        diagnostic.masked(secrets.mask_text).with_subject(diagnostic.about)
        for diagnostic in (*diagnostics, *collect_notes(comparison, diff_config.subject))
    )
    return ManifestDiff(result, tuple(masked))


def _add_render_options(
    options: CompareOptions, old: Manifests, new: Manifests, diff_config: DiffConfig
) -> CompareOptions:
    has_random_values = old.has_random_values or new.has_random_values
    charts = [chart for release in new.releases for chart in release.charts]
    lacks_ci_values = any(chart.is_random and chart.overridden_values for chart in charts)
    return replace(
        options,
        lacks_values=diff_config.lacks_values or lacks_ci_values,
        without_context=diff_config.without_context,
        unrendered_inputs=diff_config.unrendered_inputs,
        default_namespace=new.namespace,
        base_namespace=old.namespace,
        base_second_render=old.second_render if has_random_values else None,
        head_second_render=new.second_render if has_random_values else None,
        parsed={**old.parsed, **new.parsed},
        base_variants=old.variants,
        head_variants=new.variants,
        implicit_namespaces=new.implicit_namespaces,
        base_source=old.name or "the current side",
        head_source=new.name or "the proposed side",
        locations={**old.locations, **new.locations},
    )


def _collect_input_secrets(
    options: CompareOptions, old: Manifests, new: Manifests, diff_config: DiffConfig
) -> Secrets:
    """Return the secrets from outside the compared objects, which those may contain a copy of."""
    secrets = Secrets(
        options.names,
        values=diff_config.placeholders | diff_config.always_masked,
        patterns=map(_make_whole_word_pattern, diff_config.always_masked),
        confirmed=diff_config.hashed_inputs,
    )
    secrets.set_inputs([old.values, new.values], diff_config.outside_git)
    for side in (old, new):
        secrets.collect(side.values)
    for text in filter(None, (*diff_config.related, old.related, new.related)):
        collect_secrets(text, secrets, options.parsed)
    return secrets


def _make_whole_word_pattern(text: str) -> str:
    """Return a regular expression for a text, even if YAML has folded it over several lines."""
    words = r"\s+".join(map(re.escape, text.split()))
    return rf"(?<!\w){words}(?!\w)"
