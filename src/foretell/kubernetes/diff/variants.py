"""Pass objects to policy rules that a change can deploy, but that its diff doesn't show.

Such a definition of an object is a *variant*. For example, a render defines a Pod twice, and only
the overridden definition has `hostNetwork: true`. Or the diff shows a placeholder for that field,
because it's random. After the merge, the variant is no longer new, so this plan is the only chance
to deny it.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from foretell.kubernetes.diff.randomness.unstable_fields import find_unstable_values
from foretell.kubernetes.objects.identity import Identity, KubeObject, Objects, read_hook_phases
from foretell.kubernetes.objects.secret_values import list_hidden_keys
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.change_summary import assess_change
from foretell.model.results.result import ChangeValues, ObjectVariant
from foretell.text.diff.fields import LocatedValue, find_field_changes
from foretell.text.nested import is_equal, replace_at

Definition = tuple[Identity, KubeObject]


def select_new_definitions(
    candidates: Sequence[Definition], known: Iterable[Definition], base_renders: Sequence[Objects]
) -> Iterator[Definition]:
    """Yield each distinct candidate that differs from all `known` definitions of its object.

    Fields that already vary between `base_renders`, the renders before the change, are ignored.
    Otherwise, a generated password would make its Secret a new variant in every plan.
    """
    if not candidates:
        return
    random_fields = find_unstable_values(base_renders).random_paths
    seen = defaultdict[Identity, list[KubeObject]](list)

    def clear_random_fields(identity: Identity, value: KubeObject) -> KubeObject:
        paths = random_fields.get(identity)
        return replace_at(value, dict.fromkeys(paths, None)) if paths else value

    for identity, value in known:
        seen[identity].append(clear_random_fields(identity, value))

    for identity, value in candidates:
        stable = clear_random_fields(identity, value)
        if not any(is_equal(stable, other) for other in seen[identity]):
            seen[identity].append(stable)
            yield identity, value


def make_variant(
    identity: Identity, old: KubeObject | None, new: KubeObject, *, has_implicit_namespace: bool
) -> ObjectVariant:
    """Describe a variant as a change of the current object `old`. Nothing is masked."""
    fields = find_field_changes(LocatedValue(old), LocatedValue(new)) if old else ()
    change = ResourceChange(
        kind=identity.kind,
        name=identity.name,
        action=Action.MODIFY if old else Action.ADD,
        namespace=identity.namespace,
        api_version=new["apiVersion"],
        fields=fields,
        hook_phases=tuple(read_hook_phases(new)),
        reason="not in the diff",
    )
    values = ChangeValues(
        identity.name,
        identity.namespace,
        before=[old] if old else [],
        after=[new],
        fields=fields,
        has_implicit_namespace=has_implicit_namespace,
        hidden_keys=list_hidden_keys(new),
    )
    return ObjectVariant(assess_change(change), values)
