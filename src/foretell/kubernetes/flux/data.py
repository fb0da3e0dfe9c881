"""Read the ConfigMaps and Secrets of `substituteFrom` and `valuesFrom`, as far as git has them."""

import re
from base64 import b64decode
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from foretell.errors import AgentRejected
from foretell.kubernetes.flux.references import SECRET_KINDS, ReferenceResolver
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import Placeholder, find_placeholders
from foretell.model.digest import digest

ENCRYPTED = "ENC[AES256_GCM,"
"""The start of a value that SOPS has encrypted."""
_ENCRYPTED_VALUE = re.compile(r"ENC\[AES256_GCM,[\w:,+/=]*+\]")
_VARIABLE = re.compile(r"\$\{[^{}\n]{1,200}+\}")
_COPY_ANNOTATION = "fluxcd.controlplane.io/copyFrom"


@dataclass(frozen=True, slots=True)
class ObjectData:
    """The entries of a ConfigMap or Secret. `source` is the title of the object that defines them.

    A value of `entries` only stands for the real one if it starts with `ENCRYPTED`. No value of a
    Secret may reach a render. Unless `is_complete`, the cluster has entries with other keys, and
    `version` changes if they may. `placeholders` are those in the values.
    """

    source: str
    entries: Mapping[str, str] = field(default_factory=dict, repr=False)
    is_secret: bool = False
    is_in_git: bool = True
    is_complete: bool = True
    version: str = field(default="", repr=False)
    placeholders: tuple[Placeholder, ...] = ()

    def hide(self, text: str, value: object) -> Placeholder:
        """Return the placeholder `text` for one of the values."""
        inherited = [item.version for item in find_placeholders(self.placeholders, str(value))]
        return Placeholder(text, self.source, digest("value", value, inherited), is_defined=True)

    def hide_other(self, text: str = "") -> Placeholder:
        """Return the placeholder `text` for an entry that only the cluster may have."""
        return Placeholder(text, self.source, self.version)

    def describe_absence(self) -> str:
        """Return the note for an optional object that isn't in git."""
        return f"the optional {self.source} isn't in the planned files, so its values aren't used"


def list_own_placeholders(deployer: RenderedObject) -> Iterator[Placeholder]:
    """Yield the placeholders of a Flux object, and its other values that only the cluster knows."""
    yield from deployer.placeholders
    texts = {deployer.title: _ENCRYPTED_VALUE.findall(deployer.text)}
    if deployer.deployers == ("",):
        texts["the Kustomization that applies this path"] = _VARIABLE.findall(deployer.text)
    for source, values in texts.items():
        yield from (Placeholder(text, source, is_defined=True) for text in sorted(set(values)))


def read_data(reference: Fields, resolver: ReferenceResolver) -> ObjectData:
    """Return the entries of the ConfigMap or Secret that a reference names."""
    kind, name = reference.get_str("kind"), reference.get_str("name")
    if kind not in ("ConfigMap", "Secret"):
        raise AgentRejected(f"{reference.prefix}kind: expected ConfigMap or Secret")
    item = resolver.find(kind, name)
    if item is None and kind == "Secret":
        item = _find_secret_creator(name, resolver)
    if item is None:
        return ObjectData(f"{kind}/{resolver.namespace}/{name}", is_in_git=False, is_complete=False)
    manifest = Fields(item.value, f"{item.title}: ")
    read_entries = {"SealedSecret": _read_sealed, "ExternalSecret": _read_external}
    entries, is_complete = read_entries.get(item.kind, _read_plain)(manifest)
    return ObjectData(
        item.title,
        entries,
        is_secret=kind == "Secret",
        is_complete=is_complete,
        version="" if is_complete else digest("object", item.text),
        placeholders=item.placeholders,
    )


def _find_secret_creator(name: str, resolver: ReferenceResolver) -> RenderedObject | None:
    for item in reversed(resolver.objects):
        if item.kind in SECRET_KINDS and item.namespace == resolver.namespace and name in item.text:
            target = item.fields.get_map("spec").get_map("target")
            if name == (target.get_str("name") or item.name):
                return item
    return None


def _read_plain(manifest: Fields) -> tuple[dict[str, str], bool]:
    entries = manifest.get_str_map("data")
    if manifest.get_str("kind") == "ConfigMap":
        return entries, _COPY_ANNOTATION not in manifest.get_map("metadata").get_map("annotations")
    entries = {key: _decode(text) for key, text in entries.items()}
    entries |= manifest.get_str_map("stringData")
    return entries, bool(entries)  # a controller fills an empty Secret


def _decode(text: str) -> str:
    try:
        return b64decode(text.replace("\n", ""), validate=True).decode()
    except ValueError:
        return ENCRYPTED + text


def _read_sealed(manifest: Fields) -> tuple[dict[str, str], bool]:
    """Source: the README of Sealed Secrets."""
    spec = manifest.get_map("spec")
    templates = spec.get_map("template").get_map("data").value
    entries = spec.get_str_map("encryptedData")
    entries |= dict.fromkeys(templates, digest("sealed", spec.value))
    return {key: ENCRYPTED + text for key, text in entries.items()}, True


def _read_external(manifest: Fields) -> tuple[dict[str, str], bool]:
    """Source: the docs of the External Secrets Operator, "Advanced Templating v2"."""
    spec = manifest.get_map("spec")
    template = spec.get_map("target").get_map("template")
    keys, is_complete = list(template.get_map("data").value), not template.pick("templateFrom")
    if template.get_str("mergePolicy") == "Merge" or not template.pick("data", "templateFrom"):
        keys += (entry.get_str("secretKey") for entry in spec.get_maps("data"))
        is_complete = is_complete and not spec.pick("dataFrom")
    version = digest("external", spec.pick("data", "dataFrom", "secretStoreRef"), template.value)
    return dict.fromkeys(keys, ENCRYPTED + version), is_complete
