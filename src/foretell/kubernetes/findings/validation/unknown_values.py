"""Find the values that only the real cluster has, and the refusals that they may explain.

A value is *unknown* if it has a variable such as `${COUNT}`, or a *placeholder*: a string that the
render used in place of a secret.
"""

from collections.abc import Collection, Iterator

from foretell.kubernetes.findings.cluster import ClusterObject
from foretell.kubernetes.findings.pods import is_unresolved
from foretell.kubernetes.findings.validation.candidates import Candidate
from foretell.kubernetes.findings.validation.errors import UNKNOWN_FIELD
from foretell.kubernetes.findings.validation.refusal import ObjectRefusal
from foretell.kubernetes.objects.secret_values import decode_secret_value
from foretell.text.nested import FieldPath

_FREE_TEXT = {"command", "args", "value", "image", "annotations", "data", "description"}
"""Fields that take almost any text. A variable there doesn't explain an error somewhere else."""


def has_unchecked_values(resource: ClusterObject, placeholders: Collection[str]) -> bool:
    """Return whether a variable or placeholder is in an image, or anywhere outside of free text."""
    paths = find_unknown_values(resource.value, placeholders)
    return any(_FREE_TEXT.isdisjoint(path) or path[-1] == "image" for path in paths)


def may_hide_unchecked_values(resource: ClusterObject, placeholders: Collection[str]) -> bool:
    """Return whether only a refusal could show that the object has unchecked values.

    For example, `value: ${POOL}` passes for free text, but the server refuses it in a toleration.
    """
    for path in find_unknown_values(resource.value, placeholders):
        match path:
            case (*_, "annotations" | "data" | "command" | "args", key) if not is_unresolved(key):
                pass
            case (*_, "env", int(), "value") | (*_, "description"):
                pass
            case _:
                return not has_unchecked_values(resource, placeholders)
    return False


def is_due_to_unknown_value(
    refusal: ObjectRefusal, candidate: Candidate, placeholders: Collection[str]
) -> bool:
    """Return whether a variable such as `${COUNT}`, or a placeholder, may explain the refusal."""
    problem = refusal.problem
    if any(find_unknown_values([problem.value, problem.field], placeholders)):
        return True
    if problem.reason == UNKNOWN_FIELD:
        return False

    # An error that quotes an invalid value is about that field. Others can be caused elsewhere: a
    # mount is "not found" if its volume is named `${NAME}`. Their scope is the first two levels
    # of the path, such as `spec.template`.
    path = refusal.path
    quotes_invalid_value = problem.value and problem.reason != "not found"
    scope = path if quotes_invalid_value else path[:2]
    # In `data: {"bad key": "${VALUE}"}`, the key is invalid whatever the value is.
    is_about_key = bool(path) and problem.value.strip('"') == path[-1]

    # The old version counts too: `${CLASS}` to `fast` may only seem to change an immutable field.
    # The price is that `${COUNT}` to `-1` gets a "not checked" note instead of a failure.
    for version in candidate.versions:
        for unknown_path in find_unknown_values(version.value, placeholders):
            if unknown_path == path and not is_about_key:
                return True
            if unknown_path[: len(scope)] == scope and _FREE_TEXT.isdisjoint(unknown_path):
                return True
    return False


def is_unknown_text(text: str, placeholders: Collection[str]) -> bool:
    """Return whether a string has a variable or a placeholder, directly or encoded in base64."""
    content = decode_secret_value(text)
    forms = [text, content.decode(errors="replace")] if isinstance(content, bytes) else [text]
    return is_unresolved(forms) or any(word in form for word in placeholders for form in forms)


def find_unknown_values(
    value: object, placeholders: Collection[str], path: FieldPath = ()
) -> Iterator[FieldPath]:
    """Yield the paths of the keys and values whose real text is unknown.

    >>> list(find_unknown_values({"replicas": "${COUNT}", "args": ["-p", "dummy"]}, ["dummy"]))
    [('replicas',), ('args', 1)]
    """
    if isinstance(value, str) and is_unknown_text(value, placeholders):
        yield path
    elif isinstance(value, dict | list):
        children = value.items() if isinstance(value, dict) else enumerate(value)
        for key, child in children:
            if is_unresolved(key):
                yield (*path, key)
            yield from find_unknown_values(child, placeholders, (*path, key))
