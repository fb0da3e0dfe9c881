"""The options for comparing the base's manifests with the head's."""

from collections.abc import Callable, Mapping
from fnmatch import fnmatchcase
from typing import Any

from msgspec import field

from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.objects.documents import ManifestInput
from foretell.kubernetes.objects.identity import Identity, KubeObject
from foretell.secrets.names import DEFAULT_NAMES, SecretNames


class IgnoreRule(Frozen):
    """Fields whose differences don't count as changes.

    Attributes:
        pointers: JSON pointers (RFC 6901), in which `*` matches any one segment.
        names: Field names, which match at any depth.
        transform: Returns the object without the ignored fields. It must not modify its argument.
        group, kind, namespace, name: Glob patterns that select the objects.
    """

    pointers: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    transform: Callable[[KubeObject], KubeObject] | None = None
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


class CompareOptions(Frozen):
    """Options for `compare`.

    Attributes:
        default_namespace: The namespace of objects that don't set one.
        base_namespace: If not empty, overrides `default_namespace` for the base's manifests.
        implicit_namespaces: The head's objects whose namespace the caller has already filled in.
        names: The field names whose values count as secrets.
        base_second_render, head_second_render: A second render of the same input. Values
            that differ from the first render are random, and don't count as changes.
        base_variants, head_variants: YAML of other objects that may be deployed, such as a
            chart's output on a fresh install. It isn't diffed, but policy rules get new objects.
        parsed: Documents that are already parsed, by their text. This only saves time.
        live: The base's manifests were read from a cluster, so status and defaults are ignored.
        lacks_values: The real deployment may pass Helm values that these renders lack.
        context: The number of unchanged lines around each change.
        without_context: Objects whose diff has no unchanged lines, as those may hold undetected
            secrets. Each is given by its title, such as `HelmRelease/shop/web`.
        unrendered_inputs: The titles of objects that pass values to a chart or directory that
            wasn't rendered. Any of these values could be secret, so unchanged ones are omitted.
        base_source, head_source: The names of the two inputs in messages.
        side_names: Their names in the header of a diff.
        locations: The origins of documents, by their text. Messages prefer them to line numbers.
    """

    default_namespace: str = ""
    base_namespace: str = ""
    implicit_namespaces: frozenset[Identity] = frozenset()
    ignore: tuple[IgnoreRule, ...] = ()
    names: SecretNames = DEFAULT_NAMES
    base_second_render: ManifestInput | None = None
    head_second_render: ManifestInput | None = None
    base_variants: str = ""
    head_variants: str = ""
    parsed: NoRepr[Mapping[str, Any]] = field(default_factory=dict)
    live: bool = False
    lacks_values: bool = False
    context: int = 3
    without_context: frozenset[str] = frozenset()
    unrendered_inputs: frozenset[str] = frozenset()
    base_source: str = "the current side"
    head_source: str = "the proposed side"
    side_names: tuple[str, str] = ("current", "proposed")
    locations: NoRepr[Mapping[str, str]] = field(default_factory=dict)
