"""Decide which targets run the same version, and label it.

A tag doesn't identify a version, because a branch such as `main` moves between deployments. So two
targets run one version only if their commits are equal too. A label shows the commit only if the
tag alone would be ambiguous.
"""

from collections import defaultdict
from collections.abc import Iterable
from itertools import pairwise

from foretell.model.inputs.revision import is_pinned
from foretell.text.version_labels import VersionLabel, label_versions

type TagAndCommit = tuple[str, str | None]

_UNKNOWN_COMMIT = VersionLabel("unknown commit", "unknown commit")


def label_deployed_versions(versions: Iterable[TagAndCommit]) -> dict[TagAndCommit, VersionLabel]:
    """Return the label of each version. Equal labels mean the same version.

    >>> labels = label_deployed_versions([("main", "aaaa"), ("main", "bbbb"), ("v1", "aaaa")])
    >>> sorted(label.short for label in labels.values())
    ['main @ aaaa', 'main @ bbbb', 'v1']
    """
    distinct = set(versions)
    tag_labels = label_versions(tag for tag, _ in distinct)
    commits_by_tag = defaultdict[VersionLabel, set[str | None]](set)
    for tag, commit in distinct:
        commits_by_tag[tag_labels[tag]].add(commit)

    labels = {tag: _label_commits(tag, commits) for tag, commits in commits_by_tag.items()}
    return {(tag, commit): labels[tag_labels[tag]][commit] for tag, commit in distinct}


def _label_commits(tag: VersionLabel, commits: set[str | None]) -> dict[str | None, VersionLabel]:
    """Return the label of each commit at which the tag was deployed."""
    longest_forms = _expand_abbreviations(filter(None, commits))
    commit_labels = label_versions(longest_forms.values())

    # A release's tag doesn't move, so a target that lacks its commit has the same as the others.
    may_differ = None in commits and not is_pinned(tag.full)
    if len(commit_labels) + may_differ <= 1:
        return dict.fromkeys(commits, tag)

    labels = {}
    for commit in commits:
        suffix = commit_labels[longest_forms[commit]] if commit else _UNKNOWN_COMMIT
        labels[commit] = VersionLabel(
            f"{tag.full} @ {suffix.full}", f"{tag.short} @ {suffix.short}"
        )
    return labels


def _expand_abbreviations(commits: Iterable[str]) -> dict[str, str]:
    """Map each commit id to a longest one that starts with it.

    >>> _expand_abbreviations(["abcd", "abcdef", "bbbb"])
    {'bbbb': 'bbbb', 'abcdef': 'abcdef', 'abcd': 'abcdef'}
    """
    longest_forms = {commit: commit for commit in sorted(commits, reverse=True)}
    for previous, commit in pairwise(longest_forms):
        if previous.startswith(commit):
            longest_forms[commit] = longest_forms[previous]
    return longest_forms
