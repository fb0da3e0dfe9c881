"""Read both sides of a comparison, and mark values that differ between two renders of a side."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from foretell.kubernetes.diff.identity import Identity, summarize_titles
from foretell.kubernetes.diff.live import has_controller, records_applied_fields, select_applied
from foretell.kubernetes.diff.manifests import Manifest, ParsedRender, RawRender, parse_renders
from foretell.kubernetes.diff.naming import stabilize_identities
from foretell.kubernetes.diff.normalize import Normalizer
from foretell.kubernetes.diff.options import CompareOptions, ManifestInput
from foretell.kubernetes.diff.unstable import (
    Objects,
    UnstableValues,
    find_hidden_changes,
    find_unstable_values,
)
from foretell.kubernetes.diff.variants import Definition, select_new_definitions
from foretell.secrets.masking import Secrets
from foretell.text.nested import (
    is_equal,
)


@dataclass(frozen=True, slots=True)
class Sides:
    """The objects of both sides. `old` and `new` can share the dict of an unchanged manifest.

    `uncertain` has the objects for which it is unknown whether they change, each with the reason.
    `old_identities` and `new_identities` map an identity to the one in the first render, which may
    have a random name. `variants` are the proposed definitions that `new` lacks or has folded.
    """

    old: Objects
    new: Objects
    unstable: UnstableValues
    secrets: Secrets
    warnings: tuple[str, ...]
    uncertain: dict[Identity, str]
    old_identities: dict[Identity, Identity]
    new_identities: dict[Identity, Identity]
    variants: tuple[Definition, ...]


def read_sides(
    current: ManifestInput, proposed: ManifestInput, options: CompareOptions, secrets: Secrets
) -> Sides:
    """Parse and normalize the current and proposed manifests. Add their secrets to `secrets`.

    For an invalid manifest, raises InvalidRequest with its document, source and line.
    """
    raw_renders = list(_list_raw_renders(current, proposed, options))
    before, after, *rerenders = parse_renders(raw_renders, options.parsed)
    before_rerenders = [rerenders.pop(0)] if options.current_second_render is not None else []
    sides = stabilize_identities([before, *before_rerenders], [after, *rerenders])
    normalizer = Normalizer()

    old_renders, new_renders = (list(map(normalizer.normalize_render, side)) for side in sides)
    unstable = find_unstable_values([old_renders, new_renders])
    # Renders share their unchanged objects, so scan each for secrets only once.
    values = {id(value): value for render in old_renders + new_renders for value in render.values()}
    for key in ("name", "namespace"):
        secrets.add_object_names(value["metadata"].get(key) for value in values.values())
    for value in values.values():
        secrets.collect(value)
    for manifest in (*before.overridden, *after.overridden):
        secrets.collect(normalizer.normalize(manifest))
    for manifest in (*before.manifests, *after.manifests):
        if "stringData" in manifest.value:  # it may override a value under `data`
            secrets.collect(manifest.value)
    old = unstable.merge_renders(old_renders, new_renders, secrets)
    new = unstable.merge_renders(new_renders, old_renders, secrets)
    warnings = [*before.warnings, *after.warnings]
    if options.live:
        warnings += _list_untracked_object_warnings(old, new)
        old = {
            identity: select_applied(value, new.get(identity))
            for identity, value in old.items()
            if identity in new or not has_controller(value)
        }
    added_or_removed = old.keys() ^ new.keys()
    uncertain = dict.fromkeys(unstable.objects & added_or_removed, "is missing from some renders")
    for identity in _find_changed_overridden_definitions((before, after), (old, new), normalizer):
        uncertain[identity] = "is defined several times, and an overridden definition changes"
    uncertain |= find_hidden_changes(unstable, (old_renders, new_renders), (old, new))
    identities = _map_identities(sides[0][0], before), _map_identities(sides[1][0], after)
    old_variants, new_variants = _read_variants((before, after), options, normalizer)
    known = (*old_variants, *old_renders[0].items(), *new_renders[0].items())
    variants = tuple(select_new_definitions(new_variants, known, old_renders))
    secrets.collect([value for _, value in variants])
    variants += tuple(
        (identity, render[identity])
        for identity in sorted(unstable.objects.union(unstable.fields))
        if identity in uncertain or not is_equal(old.get(identity), new.get(identity))
        for render in new_renders
        if identity in render
    )
    return Sides(old, new, unstable, secrets, tuple(warnings), uncertain, *identities, variants)


def _read_variants(
    renders: tuple[ParsedRender, ParsedRender], options: CompareOptions, normalizer: Normalizer
) -> Iterator[list[Definition]]:
    """Yield for the current and the proposed side its variants and its overridden definitions."""

    def normalize(manifests: Iterable[Manifest]) -> list[Definition]:
        return [(manifest.identity, normalizer.normalize(manifest)) for manifest in manifests]

    namespace = options.default_namespace
    current_namespace = options.current_namespace or namespace
    extras = parse_renders(
        [
            RawRender(options.current_variants, options.current_source, current_namespace),
            RawRender(options.proposed_variants, options.proposed_source, namespace),
        ]
    )
    for render, extra in zip(renders, extras, strict=True):
        yield normalize((*render.overridden, *extra.overridden, *extra.manifests))


def _map_identities(renamed: ParsedRender, original: ParsedRender) -> dict[Identity, Identity]:
    pairs = zip(renamed.manifests, original.manifests, strict=True)
    return {manifest.identity: other.identity for manifest, other in pairs}


def _list_raw_renders(
    current: ManifestInput, proposed: ManifestInput, options: CompareOptions
) -> Iterator[RawRender]:
    """Yield the current and the proposed side, then the second renders."""
    namespace = options.default_namespace
    current_namespace = options.current_namespace or namespace
    yield RawRender(current, options.current_source, current_namespace)
    yield RawRender(proposed, options.proposed_source, namespace)
    if options.current_second_render is not None:
        source = f"{options.current_source}, rendered again"
        yield RawRender(options.current_second_render, source, current_namespace)
    if options.proposed_second_render is not None:
        source = f"{options.proposed_source}, rendered again"
        yield RawRender(options.proposed_second_render, source, namespace)


def _find_changed_overridden_definitions(
    renders: tuple[ParsedRender, ParsedRender],
    objects: tuple[Objects, Objects],
    normalizer: Normalizer,
) -> list[Identity]:
    """Return the objects that are defined several times, and change only in an unused definition.

    Both tuples are (current, proposed).
    """
    overridden: dict[Identity, tuple[list[Any], list[Any]]] = defaultdict(lambda: ([], []))
    for index, render in enumerate(renders):
        for manifest in render.overridden:
            value = normalizer.normalize(manifest)
            if not is_equal(value, objects[index].get(manifest.identity)):
                overridden[manifest.identity][index].append(value)
    old, new = objects
    return [
        identity
        for identity, (before, after) in overridden.items()
        if is_equal(old.get(identity), new.get(identity)) and not is_equal(before, after)
    ]


def _list_untracked_object_warnings(live: Objects, desired: Objects) -> Iterator[str]:
    """Warn about live objects that don't record which fields were applied.

    In such an object, a field that was removed from the manifest looks like a server default.
    """
    untracked = [
        identity
        for identity in sorted(live.keys() & desired)
        if not records_applied_fields(live[identity])
        and select_applied(live[identity], desired[identity])
        != select_applied(live[identity], None)
    ]
    if untracked:
        yield (
            f"cannot detect removed fields of {summarize_titles(untracked)}, because the live"
            " objects don't record which fields were applied: read the objects with kubectl get"
            " --show-managed-fields"
        )
