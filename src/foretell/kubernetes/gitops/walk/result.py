"""Build the result of a finished pass.

Later steps see only the renders, and not the files of the sources (directories or charts) that were
skipped or have failed. This module adds the data that masking and the checks need from those files.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from foretell.kubernetes.argocd.directory import MANIFEST_SUFFIXES
from foretell.kubernetes.gitops.pairs import DeployerKey, Render, SourcePairs
from foretell.kubernetes.gitops.walk.pairing import make_pairs
from foretell.kubernetes.gitops.walk.selection import SourceEntry, SourceSelection
from foretell.kubernetes.gitops.walk.side import WalkedSide
from foretell.kubernetes.gitops.walk.values import list_values, read_possible_secrets
from foretell.kubernetes.gitops.walk.word_search import has_admission_policies, may_generate_secrets
from foretell.kubernetes.inputs import InputFinder, Inputs, encode
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.reasons import Reason
from foretell.secrets.names import get_name_patterns
from foretell.system.reads import Changes
from foretell.text.paths import list_parents


async def build_result(selection: SourceSelection, *, has_mandatory_rules: bool) -> SourcePairs:
    """Return the renders of the base and the head, paired by source."""
    finder = selection.finder
    if not (finder and selection.has_affected):
        return make_pairs(selection)  # no source was skipped, or there is no change to show

    values: dict[SourceEntry, list[Mapping[str, Any]]] = {}
    for side in selection.sides:
        values |= await _read_unrendered_values(selection, side, finder)
    problems = _find_old_spec_problems(selection, finder.changes) if has_mandatory_rules else {}

    def get_render(entry: SourceEntry) -> Render:
        render = entry.node.result
        return render.extend(values=values.get(entry, ()), problems=problems.get(entry, ()))

    pairs = make_pairs(selection, get_render)
    generators = await _find_secret_generators(selection, finder)
    policy_sources = await selection.search(has_admission_policies, selection.entries)
    return replace(
        pairs,
        pairs=[
            replace(pair, generates_secrets=pair.source.key in generators) for pair in pairs.pairs
        ],
        has_admission_policies=bool(policy_sources),
    )


async def _read_unrendered_values(
    selection: SourceSelection, side: WalkedSide, finder: InputFinder
) -> dict[SourceEntry, list[Mapping[str, Any]]]:
    """Return the values of each skipped or failed source, so that its secrets are masked.

    A password from the skipped `db/secret.yaml` may also appear in an edited ConfigMap of `web`.
    """
    exact: list[SourceEntry] = []
    estimated: list[SourceEntry] = []
    for entry in selection.entries:
        if entry.side is not side:
            continue
        if side is not selection.sides[-1] and not selection.is_affected(entry):
            continue  # it's the same in both revisions, so it's read only in the head

        is_skipped = entry.node.render is None
        has_failed = not is_skipped and entry.node.result.lacks_objects
        if has_failed and entry.has_estimated_inputs:
            estimated.append(entry)
        elif has_failed or is_skipped:
            exact.append(entry)

    # An estimate can be the whole repository, most of which isn't the values of this source.
    return {
        **await _read_values(finder, side, exact, only_secret_objects=False),
        **await _read_values(finder, side, estimated, only_secret_objects=True),
    }


async def _read_values(
    finder: InputFinder,
    side: WalkedSide,
    entries: Sequence[SourceEntry],
    *,
    only_secret_objects: bool,
) -> dict[SourceEntry, list[Mapping[str, Any]]]:
    if not entries:
        return {}

    # The result is cached, because many targets can have the same estimate.
    paths = sorted({path for entry in entries for path in entry.inputs.paths})
    names = get_name_patterns(side.context.compare)
    arguments = side.context.root, paths, names, only_secret_objects
    documents = await finder.compute(encode(arguments), read_possible_secrets, *arguments)

    values = {}
    for entry in entries:
        values[entry] = list(list_values(entry.source))
        for path in sorted(documents.keys() & entry.inputs.paths):
            values[entry] += documents[path]
    return values


async def _find_secret_generators(
    selection: SourceSelection, finder: InputFinder
) -> set[DeployerKey]:
    """Return the affected sources that have a render problem and may have a `secretGenerator`.

    The report may show the raw files of such a source, and any of them could be a Secret's value.
    """
    affected = list(filter(selection.is_affected, selection.entries))
    incomplete = {entry.source.key for entry in affected if entry.node.result.problems}

    generators = set[DeployerKey]()
    for side in selection.sides:
        entries = {
            entry.fingerprint: entry
            for entry in affected
            if entry.side is side and entry.source.key in incomplete
        }
        inputs = {fingerprint: entry.inputs for fingerprint, entry in entries.items()}
        for fingerprint in await finder.select(side.context.root, inputs, may_generate_secrets):
            generators.add(entries[fingerprint].source.key)
    return generators


def _find_old_spec_problems(
    selection: SourceSelection, changes: Changes
) -> dict[SourceEntry, list[RenderProblem]]:
    """Report each new or edited file that only the base's version of a deployer would read.

    Suppose a commit points a Kustomization from `v1/` to `v2/`, and adds `v1/pod.yaml`. Neither
    render has the Pod, so no policy rule sees it. But the cluster may keep the old spec, for a
    while or for good, and then deploys the Pod.
    """
    if selection.head is None:
        return {}
    unpaired = selection.find_unpaired()
    old_entries = [
        entry
        for entry in selection.entries
        if entry.side is selection.base and entry.fingerprint in unpaired and entry.source.deployer
    ]
    if not old_entries:
        return {}

    # The new or edited files that no source reads in the head, such as `v1/pod.yaml`.
    unread_files = {path for path in changes.files if (changes.head / path).is_file()}
    for entry in selection.entries:
        if entry.side is selection.head:
            unread_files -= entry.inputs.paths

    problems = defaultdict[SourceEntry, list[RenderProblem]](list)
    for entry in old_entries:
        for path in sorted(unread_files):
            if _would_deploy(entry.inputs, path):
                message = f"its old spec can still deploy {path}. Change that file separately"
                problems[entry].append(RenderProblem(message, Reason.TIMING, lacks_objects=False))
    return problems


def _would_deploy(inputs: Inputs, path: str) -> bool:
    """Return whether a source reads this file, or would find it in a subdirectory that it scans."""
    if path in inputs.paths:
        return True
    # `if parent` leaves out the repository's root, "", which is above every file.
    is_searched = any(parent in inputs.searched for parent in list_parents(path) if parent)
    return is_searched and path.endswith(MANIFEST_SUFFIXES)
