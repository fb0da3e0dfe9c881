"""Compare version numbers, and apply `required_version` as Terraform does with go-version."""

import operator
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from foretell.terraform.graph.expressions import Evaluator, convert_to_text, is_known
from foretell.terraform.graph.syntax import convert_to_native, parse_file
from foretell.terraform.names import CONFIGURATION_SUFFIXES, VERSION_PREFIX

OLDEST_VERSION: Final = "1.0.0"
"""The oldest version that Foretell supports."""
_CLAUSE: Final = re.compile(rf"(~>|[<>!]=|[<>=]?)\s*+v?({VERSION_PREFIX.pattern})", re.ASCII)
_COMPARISONS: Final = {
    "=": operator.eq,
    "!=": operator.ne,
    ">": operator.gt,
    ">=": operator.ge,
    "<": operator.lt,
    "<=": operator.le,
}
_OVERRIDE_FILE: Final = re.compile(r"(?:^|_)override\.(?:tf|tofu)(?:\.json)?$")


class _Clause(NamedTuple):
    comparison: str
    version: str

    def allows(self, version: str) -> bool:
        actual = read_numbers(version)
        bound = read_numbers(self.version)
        if self.comparison != "~>":
            return bool(_COMPARISONS[self.comparison](actual, bound))

        fixed_count = self.version.count(".")  # only the last number that is written may grow
        return actual >= bound and actual[:fixed_count] == bound[:fixed_count]


def read_numbers(version: str) -> tuple[int, ...]:
    """Return the major, minor and patch number.

    >>> read_numbers("1.10.0-rc1"), read_numbers("1.5")
    ((1, 10, 0), (1, 5, 0))
    """
    match = VERSION_PREFIX.match(version)
    numbers = map(int, match[0].split(".")) if match else ()
    return (*numbers, 0, 0, 0)[:3]


def read_required_versions(files: Mapping[str, str]) -> tuple[str, ...]:
    """Return the `required_version` constraints among the texts of a module's files, by name."""
    constraints: list[str] = []
    overrides: list[str] = []
    for name in sorted(files):
        if not _is_loaded(name, files):
            continue
        if _OVERRIDE_FILE.search(name):
            overrides = _read_constraints(name, files[name]) or overrides
        else:
            constraints += _read_constraints(name, files[name])
    return tuple(overrides or constraints)


def _is_loaded(name: str, files: Mapping[str, str]) -> bool:
    is_replaced = ".tf" in name and ".tofu".join(name.rsplit(".tf", 1)) in files
    return name.endswith(CONFIGURATION_SUFFIXES) and not name.startswith(".") and not is_replaced


def _read_constraints(name: str, text: str) -> list[str]:
    file = parse_file(convert_to_native(name, text)) if "required_version" in text else None
    if file is None:
        return []

    values = (
        convert_to_text(Evaluator().evaluate(block.attributes["required_version"]))
        for block in file.blocks
        if block.type == "terraform" and "required_version" in block.attributes
    )
    return list(filter(is_known, values))


def satisfies(version: str, constraint: str) -> bool:
    """Return whether a version meets a constraint. An invalid one is left to Terraform to report.

    Terraform compares only the numbers of a prerelease, and rejects a constraint that names one.

    >>> satisfies("1.5.7", "~> 1.5.0"), satisfies("1.6.0", ">= 1.2, < 1.6")
    (True, False)
    """
    return all(clause.allows(version) for clause in _parse_constraint(constraint))


def join_constraints(constraints: Iterable[str]) -> str:
    """Return one constraint that is equivalent to the valid ones, and is safe to show.

    >>> join_constraints([">=1.2,<2", "nonsense", "1.5.7"])
    '>= 1.2, < 2, = 1.5.7'
    """
    clauses = (clause for constraint in constraints for clause in _parse_constraint(constraint))
    return ", ".join(dict.fromkeys(map(" ".join, clauses)))


def find_oldest_allowed(constraint: str) -> str | None:
    """Return the oldest supported version that meets a constraint, or None if none can.

    >>> find_oldest_allowed("> 1.5.6, < 2"), find_oldest_allowed("~> 0.14.0")
    ('1.5.7', None)
    """
    clauses = _parse_constraint(constraint)
    oldest = read_numbers(OLDEST_VERSION)
    candidates = {oldest}
    for clause in clauses:
        major, minor, patch = read_numbers(clause.version)
        candidates |= {(major, minor, patch), (major, minor, patch + 1)}

    for numbers in sorted(candidates):
        version = ".".join(map(str, numbers))
        if numbers >= oldest and all(clause.allows(version) for clause in clauses):
            return version
    return None


def _parse_constraint(constraint: str) -> Sequence[_Clause]:
    """Return the parts between the commas, or nothing if one of them is invalid."""
    clauses = []
    for part in constraint.split(","):
        match = _CLAUSE.fullmatch(part.strip())
        if match is None:
            return ()
        clauses.append(_Clause(match[1] or "=", match[2]))
    return clauses
