"""Find the objects that a change can deploy, although its diff doesn't show them as they are.

Rules evaluate these *variants* too. See docs/adr/0030-the-target-branch-sets-the-rules.md.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from foretell.kubernetes.diff.identity import Identity, KubeObject, read_hook_phases
from foretell.kubernetes.diff.unstable import Objects, find_unstable_values
from foretell.model.change import Action, ResourceChange
from foretell.model.change_summary import assess_change
from foretell.model.result import ChangeValues, ObjectVariant
from foretell.text.diff.fields import LocatedValue, find_field_changes
from foretell.text.nested import is_equal, replace_at

Definition = tuple[Identity, KubeObject]


def select_new_definitions(
    candidates: Sequence[Definition], known: Iterable[Definition], old_renders: Sequence[Objects]
) -> Iterator[Definition]:
    """Yield the candidates that aren't `known`, apart from the fields that were random before."""
    if not candidates:
        return
    random_fields = find_unstable_values([old_renders]).fields
    seen = defaultdict[Identity, list[KubeObject]](list)

    def remove_random(identity: Identity, value: KubeObject) -> KubeObject:
        paths = random_fields.get(identity)
        return replace_at(value, dict.fromkeys(paths)) if paths else value

    for identity, value in known:
        seen[identity].append(remove_random(identity, value))
    for identity, value in candidates:
        stable = remove_random(identity, value)
        if not any(is_equal(stable, other) for other in seen[identity]):
            seen[identity].append(stable)
            yield identity, value


def make_variant(identity: Identity, before: KubeObject | None, after: KubeObject) -> ObjectVariant:
    """Describe a variant as a change of the current object `before`. Nothing is masked."""
    fields = find_field_changes(LocatedValue(before), LocatedValue(after)) if before else ()
    change = ResourceChange(
        kind=identity.kind,
        name=identity.name,
        action=Action.MODIFY if before else Action.ADD,
        namespace=identity.namespace,
        api_version=after["apiVersion"],
        fields=fields,
        hook_phases=tuple(read_hook_phases(after)),
        reason="not in the diff",
    )
    values = ChangeValues(
        identity.name, identity.namespace, [before] if before else [], [after], fields
    )
    return ObjectVariant(assess_change(change), values)
