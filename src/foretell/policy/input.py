"""Create the `input` document of policy rules from the results of one agent for one target.

Each result has a *kind*, such as `manifest` or `plan`, and appears parsed at `input.KIND`, with its
`current` and `proposed` state and its `changes`. The states come from the first of these that the
result has:

1. `unmasked`: real values, including secrets. Stored results never have it.
2. `policy`: masked values that the agent has prepared for rules.
3. The result's text, which is parsed here.

Users' rules depend on these keys: after a rename, a rule that reads the old key stops denying.
"""

import json
from collections.abc import Iterator, Sequence
from typing import Any, Final

from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.model.finding import sort_findings
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.plan import JsonObject
from foretell.model.results.change import Action, Effect, ResourceChange
from foretell.model.results.impact import get_impact
from foretell.model.results.result import ChangeValues, KindResult
from foretell.model.rule_input import KindDocument, build_rule_input
from foretell.secrets.masking import MASK, Secrets
from foretell.secrets.names import SecretNames
from foretell.text.diff.fields import FieldAction, FieldChange, append_key
from foretell.text.yaml import load_documents

MANIFEST_KINDS: Final = frozenset({"manifest", "cr", "values"})
"""Kinds whose text is a stream of manifests: for these, rules get a list of objects."""
AS_RENDERED: Final = "(as rendered)"
"""A key of the input that only Conftest policies get. It has `changes`, like a kind.

These repeat each object that has a default namespace, but without it, as `conftest test` would read
it. Policies need both forms: one may require a namespace, and another may forbid `kube-system`.
"""


def make_policy_input(context: DispatchContext, results: Sequence[KindResult]) -> JsonObject:
    """Return the input of policy rules for one invocation.

    It contains secrets if a result has `unmasked`. The input for stored results is safe to show.

    Raises InvalidRequest if manifests can't be parsed. Otherwise, a rule that looks for objects
    would find none and pass. The error doesn't quote any values from the manifests.
    """
    kinds: dict[str, KindDocument] = {result.kind: _parse_result(result) for result in results}
    findings = sort_findings(finding for result in results for finding in result.findings)
    document = build_rule_input(context, kinds, findings)

    resource = document["resource"]
    if "config" in resource:  # it may contain a literal password instead of a secret reference
        names = SecretNames(context.compare.mask_names, context.compare.show_names)
        resource["config"] = Secrets(names).mask_value(resource["config"])

    if changes := [change for result in results for change in _list_changes_as_rendered(result)]:
        document[AS_RENDERED] = {"changes": changes}
    return document


def _list_changes_as_rendered(result: KindResult) -> Iterator[JsonObject]:
    """Yield the changes whose new object has a default namespace, with that removed."""
    if result.unmasked is None:
        return

    pairs = list(zip(result.resources, result.unmasked.changes, strict=True))
    pairs += [(variant.change, variant.values) for variant in result.unmasked.variants]
    for change, values in pairs:
        if values.has_implicit_namespace and not _is_only_random(change, values):
            after = [_remove_namespace(manifest) for manifest in values.after]
            yield _format_change(change, replace(values, after=after))


def _remove_namespace(manifest: JsonObject) -> JsonObject:
    metadata = {key: value for key, value in manifest["metadata"].items() if key != "namespace"}
    return {**manifest, "metadata": metadata}


def _parse_result(result: KindResult) -> KindDocument:
    """Parse both sides and all changes of a result for the policy input."""
    try:
        current, proposed = _parse_sides(result)
        pairs = list(zip(result.resources, _parse_change_values(result), strict=True))
    except InvalidRequest as error:
        raise InvalidRequest(
            f"cannot evaluate rules: the {result.kind!r} text can't be parsed as Kubernetes "
            f"objects: {error.message}"
        ) from error

    # Variants are objects that the change can deploy, but that aren't in the diff.
    variants = result.unmasked.variants if result.unmasked else ()
    pairs += [(variant.change, variant.values) for variant in variants]
    if variants:
        proposed = [*proposed, *(obj for variant in variants for obj in variant.values.after)]

    for _, values in pairs:
        if values.hidden_keys:
            proposed = [obj for obj in proposed if obj not in values.after]
            proposed += _make_hidden_values_unknown(values).after

    changes = tuple(_format_change(*pair) for pair in pairs if not _is_only_random(*pair))
    return KindDocument(current, proposed, result.has_changes, changes)


