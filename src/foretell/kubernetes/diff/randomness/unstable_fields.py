"""Find the fields that differ on each render, and replace them with placeholders.

A chart that calls `randAlphaNum`, `genCA` or `now` would show a change in every plan. So each of
the two compared revisions may be rendered twice. A field that differs between two renders of the
same revision is *unstable*, and gets a placeholder in both revisions:

    first render     args: --token=k2Jf81mQ --verbose
    second render    args: --token=Zp0vT3xL --verbose
    compared as      args: --token=<differs on each render> --verbose

Start at `find_unstable_values`. `random_text.py` decides how much of a string is replaced.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set

from foretell.frozen import Frozen
from foretell.kubernetes.diff.randomness.random_text import (
    RANDOM_PLACEHOLDER,
    is_shuffled_list,
    replace_random_base64,
    replace_random_text,
)
from foretell.kubernetes.objects.identity import (
    RANDOM,
    GroupKind,
    Identity,
    KubeObject,
    Objects,
    has_random_name,
)
from foretell.model.results.change import NON_DETERMINISTIC
from foretell.prose import Text, compose, join_facts
from foretell.secrets.masking import Secrets
from foretell.secrets.privileges import find_privileges
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.text.nested import (
    MISSING,
    FieldPath,
    find_differences,
    format_path,
    get_at,
    replace_at,
)
from foretell.text.wording import pluralize

NAME_PATH = ("metadata", "name")
_KINDS_WITH_POD_TEMPLATE: frozenset[GroupKind] = frozenset(
    {("apps", "Deployment"), ("apps", "StatefulSet"), ("apps", "DaemonSet")}
)


class UnstableValues(Frozen):
    """The differences between two renders of the same revision.

    Attributes:
        random_paths: For each object, the paths that differ. An object whose identity has a random
            name, such as `test-<random>`, always has `NAME_PATH`.
        intermittent_objects: The objects that exist in only one of the two renders.
        random_keys: The `random_paths` that exist in only one of the two renders. For the renders
            `data: {k2jf8: x}` and `data: {9whs5: x}`, these are `data.k2jf8` and `data.9whs5`.
    """

    random_paths: Mapping[Identity, Set[FieldPath]]
    intermittent_objects: frozenset[Identity]
    random_keys: Mapping[Identity, Set[FieldPath]]

    def merge_renders(
        self, renders: Sequence[Objects], other_revision: Sequence[Objects], secrets: Secrets
    ) -> Objects:
        """Merge a revision's one or two renders, with a placeholder for each unstable value.

        Text counts as random if a *reference* render lacks it. The reference is the second render.
        Without one, the renders of the other revision are the only way to reveal random text.
        """
        if len(renders) == 1:
            merged = dict(renders[0])
            reference_renders = other_revision
        else:
            first, second = renders
            merged = second | first  # the second render only adds missing objects
            reference_renders = [second]
        all_renders = [*renders, *other_revision]

        for identity in self.random_paths:
            if identity in merged:
                replaced = self._replace_random_values(
                    identity,
                    merged[identity],
                    reference_renders=reference_renders,
                    all_renders=all_renders,
                    secrets=secrets,
                )
                merged[identity] = _merge_random_keys(replaced, self.random_keys.get(identity, ()))
        return merged

    def _replace_random_values(
        self,
        identity: Identity,
        manifest: KubeObject,
        *,
        reference_renders: Sequence[Objects],
        all_renders: Sequence[Objects],
        secrets: Secrets,
    ) -> KubeObject:
        privilege_paths = set(find_privileges(manifest))
        replacements: dict[FieldPath, str] = {}
        for path in self.random_paths[identity]:
            value = get_at(manifest, path)
            references = _list_values(reference_renders, identity, path)
            all_values = _list_values(all_renders, identity, path)
            if path == NAME_PATH:
                replacements[path] = identity.name  # such as `test-<random>`
            elif not isinstance(value, str) or is_shuffled_list(all_values):
                replacements[path] = RANDOM_PLACEHOLDER
            elif is_secret_manifest(manifest):
                replacements[path] = replace_random_base64(value, references)
            elif path in privilege_paths:
                # Copies of secrets stay readable in images, roles and the like. Otherwise,
                # an author could hide `cluster-admin` by also putting it in a Secret.
                no_secrets = Secrets()
                replacements[path] = replace_random_text(value, references, no_secrets)
            else:
                replacements[path] = replace_random_text(value, references, secrets)

        replaced: KubeObject = replace_at(manifest, replacements)
        return replaced

    def make_notes(self, identity: Identity) -> list[str]:
        """Return a note for each field that varies between renders, or one for the whole object."""
        if identity in self.intermittent_objects:
            return [NON_DETERMINISTIC]
        fields = sorted(map(format_path, self.random_paths.get(identity, ())))
        return [f"{NON_DETERMINISTIC}: {name}" for name in fields]

    def make_warnings(self, *, lacks_values: bool) -> list[Text]:
        """Warn about fields that vary between renders, and the workloads that they restart."""
        count = sum(len(paths) for paths in self.random_paths.values())
        if not count:
            return []

        fields = pluralize(count, "field differs", "fields differ")
        if lacks_values:  # charts often generate a password only if none is passed
            return [compose(t"{fields} on each render with the planned values")]

        workloads = sorted(
            identity.key
            for identity, paths in self.random_paths.items()
            if identity.group_kind in _KINDS_WITH_POD_TEMPLATE
            and any(path[:2] == ("spec", "template") for path in paths)
        )
        effect = (
            compose(t"; a sync will restart {join_facts(workloads, len(workloads))}")
            if workloads
            else ""
        )
        return [compose(t"{fields} on each render{effect}")]


def find_unstable_values(*revisions: Sequence[Objects]) -> UnstableValues:
    """Compare the first render of each revision with its second render, if it has one."""
    random_paths: dict[Identity, set[FieldPath]] = defaultdict(set)
    random_keys: dict[Identity, set[FieldPath]] = defaultdict(set)
    intermittent_objects: set[Identity] = set()
    for first, *rerenders in revisions:
        for identity in filter(has_random_name, first):
            random_paths[identity].add(NAME_PATH)

        for second in rerenders:
            intermittent_objects |= first.keys() ^ second.keys()
            for identity, path in _find_differing_fields(first, second):
                random_paths[identity].add(path)
                if MISSING in _list_values([first, second], identity, path):
                    random_keys[identity].add(path)
    return UnstableValues(dict(random_paths), frozenset(intermittent_objects), dict(random_keys))


def _find_differing_fields(first: Objects, second: Objects) -> Iterator[tuple[Identity, FieldPath]]:
    for identity in first.keys() & second.keys():
        for path in find_differences(first[identity], second[identity]):
            yield identity, path


def _list_values(renders: Sequence[Objects], identity: Identity, path: FieldPath) -> list[object]:
    """Return a field's value in each render, or MISSING where it doesn't exist."""
    return [get_at(render.get(identity), path) for render in renders]


def _merge_random_keys(manifest: KubeObject, paths: Iterable[FieldPath]) -> KubeObject:
    """Replace the random keys at `paths` with one `<random>` key per map.

    >>> _merge_random_keys({"data": {"mode": "a", "k2jf8": "b"}}, [("data", "k2jf8")])
    {'data': {'mode': 'a', '<random>': '<differs on each render>'}}
    """
    keys_by_parent: dict[FieldPath, set[str | int]] = defaultdict(set)
    for path in paths:
        if get_at(manifest, path) is not MISSING:
            keys_by_parent[path[:-1]].add(path[-1])

    for parent, random_keys in keys_by_parent.items():
        entries = get_at(manifest, parent)
        stable_entries = {key: value for key, value in entries.items() if key not in random_keys}
        manifest = replace_at(manifest, {parent: stable_entries | {RANDOM: RANDOM_PLACEHOLDER}})
    return manifest
