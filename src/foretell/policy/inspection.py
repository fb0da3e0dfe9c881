"""Find mistakes that OPA accepts, but that would make a rule pass without checking anything.

For example, a rule named `denny` is never queried, and `data.lib.images` is always undefined.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from foretell.policy.input_paths import find_undefined_paths
from foretell.policy.rego import Module
from foretell.policy.runtime import RegoError


@dataclass(frozen=True, slots=True)
class Inspection:
    """The result of checking a module. `module` is None if it doesn't compile."""

    module: Module | None
    errors: Sequence[RegoError] = ()
    warnings: Sequence[RegoError] = ()


def inspect_module(module: Module, *, has_plugins: bool) -> Inspection:
    """Check that a module has a `deny` or `warn` rule, and no undefined references.

    With `has_plugins`, an unknown key of `input` that a plug-in could provide is only a warning.
    """
    errors = list(_find_reads_of_other_packages(module))
    if not module.deny_rules and not module.warn_rules:
        errors.append(RegoError(0, "the module has no `deny` and no `warn` rule"))

    warnings = []
    for undefined in find_undefined_paths(module):
        problem = RegoError(module.find_line(undefined.reference), undefined.explanation)
        if has_plugins and undefined.may_be_plugin_kind:
            warnings.append(problem)
        else:
            errors.append(problem)
    return Inspection(module, _sort_errors(errors), _sort_errors(warnings))


def _find_reads_of_other_packages(module: Module) -> Iterator[RegoError]:
    for reference in module.references:
        path = reference.literal_path
        is_own_package = path[: len(module.package)] == module.package
        if path[0] == "data" and not is_own_package:
            name = ".".join(key for key in path if isinstance(key, str))
            message = f"{name} is undefined: a rule can read `input` and its own package only"
            yield RegoError(module.find_line(reference), message)


def _sort_errors(errors: Iterable[RegoError]) -> Sequence[RegoError]:
    return sorted(set(errors), key=lambda error: (error.line, error.message))
