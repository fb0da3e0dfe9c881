"""Find the Applications and ApplicationSets whose manifest a commit edits in a plain file.

If no parent deploys such a file, something else applies it, such as kubectl. That tool may patch it
first, so the file only shows that the definition changes, and not what it becomes.
"""

from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path

from foretell.errors import InvalidRequest
from foretell.kubernetes.argocd.application import APPLICATION, APPLICATION_SET, GROUP
from foretell.kubernetes.argocd.server.discovery import EditedDefinition
from foretell.system.git.changes import read_commit_files
from foretell.text.nested import get_field, get_maps
from foretell.text.yaml import dump, load_documents


async def find_edited_definitions(
    clone: Path, base: str, head: str, changed_files: Collection[str]
) -> list[EditedDefinition]:
    """Return the definitions that differ between the revisions. One that only moves doesn't."""
    manifests = {path for path in changed_files if path.endswith((".yaml", ".yml", ".json"))}
    if not manifests:
        return []

    revisions = []
    for revision in (base, head):
        files = await read_commit_files(clone, revision, manifests.__contains__)
        definitions: dict[str, EditedDefinition] = {}
        for path, text in files.contents_by_path.items():
            definitions.update(_read_definitions(path, text))
        revisions.append(definitions)

    old, new = revisions
    return [(old | new)[text] for text in sorted(old.keys() ^ new.keys())]


def _read_definitions(path: str, text: str) -> Iterator[tuple[str, EditedDefinition]]:
    """Yield each definition of a file, with its canonical YAML."""
    if GROUP not in text:
        return
    with suppress(InvalidRequest):  # such as a chart's template
        for document in load_documents(text, source=path):
            for manifest in get_maps(document.value, "items") or [document.value]:
                kind = get_field(manifest, "kind")
                is_argo = str(get_field(manifest, "apiVersion")).startswith(f"{GROUP}/")
                if is_argo and kind in (APPLICATION, APPLICATION_SET):
                    namespace = str(get_field(manifest, "metadata", "namespace") or "")
                    name = str(get_field(manifest, "metadata", "name"))
                    yield dump(manifest), EditedDefinition(kind, namespace, name, path)
