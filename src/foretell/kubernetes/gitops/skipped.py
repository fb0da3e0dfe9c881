"""Tell from the words in its inputs whether an unaffected source must be rendered anyway.

See docs/adr/0023-render-only-what-a-commit-can-affect.md.
"""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from foretell.errors import ForetellError
from foretell.kubernetes.diff.identity import KUSTOMIZE_HASH
from foretell.kubernetes.findings.surroundings import LookupKey
from foretell.kubernetes.flux.references import SECRET_KINDS, FluxReference
from foretell.kubernetes.gitops.pairs import ObjectSource
from foretell.kubernetes.inputs import TokenIndex, read_input
from foretell.kubernetes.renderers import list_file_renderers
from foretell.kubernetes.sources.directories import KUSTOMIZATION_FILES
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import ArgoSource, Release, ResourceSet
from foretell.model.inventory import CLUSTER_LABEL
from foretell.secrets.names import SecretNames
from foretell.system.reads import Reads
from foretell.text.nested import find_strings, get_maps
from foretell.text.yaml import load_documents

_DEPLOYS_DIRECTORIES = re.compile(
    rb"(?:kustomize\.toolkit\.fluxcd|fluxcd\.controlplane)\.io/[v{$<]"
)
"""The start of an `apiVersion`. The version may be a template or a variable."""
_CLUSTER_LABEL = re.compile(re.escape(CLUSTER_LABEL.encode()))
_ADMISSION_POLICY = re.compile(
    rb"""apiVersion["']?: *+["']?(?:(?:policies\.)?kyverno\.io|constraints\.gatekeeper\.sh)/"""
)
_SECRET_GENERATOR = re.compile(b"secretGenerator")
_REFERRING_WORDS = ("fluxcd", "sourceRef", "chartRef", "valuesFrom", "substituteFrom")
_COMPUTED = ""
"""What the patterns of fields capture if a template, a variable or a patch gives the value."""
_VALUE = rb"""["']?: *+["']?(?:([\w-]++)(?![{$(]|\.\w)|(?=[\w-]*+(?:\{\{|[$*&!>|(<]|\.\w)))"""
"""Captures `shop` in `: "shop"`, and nothing in `: {{ .Values.team }}`, `: a-${B}` or `: &a b`."""
_NAMESPACE_FIELD = re.compile(rb"amespace(?:Override)?" + _VALUE + rb"|metadata[./]namespace")
_KIND_FIELD = re.compile(rb"\bkind" + _VALUE)
_OWN_NAMESPACE = re.compile(rb"""amespace: *+["']?\{\{-? *+\$?\.Release\.Namespace[^{}\n]*+\}\}""")
_REFERENCE_KEY = rb"(?:\w{1,40}Refs?|dependsOn|subjects)"
_REFERENCE = re.compile(
    rb'"%b": (?:\{[^{}]*+\}|\[[^\[\]]*+\])' % _REFERENCE_KEY
    + rb"|(?m:^( *+)%b:\n(?>\1(?: |- ).*+\n)*+)" % _REFERENCE_KEY
)
"""A field that refers to other objects, in JSON or in a block of YAML."""
_MAX_BYTES_SEARCHED_FOR_SECRETS = 100_000


def may_deploy_files(chart_names: Iterable[str], source: TokenIndex) -> bool:
    """Return whether a source may have a Flux or Argo CD object that reads this repository.

    Such an object needs one of five words. And a HelmRelease reads only the repository that has its
    chart, so it must name one of these charts.
    """
    if source.mentions("repoURL") or source.mentions("ExternalArtifact"):
        return True
    if source.mentions("OCIRepository") and source.has_match(_DEPLOYS_DIRECTORIES):
        return True  # CI may build the artifact from this repository
    if not (source.mentions("GitRepository") or source.mentions("HelmChart")):
        return False
    if source.inputs.has_remote_charts or source.inputs.has_remote_files:
        return True
    return source.has_match(_DEPLOYS_DIRECTORIES) or any(map(source.mentions, chart_names))


def may_define_clusters(source: TokenIndex) -> bool:
    """Return whether a source may have a cluster Secret of Argo CD, or make its chart have one."""
    has_label = source.mentions(CLUSTER_LABEL, "cluster") and source.has_match(_CLUSTER_LABEL)
    return has_label or source.mentions("clusterCredentials")


def may_install_chart(names: Iterable[str], source: TokenIndex) -> bool:
    """Return whether a source may lead to a remote chart, and its settings or paths have a name.

    The content of its files doesn't count, because each user of an operator names it there.
    """
    inputs = source.inputs
    text = "\n".join((inputs.settings, *inputs.paths))
    if not any(name in text for name in names):
        return False
    return inputs.has_remote_charts or inputs.has_remote_files or source.mentions("HelmRelease")


def may_generate_secrets(source: TokenIndex) -> bool:
    """Return whether a source may have a `secretGenerator` of Kustomize."""
    return source.has_match(_SECRET_GENERATOR, KUSTOMIZATION_FILES)


def has_admission_policies(source: TokenIndex) -> bool:
    """Return whether a source seems to have a policy of Kyverno or a constraint of Gatekeeper."""
    is_mentioned = source.mentions("kyverno.io") or source.mentions("gatekeeper.sh")
    return is_mentioned and source.has_match(_ADMISSION_POLICY)


