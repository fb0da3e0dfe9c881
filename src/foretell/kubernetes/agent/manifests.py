"""The input and the output of `compare_manifests`. Plug-ins use them through `foretell.agents`.

A target's current and proposed sides each render to `Manifests`. A simple agent needs only
`Manifests(text)`: the other fields refine the comparison.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

from foretell.frozen import Frozen, get_fields, replace
from foretell.kubernetes.deployers.deleted_scopes import DeletedScope
from foretell.kubernetes.deployers.helm_objects import remove_objects
from foretell.kubernetes.deployers.releases import ReleaseObjects
from foretell.kubernetes.objects.identity import Identity
from foretell.model.diagnostic import Diagnostic
from foretell.model.inputs.inventory import CompareSettings
from foretell.model.results.result import Kind, KindResult
from foretell.prose import ObjectKey

MANIFEST = Kind("manifest")
UNKNOWN_BASE_HINT = "record the current version, or compare with a base revision"


@dataclass(frozen=True, slots=True)
class Manifests:
    """The objects that one side renders, as a stream of YAML or JSON documents.

    Attributes:
        second_render: The same input, rendered again. Fields that differ from `text` are random,
            and don't count as changes. If nothing can be random, pass `text`. None means "not
            checked": fields that are random on the other side then count as random here.
        namespace: The namespace of the objects that name none.
        name: Identifies the render in errors.
        cache_key: Identifies the content, which is hashed if this is "".
        values: The renderer's input, such as Helm values. Its secrets are masked in `text`.
        related: Other objects of the same target. Their secrets are masked in `text`.
        releases: The tools that deploy the objects. They decide, for example, whether a removed
            object is deleted.
        deleted_scopes: The Namespaces and CRDs that the change deletes outside of this render.
        kube_version: The cluster's version of Kubernetes, or "" if it's unknown.
        variants: Other objects that this side can deploy, such as those of a new Helm release's
            first upgrade. Policy rules get them, but the diff doesn't.
        is_partial: The side has more objects, which are compared elsewhere or not at all.
        parsed: The documents that are already parsed, by their text including its `---`.
        implicit_namespaces: The objects whose namespace was filled in after rendering.
        locations: For messages, the file or output that a document comes from, keyed like `parsed`.
    """

    text: str = field(repr=False)
    second_render: str | None = field(default=None, repr=False)
    namespace: str = ""
    name: str = ""
    cache_key: str = ""
    values: Any = field(default=None, repr=False)
    related: str = field(default="", repr=False)
    releases: tuple[ReleaseObjects, ...] = ()
    deleted_scopes: tuple[DeletedScope, ...] = ()
    kube_version: str = ""
    variants: str = field(default="", repr=False)
    is_partial: bool = False
    parsed: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)
    implicit_namespaces: frozenset[Identity] = field(default=frozenset(), repr=False)
    locations: Mapping[str, str] = field(default_factory=dict, repr=False)

    @property
    def has_random_values(self) -> bool:
        """Whether the input was rendered twice, with different results."""
        return self.second_render is not None and self.second_render != self.text

    @property
    def key_content(self) -> dict[str, Any]:
        identified = ("text", "second_render", "values", "related") if self.cache_key else ()
        return get_fields(self) | dict.fromkeys(("parsed", *identified))

    def without(self, keys: Collection[ObjectKey]) -> Manifests:
        """Leave objects out of the diff, but keep them for masking and for policy rules."""
        if not keys:
            return self
        text = remove_objects(self.text, keys, self.namespace)
        second_render = self.second_render
        if second_render:
            second_render = remove_objects(second_render, keys, self.namespace)
        return replace(
            self,
            text=text,
            second_render=second_render,
            related=f"{self.related}\n---\n{self.text}",
            variants=f"{self.variants}\n---\n{self.text}",
        )


@dataclass(frozen=True, slots=True)
class DiffConfig:
    """How to compare two renders.

    Attributes:
        placeholders: The texts that the renderer got in place of secrets. They are masked.
        subject: Names the source in messages, as in "the chart renders no objects".
        kind: The label of the result, if an agent returns several.
        use_cache: Turn it off if no two targets have the same objects.
        has_findings: Whether to check what would fail in the cluster. Turn it off if the objects
            aren't deployed, or are checked together with others.
        related: Other manifests of the same target. Their secrets are masked too.
        unknown_current_hint: Advice for the warning that the deployed version is unknown.
        without_context: The titles (`Kind/namespace/name`) of the objects whose diffs omit
            unchanged lines, because those may contain unknown secrets.
        unrendered_inputs: The titles of the objects that pass values to a skipped or failed source.
        always_masked: Secrets that are masked even if they're short or plain words.
        hashed_inputs: The inputs that a chart may have hashed into a Secret. They are masked.
        outside_git: The renderer's inputs that don't come from git, or None if that is unknown.
    """

    settings: CompareSettings
    placeholders: frozenset[str]
    subject: str
    kind: Kind = MANIFEST
    use_cache: bool = True
    has_findings: bool = True
    related: tuple[str, ...] = field(default=(), repr=False)
    lacks_values: bool = False  # see `CompareOptions`
    unknown_current_hint: str = UNKNOWN_BASE_HINT
    without_context: frozenset[str] = frozenset()
    unrendered_inputs: frozenset[str] = frozenset()
    always_masked: frozenset[str] = field(default=frozenset(), repr=False)
    outside_git: tuple[str, ...] | None = field(default=None, repr=False)
    hashed_inputs: frozenset[str] = field(default=frozenset(), repr=False)


class ManifestDiff(Frozen):
    """The result of comparing two renders, and notes for the report."""

    result: KindResult
    diagnostics: tuple[Diagnostic, ...] = ()
