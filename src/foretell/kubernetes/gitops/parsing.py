"""Parse a renderer's YAML output into objects, without copying CRD schemas to the sandbox."""

from collections.abc import Sequence
from dataclasses import replace

from foretell.kubernetes.sources.crd_stubs import make_crd_stub
from foretell.kubernetes.sources.objects import YamlDocument
from foretell.kubernetes.sources.reading import SourceObjects, read_objects
from foretell.kubernetes.sources.specs import DeploySpec, find_placeholders
from foretell.system.isolation.sandbox import Isolation


async def parse_documents(
    isolation: Isolation, documents: Sequence[YamlDocument], spec: DeploySpec
) -> SourceObjects:
    """Parse documents in the sandbox, and apply the spec's variables and metadata to them.

    CRD schemas are most of the bytes of a large render, and slow to copy to the sandbox. So a CRD
    that the spec doesn't edit is sent as a stub without its schema, and restored afterwards.
    """
    if not (documents or spec.variables):
        return SourceObjects()

    sent = []
    originals_by_stub = {}
    for document in documents:
        stub = document if _may_edit(spec, document.text) else make_crd_stub(document)
        sent.append(stub)
        if stub is not document:
            originals_by_stub[stub.text] = document
    result = await isolation.run(read_objects, sent, spec)

    # Each stub must come back exactly once. If one was edited after all, or another object imitates
    # one, start over with the full documents.
    returned = [manifest.text for manifest in result.objects if manifest.text in originals_by_stub]
    if sorted(returned) != sorted(originals_by_stub):
        return await isolation.run(read_objects, documents, spec)

    objects = []
    for manifest in result.objects:
        original = originals_by_stub.get(manifest.text)
        if original and original.value:
            manifest = replace(manifest, text=original.text, value=dict(original.value))
        objects.append(manifest)
    return replace(result, objects=objects)


def _may_edit(spec: DeploySpec, text: str) -> bool:
    has_variables = spec.variables and ("${" in text or "$$" in text)
    return bool(has_variables or spec.metadata or find_placeholders(spec.placeholders, text))
