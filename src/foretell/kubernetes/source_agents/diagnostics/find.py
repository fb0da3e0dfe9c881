"""Collect the diagnostics of one source.

To add a kind of diagnostic, write a function that takes the source's renders in the base and the
head, and call it in `find_diagnostics`. The checks are independent: their order only decides the
order in the report.
"""

from collections.abc import Iterator

from foretell.frozen import replace
from foretell.kubernetes.source_agents.diagnostics.change import TargetChange
from foretell.kubernetes.source_agents.diagnostics.hidden_values import diagnose_hidden_values
from foretell.kubernetes.source_agents.diagnostics.render_problems import diagnose_render_problems
from foretell.kubernetes.source_agents.diagnostics.repositories import (
    diagnose_assumed_repositories,
    diagnose_oci_artifacts,
)
from foretell.kubernetes.source_agents.diagnostics.reused_values import diagnose_reused_values
from foretell.kubernetes.source_agents.incomparable import list_toggled_namespaces
from foretell.kubernetes.source_agents.pairs import SourcePair
from foretell.kubernetes.sources.pointers import select_pointers
from foretell.model.diagnostic import Diagnostic
from foretell.model.results.round_facts import diagnose_unpinned_remotes
from foretell.prose import compose
from foretell.reasons import Reason


def find_diagnostics(pair: SourcePair, change: TargetChange) -> list[Diagnostic]:
    """Return all diagnostics about one source and its objects."""
    diagnostics = [
        *diagnose_render_problems(pair, change),
        *_diagnose_new_pointer_readers(pair),
        *_diagnose_toggled_namespaces(pair),
        *diagnose_oci_artifacts(pair),
        *diagnose_assumed_repositories(pair, change),
        *_diagnose_new_root_kustomization(pair),
        *diagnose_hidden_values(pair, change),
        *diagnose_reused_values(pair),
        *_list_render_notes(pair),
    ]

    # Two render problems can lead to the same diagnostic, once as new and once as pre-existing.
    superseded = {
        replace(diagnostic, is_preexisting=True)
        for diagnostic in diagnostics
        if not diagnostic.is_preexisting
    }
    return [diagnostic for diagnostic in diagnostics if diagnostic not in superseded]


def _diagnose_new_pointer_readers(pair: SourcePair) -> Iterator[Diagnostic]:
    """Report the files in Git LFS, even unchanged ones, if a template starts to deploy one."""
    old, new = (
        {path for chart in charts for path in chart.pointer_readers} for charts in pair.charts
    )
    if pair.head and new - old and pair.changes_objects:  # a rename alone changes no object
        for pointer in select_pointers(pair.head.problems):
            yield Diagnostic.of(Reason.GIT_LFS, pointer.message, pair.source.deployed_by)


def _diagnose_toggled_namespaces(pair: SourcePair) -> Iterator[Diagnostic]:
    """Report the objects that gain or lose a namespace, if the scope of their kind is unknown."""
    for _, new in list_toggled_namespaces(pair):
        detail = compose(t"{new.object_key.short} gains or loses its namespace").advise(
            t"Check whether its kind is namespaced, because Flux then requires a namespace"
        )
        yield Diagnostic.of(Reason.CLUSTER_DATA, detail, pair.source.deployed_by)


def _diagnose_new_root_kustomization(pair: SourcePair) -> Iterator[Diagnostic]:
    """Report a Flux Kustomization that starts to deploy the `path` of the agent's config.

    Its render replaces that of the plain directory, and lacks the files that Flux skips. A pull
    request could add such a Kustomization to hide files from the policy rules.
    """
    base, head = pair.base, pair.head
    if base is None or head is None or pair.source.deployer:
        return
    if head.replaced_by and not base.replaced_by:
        detail = (
            "the Kustomization now deploys the planned directory, so files that Flux skips "
            "aren't compared"
        )
        yield Diagnostic.of(Reason.TIMING, detail, head.replaced_by)


def _list_render_notes(pair: SourcePair) -> Iterator[Diagnostic]:
    """Yield the renderer's notes, and those about remote charts or bases that aren't pinned."""
    if pair.head is None:
        return
    old_notes = pair.base.notes if pair.base else ()
    for note in pair.head.notes:
        is_preexisting = note.is_preexisting or note in old_notes
        yield replace(note.with_subject(pair.source.deployed_by), is_preexisting=is_preexisting)

    old_remotes = pair.base.remotes if pair.base else frozenset()
    for note in diagnose_unpinned_remotes(old_remotes, pair.head.remotes):
        yield note.with_subject(pair.source.deployed_by)
