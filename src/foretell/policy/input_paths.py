"""Find references to parts of the policy input that never exist, such as `input.plan.chnages`.

Such a reference is undefined in Rego, which OPA accepts: the rule would deny nothing, and pass.

`make_example_input` builds an input that has every key, and each reference is looked up in it. An
optional key must be present in that example, or rules that read it are rejected. The published
schema of the input derives from the same example.

`opa check --schema` can't replace this module. It misses typos in `every` and in the key of
`object.get`, and it rejects a plug-in's kind, fallbacks, and rules that use `with input as`.

Results are at `input.KIND`, where the *kind* is `manifest`, `plan` and so on. A plug-in can add a
kind of any name, so an unknown one isn't always a mistake:

    input.pulumi.changes      accepted: it has the fields of a kind, and resembles no known key
    input.manifests.changes   reported with `may_be_plugin_kind`: probably a typo
    input.spec.replicas       reported: no kind has the field `replicas`

A module may support several shapes of input, so that it also runs in Conftest. A path through a
constant such as `tfplan := input`, or into the text of a Terraform change, is therefore reported
only if a `deny` or `warn` rule requires it and has no fallback.
"""

import difflib
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from itertools import chain
from typing import Any

from foretell.frozen import Frozen
from foretell.inventory.validation import suggest
from foretell.model.finding import Finding, Severity
from foretell.model.inputs.context import AgentRef, Version
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import AgentSpec, Deployment, Environment, Resource
from foretell.model.inputs.side_builder import SideBuilder
from foretell.model.inputs.target import Target
from foretell.model.plan import (
    AgentId,
    DeploymentId,
    EnvironmentId,
    InvocationId,
    PlanId,
    ResourceId,
    WorkspaceId,
)
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.result import PLAN_KIND, UNRENDERED, Kind, KindResult
from foretell.policy.input import MANIFEST_KINDS, make_policy_input
from foretell.policy.rego import Definition, Module, Reference, RefPath, Segment
from foretell.text.diff.fields import FieldAction, FieldChange

CONFTEST_HINT = "If the rule was written for Conftest, set the option `conftest` to its directory"

_TYPO_SIMILARITY = 0.75
_OBJECT_KEYS = ("apiVersion", "kind", "metadata", "spec", "data", "rules", "subjects", "webhooks")
_PLAN_KEYS = (
    "configuration",
    "output_changes",
    "planned_values",
    "prior_state",
    "resource_changes",
    "resource_drift",
    "variables",
)
_CONFTEST_KEYS = (*_OBJECT_KEYS, *_PLAN_KEYS)
"""Top-level keys of a Kubernetes object or a Terraform plan."""


class UndefinedPath(Frozen):
    """A reference to a field that no built-in agent produces.

    Attributes:
        may_be_plugin_kind: It looks like a typo, but a plug-in could have a kind of that name, as
            in `input.manifests.changes`.
    """

    reference: Reference
    explanation: str
    may_be_plugin_kind: bool


def find_undefined_paths(module: Module) -> Iterator[UndefinedPath]:
    """Yield the references to missing fields of `input`, except those to a plug-in's kind."""
    if module.replaces_input:
        return

    yield from _check_references(module.references)
    yield from _find_paths_without_fallback(module)


def _find_paths_without_fallback(module: Module) -> Iterator[UndefinedPath]:
    """Yield the undefined paths that a `deny` or `warn` rule requires, also through other rules."""
    definitions = chain.from_iterable(module.definitions.values())
    references = {reference for definition in definitions for reference in definition.references}
    problems = (*_check_references(references), *_find_reads_of_plan_text(references))
    undefined = {problem.reference: problem for problem in problems}

    required = _Requirements(module, set(undefined))
    for name in (*module.deny_rules, *module.warn_rules):
        yield from (undefined[reference] for reference in required.to_be_defined[name])


