"""Read the ConfigMaps and Secrets of `substituteFrom` and `valuesFrom`, as far as git has them.

Git often has only the keys: the values are encrypted, or an ExternalSecret fetches them. And a
Secret's values must stay out of a render even if they're readable. Callers therefore render with a
*placeholder*: harmless text, plus a version that changes whenever the real value may have changed.
"""

import re
from base64 import b64decode
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from foretell.errors import AgentRejected
from foretell.kubernetes.flux.references import SECRET_KINDS
from foretell.kubernetes.flux.resolver import ReferenceResolver
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import Placeholder, find_placeholders
from foretell.model.digest import digest
from foretell.prose import ObjectKey, Text, compose

UNREADABLE_PREFIX = "ENC[AES256_GCM,"
"""Marks an encrypted, binary or external value. SOPS's own values already start with it."""
_ENCRYPTED_VALUE = re.compile(r"ENC\[AES256_GCM,[\w:,+/=]*+\]")
_VARIABLE = re.compile(r"\$\{[^{}\n]{1,200}+\}")
_COPY_ANNOTATION = "fluxcd.controlplane.io/copyFrom"
"""Copies the data of another object: see docs/api/v1/resourceset.md (Flux Operator 0.59.0)."""


@dataclass(frozen=True, slots=True)
class ObjectData:
    """The entries of a ConfigMap or Secret.

    Attributes:
        source: The object that defines them.
        entries: The decoded values. One with `UNREADABLE_PREFIX` only serves to detect changes.
        is_complete: The cluster has no keys besides those in `entries`.
        version: For an incomplete object in git, a digest of its manifest.
        placeholders: Those that an earlier variable substitution has left in the values.
    """

    source: ObjectKey
    entries: Mapping[str, str] = field(default_factory=dict, repr=False)
    is_secret: bool = False
    is_in_git: bool = True
    is_complete: bool = field(kw_only=True)
    version: str = field(default="", repr=False)
    placeholders: tuple[Placeholder, ...] = ()

    def hide(self, text: str, value: object) -> Placeholder:
        """Return the placeholder `text` for one of the values."""
        inherited = [inner.version for inner in find_placeholders(self.placeholders, str(value))]
        return Placeholder(text, self.source, digest("value", value, inherited), is_defined=True)

    def hide_unknown_entry(self, text: str) -> Placeholder:
        """Return the placeholder `text` for an entry that only the cluster may have."""
        return Placeholder(text, self.source, self.version)

    def mark_incomplete(self) -> Placeholder:
        """Return a placeholder without text, for all entries that only the cluster may have."""
        return Placeholder("", self.source, self.version)

    def mark_omitted(self) -> Placeholder:
        """Return a placeholder without text, for a render that lacks all values of the object."""
        return Placeholder("", self.source, is_defined=True)

    def describe_absence(self) -> Text:
        """Return the note for an optional object that isn't in git."""
        return compose(t"the plan lacks the optional {self.source}, and renders without it")


class _Entries(NamedTuple):
    values: dict[str, str]
    is_complete: bool


def list_own_placeholders(deployer: RenderedObject) -> Iterator[Placeholder]:
    """Yield a placeholder for each text in a Flux object whose real value isn't in git."""
    yield from deployer.placeholders
    for text in sorted(set(_ENCRYPTED_VALUE.findall(deployer.text))):
        yield Placeholder(text, deployer.object_key, is_defined=True)

    # A Kustomization outside the plan may substitute `${NAME}` in the directory where it starts.
    if deployer.deployed_by is None:
        for text in sorted(set(_VARIABLE.findall(deployer.text))):
            yield Placeholder(text, "the Kustomization that applies this path", is_defined=True)


def read_data(reference: Fields, resolver: ReferenceResolver) -> ObjectData:
    """Return the entries of the ConfigMap or Secret that a reference names."""
    kind = reference.get_str("kind")
    name = reference.get_str("name")
    if kind not in ("ConfigMap", "Secret"):
        raise AgentRejected(f"{reference.prefix}kind: expected ConfigMap or Secret")

    definition = resolver.find(kind, name)
    if definition is None and kind == "Secret":
        definition = _find_secret_creator(name, resolver)
    if definition is None:
        return ObjectData(
            ObjectKey(kind, resolver.namespace, name), is_in_git=False, is_complete=False
        )

    manifest = Fields(definition.value, f"{definition.title}: ")
    entries, is_complete = _read_entries(definition.kind, manifest)
    return ObjectData(
        definition.object_key,
        entries,
        is_secret=kind == "Secret",
        is_complete=is_complete,
        version="" if is_complete else digest("object", definition.text),
        placeholders=definition.placeholders,
    )


def _find_secret_creator(name: str, resolver: ReferenceResolver) -> RenderedObject | None:
    """Find the SealedSecret or ExternalSecret from which a controller creates a Secret."""
    for definition in reversed(resolver.objects):
        may_create = definition.kind in SECRET_KINDS and definition.namespace == resolver.namespace
        if may_create and name in definition.text:
            target = definition.fields.get_map("spec").get_map("target")
            if name == (target.get_str("name") or definition.name):
                return definition
    return None


def _read_entries(kind: str, manifest: Fields) -> _Entries:
    if kind == "SealedSecret":
        return _read_sealed_secret(manifest.get_map("spec"))
    if kind == "ExternalSecret":
        return _read_external_secret(manifest.get_map("spec"))

    entries = manifest.get_str_map("data")
    if kind == "ConfigMap":
        # The Flux Operator fills a ConfigMap that has this annotation from another one.
        is_copy = _COPY_ANNOTATION in manifest.get_map("metadata").get_map("annotations")
        return _Entries(entries, is_complete=not is_copy)

    entries = {key: _decode(text) for key, text in entries.items()}
    entries |= manifest.get_str_map("stringData")
    return _Entries(entries, is_complete=bool(entries))  # a controller fills an empty Secret


def _decode(text: str) -> str:
    try:
        return b64decode(text.replace("\n", ""), validate=True).decode()
    except ValueError:  # encrypted, or binary
        return UNREADABLE_PREFIX + text


def _read_sealed_secret(spec: Fields) -> _Entries:
    """Read the encrypted and the templated keys. See the README of Sealed Secrets."""
    templates = spec.get_map("template").get_map("data").value
    entries = spec.get_str_map("encryptedData")
    # A template can use any encrypted value, so its result may change with the whole spec.
    entries |= dict.fromkeys(templates, digest("sealed", spec.value))
    return _Entries(
        {key: UNREADABLE_PREFIX + text for key, text in entries.items()}, is_complete=True
    )


def _read_external_secret(spec: Fields) -> _Entries:
    """Read the keys. See "Advanced Templating v2" in the External Secrets Operator's docs."""
    template = spec.get_map("target").get_map("template")
    keys = list(template.get_map("data").value)
    is_complete = not template.pick("templateFrom")

    # A template replaces the fetched keys, unless it's merged with them.
    has_template = bool(template.pick("data", "templateFrom"))
    if template.get_str("mergePolicy") == "Merge" or not has_template:
        keys += (entry.get_str("secretKey") for entry in spec.get_maps("data"))
        is_complete = is_complete and not spec.pick("dataFrom")

    version = digest("external", spec.pick("data", "dataFrom", "secretStoreRef"), template.value)
    return _Entries(dict.fromkeys(keys, UNREADABLE_PREFIX + version), is_complete)
