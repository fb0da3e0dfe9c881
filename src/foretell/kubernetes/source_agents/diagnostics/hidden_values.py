"""Report changes that a diff can't show, because they depend on values in the cluster.

Suppose that Flux substitutes `${DB_HOST}` from a SOPS-encrypted Secret. Both revisions are rendered
with the same *placeholder* text for it, so the diff is empty even if a pull request edits the
value. But a `Placeholder` also has a `version`, which changes whenever the value may. So two
unequal placeholders with the same text reveal a hidden change.
"""

import re
from collections.abc import Collection, Iterator

from foretell.frozen import replace
from foretell.kubernetes.deployers.chart_versions import has_new_queries
from foretell.kubernetes.source_agents.diagnostics.change import TargetChange
from foretell.kubernetes.source_agents.missing_objects import find_failure
from foretell.kubernetes.source_agents.pairs import Render, SourcePair
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import MissingObject
from foretell.kubernetes.sources.specs import DeploySpec, Placeholder, find_placeholders
from foretell.model.diagnostic import Diagnostic
from foretell.prose import ObjectKey, compose
from foretell.reasons import Reason

_CHART_FILE = re.compile(r"(?:^|/)(?:templates/|Chart\.yaml\Z|values\.yaml\Z)|\.tgz\Z")
"""Matches a chart's own files, but not a release's `values-prod.yaml`."""


def diagnose_hidden_values(pair: SourcePair, change: TargetChange) -> Iterator[Diagnostic]:
    """Yield the diagnostics for one directory, chart or file, and for its objects."""
    head = pair.head
    if head is None:
        return

    if change.pairs.has_base:
        for obj in head.objects:
            yield from _diagnose_object(obj, change)
        yield from _diagnose_chart_values(pair, head, change)

    # A pull request could evade a blocking policy rule by taking a field from a hidden value.
    if change.has_mandatory_rules:
        if change.compares_revisions and not pair.has_same_chart_inputs:
            yield from _diagnose_new_cluster_queries(pair.base, head, pair.changed_files)
        if change.pairs.has_base:
            yield from _diagnose_new_placeholder_uses(head, change)


def _diagnose_object(new: RenderedObject, change: TargetChange) -> Iterator[Diagnostic]:
    old = change.base_objects.get(new.key)
    old_placeholders = old.placeholders if old else ()
    old_manifest = old.text if old else ""

    # Compare in both directions: if substitution is turned off, `${name}` stays in the manifest,
    # but only the old object has it as a placeholder.
    remaining = {placeholder for placeholder in old_placeholders if placeholder.text in new.text}
    differing = remaining.symmetric_difference(new.placeholders)
    old_texts = {placeholder.text for placeholder in differing if placeholder.text in old_manifest}
    yield from _diagnose_suppliers(new.object_key, change, differing, texts_in_base=old_texts)


def _diagnose_chart_values(
    pair: SourcePair, head: Render, change: TargetChange
) -> Iterator[Diagnostic]:
    """Check the placeholders in a release's values, which may not appear in any of its objects."""
    if not head.charts:
        return
    new_placeholders = _list_placeholders(head)
    if not new_placeholders:
        return

    base = pair.base
    subject = head.source.deployed_by
    old_placeholders = _list_placeholders(base) if base and base.charts else ()
    old_texts = {placeholder.text for placeholder in old_placeholders}
    differing = set(new_placeholders) - set(old_placeholders)
    yield from _diagnose_suppliers(subject, change, differing, texts_in_base=old_texts)

    # Equal objects don't prove that an edit of the chart or its values has no effect: with the real
    # value, a template may take another branch, as in `{{ if eq .Values.tier "gold" }}`.
    # `edits.py` has the rule for edited files.
    if base is None or not old_placeholders or pair.effects.changes_only_charts:
        return
    if head.source.deployed_by in change.deployers_with_edits or pair.has_same_chart_inputs:
        return
    old, new = base.charts[0], head.charts[0]
    changes_templates = old.templates_digest != new.templates_digest
    # Only the charts' fingerprints distinguish an integer from a float.
    if changes_templates or base.values != head.values or old.values != new.values:
        detail = compose(
            t"no object changes with a placeholder for {new_placeholders[0].source}, but one may "
            t"with the real value"
        )
        yield Diagnostic.of(Reason.HIDDEN_VALUE, detail, subject)