class _Requirements:
    """The undefined references that each rule requires, directly or through other rules.

    Attributes:
        to_be_defined: By rule name, the references without which the rule has no value.
        to_be_true: Those without which it can't be true. Here, `false` is no fallback.
    """

    def __init__(self, module: Module, undefined: set[Reference]) -> None:
        self._undefined = undefined
        self.to_be_defined: dict[str, set[Reference]] = {}
        self.to_be_true: dict[str, set[Reference]] = {}

        checks = {*module.deny_rules, *module.warn_rules}
        for name, definitions in module.definitions.items():  # dependencies come first
            # Each `deny contains …` is a check of its own, so it's no fallback for the others.
            needs_all = name in checks and definitions[0].is_partial
            not_false = [definition for definition in definitions if not definition.is_false]
            self.to_be_defined[name] = self._find_in_rule(definitions, needs_all=needs_all)
            self.to_be_true[name] = self._find_in_rule(not_false, needs_all=needs_all)

    def _find_in_rule(
        self, definitions: Sequence[Definition], *, needs_all: bool
    ) -> set[Reference]:
        required = [self._find_in_definition(definition) for definition in definitions]
        has_working_definition = not all(required)
        if has_working_definition and not needs_all:
            return set()
        return set().union(*required)

    def _find_in_definition(self, definition: Definition) -> set[Reference]:
        required = self._undefined.intersection(definition.references)
        for name in definition.dependencies:
            is_condition = name in definition.conditions
            required |= self.to_be_true[name] if is_condition else self.to_be_defined[name]
        return required


def _find_reads_of_plan_text(references: Iterable[Reference]) -> Iterator[UndefinedPath]:
    """Yield the references to a field or element of a Terraform change's `before` or `after`."""
    for reference in references:
        match reference.path:
            case ("input", "plan", "changes", int() | None, "before" | "after" as side, _, *_):
                explanation = (
                    f"`input.plan.changes[_].{side}` is plain text and has no fields: did you mean "
                    f"`input.plan.proposed.resource_changes[_].change.{side}`?"
                )
                # A plug-in can return a `plan` whose changes are JSON.
                yield UndefinedPath(reference, explanation, may_be_plugin_kind=True)
            case _:
                pass


def _check_references(references: Iterable[Reference]) -> Iterator[UndefinedPath]:
    """Yield the references to fields that the example input doesn't have."""
    references = [reference for reference in references if reference.path[:1] == ("input",)]
    # If a rule reads `input.pulumi.changes`, then a bare `input.pulumi` is accepted too.
    plugin_roots = {
        reference.path[:2] for reference in references if _is_clearly_plugin_path(reference.path)
    }

    for reference in references:
        path = reference.path
        if path in plugin_roots or _is_clearly_plugin_path(path):
            continue
        if explanation := _explain_undefined(reference):
            yield UndefinedPath(reference, explanation, _may_be_plugin_path(path))


def _may_be_plugin_path(path: RefPath) -> bool:
    """Return whether a plug-in could define a path. Its kind has any name, but the usual fields."""
    _input, kind, *fields = path
    if kind in _list_top_level_keys():
        return False
    if fields and isinstance(fields[0], str):
        return fields[0] in _list_kind_fields()
    return kind not in _CONFTEST_KEYS


def _is_clearly_plugin_path(path: RefPath) -> bool:
    """Return whether a path reads a field of an unknown kind that doesn't look like a typo."""
    match path:
        case (_, kind, str() | None, *_) if _may_be_plugin_path(path):
            known_names = [*_list_top_level_keys(), *_list_kind_fields()]
            return _find_similar(str(kind), known_names) is None
        case _:
            return False


def _find_similar(key: str, names: Sequence[str]) -> str | None:
    """Return the name that `key` seems to be a misspelling of, if any."""
    matches = difflib.get_close_matches(key.lower(), names, n=1, cutoff=_TYPO_SIMILARITY)
    return matches[0] if matches else None


def _explain_undefined(reference: Reference) -> str | None:
    """Explain why the reference is never defined, or return None if there is nothing to report."""
    path = reference.path
    # The parts of the example that `path[:index]` selects. After `[_]`, there can be several.
    values: Sequence[Any] = [make_example_input()]
    for index, segment in enumerate(path[1:], start=1):
        if {} in values:  # free-form content, which can have any key
            return None

        children = [child for value in values for child in _select_children(value, segment)]
        if children:
            values = children
            continue

        # After `x := input.resource.typo`, report that assignment, and not each use of `x`.
        if index < reference.variable_path_length:
            return None
        if index == 1:
            return _explain_missing_top_level_key(str(segment))
        return _explain_missing_key(path[:index], str(segment), values)
    return None


