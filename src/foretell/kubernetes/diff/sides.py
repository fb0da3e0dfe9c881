"""Turn the rendered YAML of two revisions into objects that can be compared directly.

The base and the head may each come with a second render, which reveals its random values.

`read_sides` removes the differences that aren't changes: random names and values, equivalent
notations, and fields that a cluster added. That could hide a real change, so it also returns the
objects whose comparison is uncertain, and the definitions that policy rules must still evaluate.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from foretell.frozen import Frozen, replace
from foretell.kubernetes.diff.live import select_applied_objects, warn_about_untracked_fields
from foretell.kubernetes.diff.options import CompareOptions
from foretell.kubernetes.diff.randomness.hidden_changes import find_hidden_change
from foretell.kubernetes.diff.randomness.random_names import stabilize_identities
from foretell.kubernetes.diff.randomness.release_revisions import mark_revision_in_values
from foretell.kubernetes.diff.randomness.unstable_fields import UnstableValues, find_unstable_values
from foretell.kubernetes.diff.variants import Definition, select_new_definitions
from foretell.kubernetes.objects.documents import ManifestInput
from foretell.kubernetes.objects.identity import Identity, KubeObject, Objects
from foretell.kubernetes.objects.manifests import ParsedRender, RawRender, parse_renders
from foretell.kubernetes.objects.normalize import Normalizer
from foretell.model.diagnostic import Diagnostic
from foretell.secrets.masking import Secrets
from foretell.text.nested import format_path, is_equal


class PreparedObjects(Frozen):
    """The objects of both revisions. They aren't masked yet.

    Attributes:
        old, new: The objects of the base and the head, with placeholders for random values. Don't
            modify them: both can share the dict of an unchanged object.
        uncertain: The objects that may or may not change. Each has a reason that completes the
            sentence "it ...", such as "is missing from some renders".
        repeated: The objects whose random values are the same in the base and the head, as they
            are if a chart's inputs are equal. They can't hide a change.
        old_identities, new_identities: Each object's identity as it was first rendered. For
            example, `test-<random>` maps to `test-k2jf8`.
        variants: Definitions that the head can deploy, but that differ from those in `new`.
        implicit_namespaces: The objects in `new` and `variants` that have a default namespace.
    """

    old: Objects
    new: Objects
    unstable: UnstableValues
    secrets: Secrets
    warnings: tuple[Diagnostic, ...]
    uncertain: dict[Identity, str]
    repeated: frozenset[Identity]
    old_identities: dict[Identity, Identity]
    new_identities: dict[Identity, Identity]
    variants: tuple[Definition, ...]
    implicit_namespaces: frozenset[Identity]


class _RenderedRevision(Frozen):
    """The base or the head, before its renders are merged.

    Attributes:
        as_written: The first render, before normalization.
        renders: The one or two renders, normalized and with `<random>` in random identities.
        overridden: Normalized definitions that a later one in the first render replaces.
        original_identities: Maps the identities in `renders` to those in `as_written`.
    """

    as_written: ParsedRender
    renders: list[Objects]
    overridden: list[Definition]
    original_identities: dict[Identity, Identity]

    def list_definitions(self, identity: Identity) -> list[Definition]:
        return [(identity, render[identity]) for render in self.renders if identity in render]


def read_sides(
    base_input: ManifestInput, head_input: ManifestInput, options: CompareOptions, secrets: Secrets
) -> PreparedObjects:
    """Parse and normalize the manifests of both revisions. Add their secrets to `secrets`.

    For an invalid manifest, raises InvalidRequest with its source and line.
    """
    base, head = _read_revisions(base_input, head_input, options)
    warnings = _merge_warnings(base.as_written.warnings, head.as_written.warnings)

    # Collect secrets from the real values, before placeholders replace them.
    _collect_secrets(base, head, secrets)
    marked_base = _mark_revision(base, secrets)
    marked_head = _mark_revision(head, secrets)
    unstable = find_unstable_values(marked_base.renders, marked_head.renders)
    old = unstable.merge_renders(marked_base.renders, marked_head.renders, secrets)
    new = unstable.merge_renders(marked_head.renders, marked_base.renders, secrets)

    if options.live:
        warnings += map(Diagnostic.note, warn_about_untracked_fields(live=old, desired=new))
        old = select_applied_objects(live=old, desired=new)

    uncertain = _find_uncertain_objects(marked_base, marked_head, unstable, old=old, new=new)

    raw_variants = _make_raw_renders(options.base_variants, options.head_variants, options)
    base_variants, head_variants = parse_renders(raw_variants)
    variants = _select_new_variants(base, head, (base_variants, head_variants))
    secrets.collect([manifest for _, manifest in variants])

    # A placeholder would hide values from policy rules, so add each render of a changed object.
    # The secrets of these renders are already collected.
    counted = (
        key for key, value in head.renders[0].items() if marked_head.renders[0][key] != value
    )
    varying = unstable.intermittent_objects.union(unstable.random_paths, counted)
    for identity in sorted(varying):
        if identity in uncertain or not is_equal(old.get(identity), new.get(identity)):
            variants += head.list_definitions(identity)

    return PreparedObjects(
        old=old,
        new=new,
        unstable=unstable,
        secrets=secrets,
        warnings=tuple(warnings),
        uncertain=uncertain,
        repeated=frozenset(key for key in varying if _is_repeated(key, base, head)),
        old_identities=base.original_identities,
        new_identities=head.original_identities,
        variants=tuple(variants),
        implicit_namespaces=_find_implicit_namespaces(head, head_variants, options),
    )


def _is_repeated(identity: Identity, base: _RenderedRevision, head: _RenderedRevision) -> bool:
    old, new = ([render.get(identity) for render in side.renders] for side in (base, head))
    return is_equal(old, new)


def _mark_revision(revision: _RenderedRevision, secrets: Secrets) -> _RenderedRevision:
    """Replace Helm's `.Release.Revision` in both renders, so that it doesn't count as random."""
    if len(revision.renders) == 1:
        return revision
    first, second = map(dict, revision.renders)
    for identity in first.keys() & second.keys():
        first[identity], second[identity] = mark_revision_in_values(
            first[identity], second[identity], has_secret=secrets.find_spans
        )
    return replace(revision, renders=[first, second])


def _find_implicit_namespaces(
    head: _RenderedRevision, variants: ParsedRender, options: CompareOptions
) -> frozenset[Identity]:
    """Return the objects that get a default namespace, also under their names with `<random>`."""
    identities = options.implicit_namespaces.union(
        manifest.identity
        for render in (head.as_written, variants)
        for manifest in render.overridden + render.manifests
        if manifest.has_implicit_namespace
    )
    return identities.union(
        stable for stable, original in head.original_identities.items() if original in identities
    )


def _read_revisions(
    base_input: ManifestInput, head_input: ManifestInput, options: CompareOptions
) -> tuple[_RenderedRevision, _RenderedRevision]:
    """Parse and normalize all renders, and return the base and the head."""
    raw_base, raw_head = _make_raw_renders(base_input, head_input, options)
    raw_base_rerenders = _list_rerenders(raw_base, options.base_second_render)
    raw_head_rerenders = _list_rerenders(raw_head, options.head_second_render)

    # One parse and one normalizer serve all renders, so an unchanged object stays one shared dict.
    raw_renders = [raw_base, raw_head, *raw_base_rerenders, *raw_head_rerenders]
    base, head, *rerenders = parse_renders(raw_renders, options.parsed)
    base_rerenders = rerenders[: len(raw_base_rerenders)]
    head_rerenders = rerenders[len(raw_base_rerenders) :]
    stable_base, stable_head = stabilize_identities(
        [base, *base_rerenders], [head, *head_rerenders]
    )
    normalizer = Normalizer()

    def make_revision(parsed: ParsedRender, stable: Sequence[ParsedRender]) -> _RenderedRevision:
        return _RenderedRevision(
            as_written=parsed,
            renders=[dict(normalizer.normalize_all(render.manifests)) for render in stable],
            overridden=normalizer.normalize_all(parsed.overridden),
            # `stabilize_identities` keeps the order of the objects.
            original_identities={
                renamed.identity: original.identity
                for renamed, original in zip(stable[0].manifests, parsed.manifests, strict=True)
            },
        )

    return make_revision(base, stable_base), make_revision(head, stable_head)


def _make_raw_renders(
    base_input: ManifestInput, head_input: ManifestInput, options: CompareOptions
) -> tuple[RawRender, RawRender]:
    base_namespace = options.base_namespace or options.default_namespace
    return (
        RawRender(base_input, options.base_source, base_namespace, options.locations),
        RawRender(head_input, options.head_source, options.default_namespace, options.locations),
    )


def _list_rerenders(first: RawRender, second: ManifestInput | None) -> list[RawRender]:
    if second is None:
        return []
    return [RawRender(second, f"{first.source}, rendered again", first.default_namespace)]


def _merge_warnings(base: Sequence[Diagnostic], head: Sequence[Diagnostic]) -> list[Diagnostic]:
    """Mark the warnings of both revisions as pre-existing, even if their line numbers differ."""
    keys = [{warning.subject or warning.detail for warning in side} for side in (base, head)]
    in_both = set.intersection(*keys)
    return [
        replace(warning, is_preexisting=(warning.subject or warning.detail) in in_both)
        for warning in (*base, *head)
    ]


def _collect_secrets(base: _RenderedRevision, head: _RenderedRevision, secrets: Secrets) -> None:
    # Renders share the dicts of their unchanged objects, so scan each dict only once.
    renders = base.renders + head.renders
    distinct = {id(value): value for render in renders for value in render.values()}.values()

    # Register the names first, so that `collect` keeps them readable.
    for key in ("name", "namespace"):
        secrets.add_object_names(value["metadata"].get(key) for value in distinct)
    secrets.add_manifests(distinct)
    for value in distinct:
        secrets.collect(value)

    # Overridden values are secret too: those of a repeated key or an earlier definition, and those
    # under `data` that normalization has replaced with the same key of `stringData`.
    secrets.collect([*base.as_written.repeated_entries, *head.as_written.repeated_entries])
    for _, value in base.overridden + head.overridden:
        secrets.collect(value)
    for manifest in base.as_written.manifests + head.as_written.manifests:
        if "stringData" in manifest.value:
            secrets.collect(manifest.value)


def _find_uncertain_objects(
    base: _RenderedRevision,
    head: _RenderedRevision,
    unstable: UnstableValues,
    *,
    old: Objects,
    new: Objects,
) -> dict[Identity, str]:
    """Return the objects that may or may not change, each with the last reason that applies."""
    reasons: dict[Identity, str] = {}
    added_or_removed = old.keys() ^ new.keys()
    for identity in unstable.intermittent_objects & added_or_removed:
        reasons[identity] = "is missing from some renders"
    for identity in _find_overridden_changes(base, head, old=old, new=new):
        reasons[identity] = "is defined several times, and an overridden definition changes"

    for identity, random_paths in unstable.random_paths.items():
        looks_unchanged = identity in old and is_equal(old[identity], new.get(identity))
        if not looks_unchanged:
            continue
        path = find_hidden_change(
            random_paths,
            base=[render.get(identity) for render in base.renders],
            head=[render.get(identity) for render in head.renders],
        )
        if path:
            reasons[identity] = f"has a random part in {format_path(path)}, which may hide a change"
    return reasons


def _find_overridden_changes(
    base: _RenderedRevision, head: _RenderedRevision, *, old: Objects, new: Objects
) -> Iterator[Identity]:
    """Yield the objects that change only in a definition that a later one overrides.

    For example, a render defines a ConfigMap twice, and only the first definition is edited.
    """
    old_conflicts = _group_conflicting_definitions(base.overridden, old)
    new_conflicts = _group_conflicting_definitions(head.overridden, new)
    for identity in old_conflicts | new_conflicts:
        looks_equal = is_equal(old.get(identity), new.get(identity))
        if looks_equal and not is_equal(old_conflicts.get(identity), new_conflicts.get(identity)):
            yield identity


def _group_conflicting_definitions(
    overridden: Iterable[Definition], effective: Objects
) -> dict[Identity, list[KubeObject]]:
    """Return the overridden definitions that differ from the definition that takes effect."""
    conflicts: dict[Identity, list[KubeObject]] = defaultdict(list)
    for identity, value in overridden:
        if not is_equal(value, effective.get(identity)):
            conflicts[identity].append(value)
    return conflicts


def _select_new_variants(
    base: _RenderedRevision, head: _RenderedRevision, variants: tuple[ParsedRender, ParsedRender]
) -> list[Definition]:
    """Return the overridden definitions and `head_variants` that the change introduces."""
    normalizer = Normalizer()
    base_variants, head_variants = (
        normalizer.normalize_all(render.overridden + render.manifests) for render in variants
    )

    # A definition isn't new if the base already had it, or if the diff shows it.
    candidates = head.overridden + head_variants
    known = [*base.overridden, *base_variants, *base.renders[0].items(), *head.renders[0].items()]
    return list(select_new_definitions(candidates, known, base.renders))
