"""The options of a comparison. Nothing is hidden unless a rule says so."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any

from foretell.kubernetes.diff.identity import Identity
from foretell.secrets.names import DEFAULT_NAMES, SecretNames

ManifestInput = str | bytes | Sequence[tuple[str | bytes, str]]
"""Manifests: one YAML stream, or several with the name of each, such as a directory's files."""


@dataclass(frozen=True, slots=True)
class IgnoreRule:
    """Fields to ignore in the objects that match the globs `group`, `kind`, `namespace` and `name`.

    `pointers` are JSON pointers (RFC 6901), in which `*` matches any one segment. `names` are field
    names at any depth. `transform` returns the object without the ignored fields, and must not
    change its argument.
    """

    pointers: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    transform: Callable[[dict[str, Any]], dict[str, Any]] | None = None
    group: str = "*"
    kind: str = "*"
    namespace: str = "*"
    name: str = "*"

    def applies_to(self, identity: Identity) -> bool:
        """Return whether the rule applies to this object."""
        return (
            fnmatchcase(identity.group, self.group)
            and fnmatchcase(identity.kind, self.kind)
            and fnmatchcase(identity.namespace, self.namespace)
            and fnmatchcase(identity.name, self.name)
        )


@dataclass(frozen=True, slots=True)
class CompareOptions:
    """How two sides are compared.

    - `default_namespace`: for objects that don't set a namespace.
    - `current_namespace`: the default namespace of the current side, if it's a different one.
    - `ignore`: differences that don't count.
    - `names`: the field names whose values count as secrets.
    - `current_second_render`, `proposed_second_render`: a second render of the same input.
      Differences between the two renders aren't changes.
    - `current_variants`, `proposed_variants`: other objects that a side can deploy. They aren't
      compared, but rules get the new ones.
    - `parsed`: the values of the documents that are already parsed, by their text.
    - `live`: the current side was read from a cluster, so status, defaults and the server's own
      fields are ignored.
    - `context`: the number of unchanged lines around each change.
    - `without_context`: the titles of the objects whose unchanged lines may have unknown secrets.
    - `unrendered_inputs`: the titles of the objects that pass values to a skipped or failed source.
    - `current_source`, `proposed_source`: names of the sides in messages.
    """

    default_namespace: str = ""
    current_namespace: str = ""
    ignore: tuple[IgnoreRule, ...] = ()
    names: SecretNames = DEFAULT_NAMES
    current_second_render: ManifestInput | None = None
    proposed_second_render: ManifestInput | None = None
    current_variants: str = ""
    proposed_variants: str = ""
    parsed: Mapping[str, Any] = field(default_factory=dict, repr=False)
    live: bool = False
    context: int = 3
    without_context: frozenset[str] = frozenset()
    unrendered_inputs: frozenset[str] = frozenset()
    current_source: str = "the current side"
    proposed_source: str = "the proposed side"