def _is_only_random(change: ResourceChange, values: ChangeValues) -> bool:
    """Return whether an unchanged object is listed only to tell reviewers of its random values."""
    return values.is_repeated and change.effect is Effect.NONE and not values.hidden_keys


def _make_hidden_values_unknown(values: ChangeValues) -> ChangeValues:
    """List a Secret's hidden values as modified, and make the new ones null.

    Both sides have the same mask, so a rule that compares them would find no change.
    """
    (secret,) = values.after
    after = {**secret, "data": secret["data"] | dict.fromkeys(values.hidden_keys)}

    fields = {field.path: field for field in values.fields}
    if values.before:
        for path in _list_unknown_paths(values):
            fields.setdefault(path, FieldChange(path, FieldAction.MODIFY, old=MASK))
    return replace(values, after=[after], fields=tuple(fields.values()))


def _list_unknown_paths(values: ChangeValues) -> list[str]:
    return [append_key("data", key) for key in values.hidden_keys]


def _parse_sides(result: KindResult) -> tuple[Any, Any]:
    """Return the current and the proposed state as policy rules read them."""
    if sides := result.unmasked or result.policy:
        return sides.current, sides.proposed
    return (
        _parse_content(result, result.current, "current"),
        _parse_content(result, result.proposed, "proposed"),
    )


def _parse_change_values(result: KindResult) -> Sequence[ChangeValues]:
    """Return the values of each change: the real ones if the result has them, else the masked."""
    if result.unmasked:
        return result.unmasked.changes
    return [
        ChangeValues(
            name=change.name,
            namespace=change.namespace,
            before=_parse_content(result, change.before, change.title),
            after=_parse_content(result, change.after, change.title),
            fields=change.fields,
        )
        for change in result.resources
    ]


def _format_change(change: ResourceChange, values: ChangeValues) -> JsonObject:
    """Return one element of `input.KIND.changes`."""
    if values.hidden_keys:
        values = _make_hidden_values_unknown(values)

    action = change.action
    # If ignore rules hide all differences of an object, policy rules still see it as modified.
    if action is Action.NO_OP and change.is_suppressed and values.fields:
        action = Action.MODIFY

    return {
        "kind": change.kind,
        "name": values.name,
        "namespace": values.namespace,
        "action": action.value,
        "file": change.file or None,
        "before": values.before,
        "after": values.after,
        "after_unknown": _list_unknown_paths(values),
        "impact": get_impact(change).value,
        "fields": [
            {
                "path": field.path,
                "action": field.action.value,
                "old": field.old,
                "new": field.new,
                "immutable": field.is_immutable,
            }
            for field in values.fields
        ],
        "immutable_fields": list(change.immutable_fields),
        "hook_phases": list(change.hook_phases),
        "effect": change.effect.value,
        "reason": change.reason,
        "deployer": change.deployer,
        "kept": change.is_kept,
        "forgotten": change.is_forgotten,
        "regenerated": change.is_regenerated,
    }


def _parse_content(result: KindResult, text: str, source: str) -> Any:
    """Parse one side of a result or change. `source` names it in errors.

    Raises InvalidRequest if the text must be a stream of manifests, but isn't.
    """
    if result.policy is None and result.kind in MANIFEST_KINDS:
        return parse_manifests(text, source)
    return parse_text(text)


def parse_manifests(text: str, source: str) -> list[Any]:
    """Return the objects of a stream of manifests. Raises InvalidRequest for anything else."""
    documents = load_documents(text, source=source, unique_keys=True)
    for document in documents:
        if not isinstance(document.value, dict):
            raise InvalidRequest(f"{source} (line {document.line}) is not an object")
    return [document.value for document in documents]


def parse_text(text: str) -> Any:
    """Return the value of a JSON text, the objects of a stream of manifests, or the text itself."""
    if text.lstrip().startswith(("{", "[")):
        try:
            return json.loads(text)
        except ValueError:
            return text
    try:
        return parse_manifests(text, "result")
    except InvalidRequest:
        return text
