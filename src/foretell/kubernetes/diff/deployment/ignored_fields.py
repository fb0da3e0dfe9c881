"""Evaluate Argo CD's `ignoreDifferences` and the `ignore` rules of a Flux Kustomization.

These rules affect the deployment: if an Application ignores `/spec/replicas`, an edit of that field
starts no sync. In contrast, the user's own rules (ignore.py) only hide differences in a report.
For Flux, see `DriftIgnoreRules` in kustomization_controller.go (kustomize-controller 1.9.6).
"""

import re
from collections.abc import Callable, Iterator, Mapping

from foretell.frozen import replace
from foretell.kubernetes.deployers.releases import DeployerRules, DeployTool, IgnoredFields
from foretell.kubernetes.diff.ignore import apply_ignore_rules
from foretell.kubernetes.diff.options import IgnoreRule
from foretell.kubernetes.diff.pairing import Pair
from foretell.kubernetes.objects.identity import KubeObject
from foretell.text.nested import get_map
from foretell.text.patterns import has_match

JqFilters = Mapping[str, Callable[[KubeObject], KubeObject]]
"""For each jq path expression, a function that returns an object without the selected fields."""

_SELECTOR_TERM = re.compile(r"(?>[^,(]|\([^()]*+\))++")
"""The text up to the next comma outside of parentheses."""
_REQUIREMENT = re.compile(r"(!?)\s*+([\w./-]++)\s*+(?:(==?|!=|in\b|notin\b)(.*))?", re.DOTALL)
"""Splits a term into an optional `!`, the key, and an optional operator with its operand."""


def remove_ignored_fields(pair: Pair, deployer_rules: DeployerRules, jq_filters: JqFilters) -> Pair:
    """Remove the differences that the deployer ignores. Return `pair` itself if there are none."""
    rules = tuple(list_ignore_rules(deployer_rules, pair.new, jq_filters)) if pair.new else ()
    filtered = apply_ignore_rules(pair.old, pair.new, pair.identity, rules)
    if not filtered.has_ignored_changes:
        return pair
    return replace(pair, old=filtered.old, new=filtered.new)


def respects_ignored_fields(deployer_rules: DeployerRules) -> bool:
    """Return whether an update of other fields leaves the ignored ones as they are.

    See "Respect ignore differences configs" in docs/user-guide/sync-options.md (Argo CD 3.5.13).
    """
    if deployer_rules.tool is DeployTool.ARGO_CD:
        return "RespectIgnoreDifferences=true" in deployer_rules.sync_options
    return True


def list_ignore_rules(
    deployer_rules: DeployerRules, manifest: KubeObject, jq_filters: JqFilters
) -> Iterator[IgnoreRule]:
    """Yield the rules for the fields that the deployer ignores in an object.

    A jq expression that `jq_filters` lacks ignores nothing.
    """
    for entry in deployer_rules.ignored:
        if _is_selected(entry, manifest):
            # Skip pointers with `*`: it's a wildcard in an IgnoreRule, but not in Flux or Argo CD.
            yield IgnoreRule(tuple(path for path in entry.pointers if "*" not in path.split("/")))
            yield from (IgnoreRule(transform=jq_filters[jq]) for jq in entry.jq if jq in jq_filters)


def _is_selected(entry: IgnoredFields, manifest: KubeObject) -> bool:
    """Match like `MatchUnstructured` in jsondiff/selector.go (fluxcd/pkg/ssa 0.76.2)."""
    group, _, version = str(manifest["apiVersion"]).rpartition("/")
    metadata = manifest["metadata"]
    values = {**metadata, "group": group, "version": version, "kind": manifest["kind"]}
    try:
        is_match = all(
            has_match(str(values.get(key) or ""), f"^(?:{pattern})$")
            for key, pattern in entry.patterns.items()
        )
    except ValueError:  # an invalid pattern
        return False
    return (
        is_match
        and _matches_selector(entry.labels, get_map(metadata, "labels"))
        and _matches_selector(entry.annotations, get_map(metadata, "annotations"))
    )


def _matches_selector(selector: str, labels: Mapping[str, object]) -> bool:
    """Evaluate a Kubernetes label selector. An empty one matches everything.

    >>> _matches_selector("app=web,tier notin (db,cache),!canary", {"app": "web"})
    True
    """
    for term in _SELECTOR_TERM.findall(selector):
        requirement = _REQUIREMENT.fullmatch(term.strip())
        if requirement is None:
            return False

        negation, key, operator, operand = requirement.groups("")
        values = [value.strip() for value in operand.strip(" ()").split(",")]
        has_label = key in labels and (not operator or labels[key] in values)
        needs_label = not negation and operator not in ("!=", "notin")
        if has_label != needs_label:
            return False
    return True
