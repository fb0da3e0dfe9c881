"""Read the notes of an outcome."""

from foretell.kubernetes.agent.manifests import ManifestDiff
from foretell.model.results.evidence import Evidence
from foretell.model.results.result import Done


def list_notes(outcome: Evidence | ManifestDiff) -> tuple[str, ...]:
    if isinstance(outcome, Done):
        outcome = outcome.evidence
    return tuple(note.detail for note in outcome.diagnostics if note.is_plain_note)