def has_any_lookup_key(lookup_keys: Iterable[LookupKey], source: TokenIndex) -> bool:
    """Return whether the source may have an object that one of the lookup keys asks for."""
    for names, namespace, kind in lookup_keys:
        if not source.mentions(*names, namespace, kind):
            continue
        is_in_namespace = (
            not namespace
            or source.inputs.has_remote_files
            or _may_have(source.extract(_find_namespaces), namespace)
        )
        if is_in_namespace and (not kind or _may_have(source.extract(_find_kinds), kind)):
            return True
    return False


def _may_have(found: frozenset[str], name: str) -> bool:
    return name in found or _COMPUTED in found


def _find_namespaces(text: bytes) -> frozenset[str]:
    """Return the namespaces that a text puts objects into. One in a reference doesn't count."""
    if b"amespace" not in text:
        return frozenset()
    code_patterns = (renderer.code_pattern for renderer in list_file_renderers())
    if any(pattern.search(text) for pattern in code_patterns if pattern):
        return frozenset([_COMPUTED])
    text = _OWN_NAMESPACE.sub(b"", _REFERENCE.sub(b"", text))
    return frozenset(name.decode() for name in _NAMESPACE_FIELD.findall(text))


def _find_kinds(text: bytes) -> frozenset[str]:
    """Return the kinds of the objects in a text. One in a reference doesn't count."""
    if b"kind" not in text:
        return frozenset()
    return frozenset(name.decode() for name in _KIND_FIELD.findall(_REFERENCE.sub(b"", text)))


def may_provide_any(references: Iterable[FluxReference], source: TokenIndex) -> bool:
    """Return whether the source may define one of the objects that Flux objects refer to."""
    return any(_may_provide(source, reference) for reference in references)


def may_refer_to_any(references: Iterable[FluxReference], source: TokenIndex) -> bool:
    """Return whether the source may have a Flux object that refers to one of these objects."""
    inputs = source.inputs
    # A remote base can have any object. A remote chart takes such fields from its values.
    may_have_deployers = inputs.has_remote_files or any(map(source.mentions, _REFERRING_WORDS))
    if not may_have_deployers:
        return False
    for reference in references:
        if source.mentions(reference.namespace, KUSTOMIZE_HASH.sub("", reference.name)):
            return True
        if inputs.has_remote_files and source.mentions(reference.namespace):
            return True
    return False


def _may_provide(source: TokenIndex, reference: FluxReference) -> bool:
    if reference.kind != "Secret" and source.inputs.has_remote_files:
        return True
    if not source.mentions(reference.namespace, reference.name):
        return False
    if reference.kind == "Secret":
        return any(map(source.mentions, (*SECRET_KINDS, "secretGenerator")))
    if reference.kind == "ConfigMap":
        words = ("ConfigMap", "configMapGenerator", "sourceRef", "chartRef")
        return source.inputs.has_remote_charts or any(map(source.mentions, words))
    # Every HelmRelease names its source, but only the source itself has this API group.
    return source.mentions(reference.kind, "source.toolkit")


def list_values(source: ObjectSource) -> Iterator[Mapping[str, Any]]:
    """Yield the variables and the inline Helm values of a source."""
    if isinstance(source.spec, RenderProblem):
        return
    if source.spec.variables:
        yield source.spec.variables.values
    for part in source.spec.sources:
        if isinstance(part, ArgoSource):
            yield part.options
        elif isinstance(part, ResourceSet):
            yield from part.inputs
        elif isinstance(part, Release):
            yield from (layer for layer in part.values if isinstance(layer, Mapping))


def read_possible_secrets(
    root: Path, paths: Sequence[str], names: SecretNames
) -> dict[str, list[dict[str, Any]]]:
    """Return the maps in each small YAML file that has a word such as `password`.

    A kustomization also has the Secrets that it generates.
    """
    documents, reads = {}, Reads(root.resolve())
    for path in paths:
        is_yaml = path.endswith((".yaml", ".yml", ".json", "Kustomization"))
        content = read_input(root, path) if is_yaml else b""
        is_small = 0 < len(content) <= _MAX_BYTES_SEARCHED_FOR_SECRETS
        if is_small and names.may_occur_in(content.decode(errors="replace")):
            with suppress(ForetellError):  # a template, for example
                values = (item.value for item in load_documents(content, source=path))
                maps = [value for value in values if isinstance(value, dict)]
                directory = posixpath.dirname(path)
                documents[path] = [*maps, *_generate_secrets(reads, directory, maps)]
    return documents


def _generate_secrets(
    reads: Reads, directory: str, documents: Iterable[dict[str, Any]]
) -> Iterator[dict[str, Any]]:
    """Yield a Secret with the values of each generator. Source: kustomize's `secretGenerator`."""

    def read(name: str) -> str:
        path = reads.add(posixpath.join(directory, name))
        return read_input(reads.root, path).decode(errors="replace") if path else ""

    for document in documents:
        is_plugin = document.get("kind") == "SecretGenerator"
        generators = [document] if is_plugin else get_maps(document, "secretGenerator")
        for generator in generators:
            data = {}
            for name in find_strings([generator.get("envs"), generator.get("env")]):
                for line in read(name).splitlines():
                    if not line.lstrip().startswith("#"):
                        key, _, value = line.partition("=")
                        data[key] = value
            for literal in find_strings(generator.get("literals")):
                key, _, value = literal.partition("=")
                is_quoted = value[:1] in "\"'" and value[:1] == value[-1:]
                data[key] = value[1:-1] if is_quoted else value
            for entry in find_strings(generator.get("files")):
                key, _, name = entry.rpartition("=")
                data[key or posixpath.basename(name)] = read(name)
            yield {"apiVersion": "v1", "kind": "Secret", "metadata": {}, "stringData": data}