def _list_placeholders(render: Render) -> tuple[Placeholder, ...]:
    spec = render.source.spec
    return spec.placeholders if isinstance(spec, DeploySpec) else ()


def _diagnose_suppliers(
    subject: ObjectKey | None,
    change: TargetChange,
    differing: Collection[Placeholder],
    *,
    texts_in_base: set[str],
) -> Iterator[Diagnostic]:
    """Report each Secret or ConfigMap whose value for `subject` may change, or may not exist.

    Args:
        differing: The placeholders that one revision lacks, or has with another `version`.
        texts_in_base: The placeholder texts, such as `${DB_HOST}`, that `subject` has in the base.
    """
    changed_suppliers = set()
    unverified_suppliers = set()
    for placeholder in differing:
        supplier = placeholder.source
        if not supplier:  # there is no object to name
            continue
        if placeholder.text in texts_in_base or supplier in change.edited_keys:
            changed_suppliers.add(supplier)
        elif not placeholder.is_defined:
            unverified_suppliers.add(supplier)

    for supplier in sorted(changed_suppliers | unverified_suppliers, key=str):
        if supplier in changed_suppliers:
            claim = t"depends on a value from {supplier} that may change with this commit"
        elif diagnostic := _diagnose_unrendered_supplier(subject, supplier, change):
            yield diagnostic
            continue
        else:  # any of the deployer's suppliers may have it
            claim = t"may depend on a value from {supplier} that only the cluster has"
        detail = compose(t"the rendered output " + claim)
        yield Diagnostic.of(Reason.HIDDEN_VALUE, detail, subject)


def _diagnose_unrendered_supplier(
    subject: ObjectKey | None, supplier: ObjectKey | str, change: TargetChange
) -> Diagnostic | None:
    """Report the failure of a source that may define a supplier which no render has."""
    if isinstance(supplier, str):
        return None
    missing = MissingObject(supplier)
    failure = find_failure(missing, change.incomplete_renders)
    if failure is None or supplier in change.head_keys:
        return None
    return Diagnostic.of(failure.reason, failure.describe(missing), subject)


def _diagnose_new_cluster_queries(
    base: Render | None, head: Render, changed_files: Collection[str]
) -> Iterator[Diagnostic]:
    old_charts = base.charts if base else ()
    is_unchanged_local_chart = not head.remotes and not any(map(_CHART_FILE.search, changed_files))
    if not old_charts and is_unchanged_local_chart:
        # This is a new release of a chart that the base has too. The queries in its templates are
        # pre-existing, and only those in the release's values are new.
        old_charts = tuple(replace(chart, value_queries=()) for chart in head.charts)

    if has_new_queries(old_charts, head.charts):
        detail = (
            "the chart has a new use of `lookup`, `.Capabilities` or the time, whose result "
            "policy rules can't check"
        )
        yield Diagnostic.of(Reason.NEW_USE, detail, head.source.deployed_by)


def _diagnose_new_placeholder_uses(head: Render, change: TargetChange) -> Iterator[Diagnostic]:
    """Report the placeholders on added lines, such as a new `image: ${IMAGE}`."""
    for new in head.objects:
        if not new.placeholders:
            continue
        old = change.base_objects.get(new.key)
        old_lines = old.text.split("\n") if old else ()
        added = "\n".join(set(new.text.split("\n")).difference(old_lines))
        placeholders = find_placeholders(new.placeholders, added)
        for supplier in sorted({placeholder.source for placeholder in placeholders}, key=str):
            detail = compose(
                t"the object has a new use of a value from {supplier}, which policy rules can't "
                t"check"
            )
            yield Diagnostic.of(Reason.NEW_USE, detail, new.object_key)
