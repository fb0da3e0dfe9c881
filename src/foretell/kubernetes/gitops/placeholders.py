"""Find the objects that may change although their placeholders look the same on both sides."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import replace

from foretell.kubernetes.diff.releases import has_new_queries
from foretell.kubernetes.gitops.follow import ObjectTree
from foretell.kubernetes.sources.specs import Placeholder, RenderGap, find_placeholders

_CHART_CODE = re.compile(r"(?:^|/)(?:templates/|Chart\.yaml\Z|values\.yaml\Z)|\.tgz\Z")


def find_variables_to_hide(current: ObjectTree, proposed: ObjectTree) -> dict[str, list[str]]:
    """Return by owner the variables that one side knows and the other doesn't, or that move.

    The diff would show a change between `${NAME}` and a value, although the value may be the same.
    """
    moved = defaultdict[str, list[str]](list)
    for (title, name), source in sorted(proposed.variable_sources.items()):
        if current.variable_sources.get((title, name), source) != source:
            moved[title].append(name)
    return dict(moved)


def list_placeholder_gaps(current: ObjectTree, proposed: ObjectTree) -> Iterator[RenderGap]:
    """Yield a gap for each object and chart that uses an unreadable value which may change."""
    before = {item.key: item for item in current.objects}
    texts = {item.text for item in current.objects} ^ {item.text for item in proposed.objects}
    edited = [item for item in (*current.objects, *proposed.objects) if item.text in texts]
    changed = {item.title for item in edited}
    for item in proposed.objects:
        old = before.get(item.key)
        previous, text = (old.placeholders, old.text) if old else ((), "")
        # A placeholder can also become plain text, if the substitution is turned off.
        previous = tuple(placeholder for placeholder in previous if placeholder.text in item.text)
        differing = set(previous) ^ set(item.placeholders)
        kept = {placeholder for placeholder in differing if placeholder.text in text}
        yield from _list_gaps(item.title, kept, differing - kept, changed)
    changed_owners = {item.owners[-1] for item in edited}
    for (cluster, title), (placeholders, inputs) in proposed.placeholder_charts.items():
        previous, previous_inputs = current.placeholder_charts.get((cluster, title), ((), inputs))
        added = set(placeholders) - set(previous)
        previous_texts = {placeholder.text for placeholder in previous}
        kept = {placeholder for placeholder in added if placeholder.text in previous_texts}
        yield from _list_gaps(title, kept, added - kept, changed)
        if inputs != previous_inputs and title not in changed_owners:
            # With the real value, a template may take another branch.
            reason = f"no object changes with a placeholder for {placeholders[0].source}"
            yield RenderGap(
                f"{reason}, but one may with the real value", title, lacks_objects=False
            )


def _list_gaps(
    title: str, kept: Collection[Placeholder], added: Collection[Placeholder], changed: set[str]
) -> Iterator[RenderGap]:
    """`kept` placeholders stand for another value now. `added` ones weren't used before."""
    differing = {placeholder.source for placeholder in kept} - {""}
    differing |= {placeholder.source for placeholder in added} & changed
    undefined = {placeholder.source for placeholder in added if not placeholder.is_defined}
    for source in sorted(differing | undefined - {""}):
        detail = "may change with this commit" if source in differing else "only the cluster has"
        reason = f"it uses a value from {source} that {detail}"
        yield RenderGap(reason, title, lacks_objects=False)


def list_new_uses(current: ObjectTree, proposed: ObjectTree) -> Iterator[RenderGap]:
    """Yield a gap for each object with a placeholder on a new line, which a rule can't judge.

    Also yield one for each chart with a new use of `lookup` or `.Capabilities`.
    """
    for key, node in proposed.nodes.items():
        charts, old = node.release.charts, current.nodes.get(key)
        known = old.release.charts if old else ()
        files = (proposed.changed_files or {}).get(node.title, ())
        is_in_git = not proposed.remotes.get(node.title)
        if not old and is_in_git and not any(map(_CHART_CODE.search, files)):
            # A new release of a chart that the base has too.
            known = tuple(replace(chart, value_queries=()) for chart in charts)
        if has_new_queries(known, charts):
            reason = "its chart has a new use of `lookup` or .Capabilities, which rules can't see"
            yield RenderGap(reason, node.title, lacks_objects=False)
    before = {item.key: item.text for item in current.objects}
    for item in proposed.objects:
        if item.placeholders and item.text != (text := before.get(item.key, "")):
            added = "\n".join(set(item.text.split("\n")) - set(text.split("\n")))
            for source in sorted({x.source for x in find_placeholders(item.placeholders, added)}):
                reason = f"it has a new use of a value from {source}, which rules can't see"
                yield RenderGap(reason, item.title, lacks_objects=False)
