"""Summarize a render without its random text, to check cheaply whether any object changes."""

from collections import Counter, defaultdict
from collections.abc import Iterable

from foretell.kubernetes.diff.randomness.random_text import RANDOM_PLACEHOLDER, replace_random_text
from foretell.kubernetes.diff.randomness.release_revisions import mark_revision
from foretell.model.digest import digest
from foretell.secrets.masking import Secrets


def digest_stable_text(
    first: Iterable[tuple[str, str]], second: Iterable[tuple[str, str]]
) -> dict[str, str]:
    r"""Hash the texts of each key, without the words that differ between two renders of one input.

    >>> one = digest_stable_text([("web", "a: 1\nkey: x")], [("web", "a: 1\nkey: y")])
    >>> one == digest_stable_text([("web", "a: 1\nkey: v")], [("web", "a: 1\nkey: w")])
    True
    """
    texts = defaultdict[str, tuple[list[str], list[str]]](lambda: ([], []))
    for index, render in enumerate((first, second)):
        for key, text in render:
            texts[key][index].append(text)

    digests = {}
    for key, (one, other) in texts.items():
        if one and other and one != other:
            stable = _list_stable_text("".join(one), "".join(other))
        else:
            stable = one or other
        digests[key] = digest("output", *sorted(stable))
    return digests


def _list_stable_text(first: str, second: str) -> list[str]:
    """Return the lines that both renders have, and the fixed words of the other lines."""
    lines, other_lines = (Counter(text.split("\n")) for text in (first, second))
    varying, other_varying = mark_revision(
        "\n".join((lines - other_lines).elements()), "\n".join((other_lines - lines).elements())
    )
    fixed = replace_random_text(varying, [other_varying], Secrets())
    # The words are listed separately, because a list such as `a,b` may have a random order.
    words = fixed.replace(RANDOM_PLACEHOLDER, " ").replace(",", " ").split()
    return [*(lines & other_lines).elements(), *(word.strip("\"'") for word in words)]