def _explain_missing_top_level_key(key: str) -> str:
    """Explain an unknown `input.KEY`."""
    if key in _CONFTEST_KEYS:
        return f"the input has no `{key}`. {CONFTEST_HINT}"

    # The author may have left out the kind, as in `input.changes`.
    similar_field = _find_similar(key, _list_kind_fields())
    if similar_field and not _find_similar(key, _list_top_level_keys()):
        return (
            f"the input has no `{key}`: did you mean `input.manifest.{similar_field}`, or for "
            f"Terraform `input.plan.{similar_field}`?"
        )

    suggestion = suggest(key, _list_top_level_keys())
    if not suggestion.endswith("?"):
        suggestion += "."
    return (
        f"the input has no `{key}` (the planned state is in `input.manifest.proposed` or "
        f"`input.plan.proposed`): {suggestion} {CONFTEST_HINT}"
    )


def _select_children(value: Any, segment: Segment) -> Sequence[Any]:
    """Return the child that a constant key selects. An index or a variable selects all children."""
    match value:
        case dict() if isinstance(segment, str):
            return [value[segment]] if segment in value else []
        case dict():
            return [*value.values()]
        case list() if not isinstance(segment, str):
            return value
        case _:
            return []


def _explain_missing_key(parent: RefPath, key: str, values: Sequence[Any]) -> str:
    """Explain that `parent` has no `key`. `values` are its values in the example input."""
    segments = [f".{segment}" if isinstance(segment, str) else "[_]" for segment in parent[1:]]
    name = f"`input{''.join(segments)}`"
    valid_keys = {field for value in values if isinstance(value, dict) for field in value}

    if parent == ("input", PLAN_KIND) and key in _PLAN_KEYS:
        return f"{name} has no `{key}`: did you mean `input.plan.proposed.{key}`?"
    if valid_keys:
        return f"{name} has no `{key}`: {suggest(key, sorted(valid_keys))}"
    if any(isinstance(value, list) for value in values):
        return f"{name} is a list and has no `{key}`: iterate over it with `some … in`"
    return f"{name} is a single value and has no `{key}`"


def _list_top_level_keys() -> list[str]:
    return list(make_example_input())


def _list_kind_fields() -> list[str]:
    """Return the fields that every kind has, such as `proposed` and `changes`."""
    return list(make_example_input()[PLAN_KIND])


@cache
def make_example_input() -> dict[str, Any]:
    """Return an input with every documented key.

    Only its shape matters, so the strings are placeholders. An empty map stands for free-form
    content, such as metadata, which can have any key.
    """
    deployment = Deployment(DeploymentId("d"), "d", "d")
    target = Target(Environment(EnvironmentId("e"), "e"), Resource(ResourceId("r"), "r", "r"))
    agent = AgentSpec(AgentId("a"), "a", "a")
    side = SideBuilder(deployment, lambda *_: True).build_side(target, agent, Version("v"))
    context = DispatchContext(
        invocation_id=InvocationId("i"),
        plan_id=PlanId("p"),
        workspace_id=WorkspaceId("w"),
        agent=AgentRef(agent.id, agent.name, agent.type),
        current=side,
        proposed=side,
    )

    change = ResourceChange(
        "k",
        "n",
        Action.MODIFY,
        before="{}",
        after="{}",
        file="f",
        fields=(FieldChange("p", FieldAction.MODIFY, {}, {}),),
        immutable_fields=("p",),
        hook_phases=("test",),
    )

    kinds = (*sorted(MANIFEST_KINDS), PLAN_KIND, UNRENDERED)
    findings = (Finding(Severity.NOTE, "c", "o", "f", "m"),)
    results = [
        KindResult(
            Kind(kind),
            current="{}",
            proposed="{}",
            has_changes=True,
            resources=(change,),
            findings=findings,
        )
        for kind in kinds
    ]
    document = dict(make_policy_input(context, results))
    document["manifest"]["changes"][0]["after_unknown"].append("p")  # an empty list has no shape
    return document
