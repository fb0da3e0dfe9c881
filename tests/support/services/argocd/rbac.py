"""Permissions: the lines of Argo CD's `policy.csv`, with its wildcards.

Source: docs/operator-manual/rbac.md of argoproj/argo-cd.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase


@dataclass(frozen=True, slots=True)
class Policy:
    """`p, <subject>, <resource>, <action>, <object>, allow|deny`."""

    subject: str
    resource: str
    action: str
    object: str
    allows: bool = True

    def matches(self, resource: str, action: str, object: str) -> bool:
        """Return whether the policy applies to this call. As in Argo CD, `*` also matches "/"."""
        pairs = ((resource, self.resource), (action, self.action), (object, self.object))
        return all(fnmatchcase(value, pattern) for value, pattern in pairs)


ADMIN = (Policy("role:admin", "*", "*", "*"),)


def read_policies(csv: str) -> list[Policy]:
    """Return the `p` lines, without `g` lines and comments. Raises ValueError for others."""
    policies = []
    for line in csv.splitlines():
        parts = [part.strip() for part in line.split(",")]
        if not parts[0] or parts[0].startswith("#") or parts[0] == "g":
            continue
        if len(parts) != 6 or parts[0] != "p" or parts[5] not in ("allow", "deny"):
            raise ValueError(f"no policy: {line}")
        policies.append(Policy(parts[1], parts[2], parts[3], parts[4], parts[5] == "allow"))
    return policies


def is_permitted(policies: Iterable[Policy], resource: str, action: str, object: str) -> bool:
    """Return whether the call is permitted. A denial takes precedence."""
    matching: Sequence[Policy] = [
        policy for policy in policies if policy.matches(resource, action, object)
    ]
    return bool(matching) and all(policy.allows for policy in matching)
