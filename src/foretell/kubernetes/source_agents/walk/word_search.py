"""Predict which objects a source may have from the words in its inputs, without rendering it.

The objects of a source are made of the words in its files and values. A directory without the word
`repoURL`, for example, has no Argo CD Application to follow.

A false match only costs a render, while a missed one can hide a change. So the `may_` functions err
towards True. They still miss a name that a template assembles from parts of words (ADR 9).

`source.mentions(a, b)` requires the words of all its arguments, so "" adds no condition.
"""

import posixpath
import re
from collections.abc import Iterable

from foretell.kubernetes.findings.surroundings import LookupKey
from foretell.kubernetes.findings.validation.policy_groups import find_policy_groups, may_read_any
from foretell.kubernetes.flux.references import (
    GATE_KIND,
    SECRET_KINDS,
    WORDS_BY_GATE,
    FluxReference,
)
from foretell.kubernetes.inputs import TokenIndex
from foretell.kubernetes.objects.identity import KUSTOMIZE_HASH, GroupKind
from foretell.kubernetes.renderers import list_file_renderers
from foretell.kubernetes.source_agents import argo
from foretell.kubernetes.sources.files.directories import KUSTOMIZATION_FILES
from foretell.model.inputs.inventory import CLUSTER_LABEL
from foretell.text.globs import matches_wildcards

_DIRECTORY_DEPLOYER_API = re.compile(
    rb"""
    (?: kustomize\.toolkit\.fluxcd  # the `apiVersion` of a Kustomization
      | fluxcd\.controlplane        # or of a ResourceSet
    ) \.io/
    [v{$<]                          # `v1`, or a template such as `{{ .version }}`
    """,
    re.VERBOSE,
)
_CLUSTER_LABEL = re.compile(re.escape(CLUSTER_LABEL.encode()))
_SECRET_GENERATOR = re.compile(b"secretGenerator")
_SECRET_KIND = re.compile(rb"\bSecret\b|[sS]ecretGenerator")
_REFERRING_WORDS = ("fluxcd", "sourceRef", "chartRef", "valuesFrom", "substituteFrom")

# Namespaces and kinds are found by regular expression, because a file may be a template.
_COMPUTED = ""
"""The capture of the patterns below if a template, variable or patch gives a field its value."""
_VALUE = (
    rb"""["']?: *+["']?(?:"""
    rb"([\w-]++)(?![{$(]|\.\w)"  # a literal, which is captured: `shop`
    rb"|(?=[\w-]*+(?:\{\{|[$*&!>|(<]|\.\w))"  # computed: `{{ .Values.team }}`, `a-${B}`, `&a b`
    rb")"
)
_NAMESPACE_FIELD = re.compile(rb"amespace(?:Override)?" + _VALUE + rb"|metadata[./]namespace")
"""Without its first letter, the key matches both `namespace` and `targetNamespace`."""
_KIND_FIELD = re.compile(rb"\bkind" + _VALUE)
_RELEASE_NAMESPACE = re.compile(
    rb"""amespace: *+["']?\{\{-? *+\$?\.Release\.Namespace[^{}\n]*+\}\}"""
)
_REFERENCE_KEY = rb"(?:\w{1,40}Refs?|dependsOn|subjects)"
_REFERENCE = re.compile(
    rb'"%b": (?:\{[^{}]*+\}|\[[^\[\]]*+\])' % _REFERENCE_KEY  # a JSON object or array
    + rb"|(?m:^( *+)%b:\n(?>\1(?: |- ).*+\n)*+)" % _REFERENCE_KEY  # an indented block of YAML
)
"""A field such as `sourceRef`, whose `kind` and `namespace` belong to another object."""


def may_deploy_files(charts: Iterable[str], source: TokenIndex) -> bool:
    """Return whether a source may have a Flux or Argo CD object that reads this repository.

    Args:
        charts: The paths of the charts in this repository.
    """
    if source.mentions("repoURL") or source.mentions("ExternalArtifact"):
        return True
    has_artifact = source.mentions("OCIRepository") or source.mentions("Bucket")
    if has_artifact and source.has_match(_DIRECTORY_DEPLOYER_API):
        return True  # CI may build the artifact from this repository
    if not (source.mentions("GitRepository") or source.mentions("HelmChart")):
        return False
    if source.inputs.has_remote_charts or source.inputs.has_remote_files:
        return True  # the remote content can't be searched

    # A Kustomization can deploy any path. A HelmRelease must name one of this repository's charts.
    if source.has_match(_DIRECTORY_DEPLOYER_API):
        return True
    names = set(map(posixpath.basename, charts))
    return not source.inputs.includes_charts and any(map(source.mentions, names))


def may_have_applications(charts: Iterable[str], source: TokenIndex) -> bool:
    """Return whether a source may lead to an Application or a Flux Kustomization."""
    return source.inputs.has_remote_files or may_deploy_files(charts, source)


def may_have_secrets(source: TokenIndex) -> bool:
    """Return whether a source, or a chart that it installs, may have a Secret."""
    return may_install_any_chart(source) or source.has_match(_SECRET_KIND)


def may_have_flux_objects(source: TokenIndex) -> bool:
    """Return whether a source may have a Flux object that refers to any other object."""
    # A remote base can have any object. A remote chart takes such fields from its values.
    return source.inputs.has_remote_files or any(map(source.mentions, _REFERRING_WORDS))


def may_define_clusters(source: TokenIndex) -> bool:
    """Return whether a source may have an Argo CD cluster Secret, or Helm values for one."""
    has_label = source.mentions(CLUSTER_LABEL, "cluster") and source.has_match(_CLUSTER_LABEL)
    return has_label or source.mentions("clusterCredentials")


def may_exclude_any(kinds: Iterable[GroupKind], source: TokenIndex) -> bool:
    """Return whether a source may have settings by which Argo CD ignores one of these kinds.

    Argo CD's own manifests are slow to render, so the settings must name the kind or its group.
    """
    if not (source.mentions("resource.exclusions") or source.mentions("resource.inclusions")):
        return False
    words = source.extract(argo.find_filter_words) - {"*"}
    return "resource.inclusions" in words or any(
        kind in words or any(matches_wildcards(group, word) for word in words)
        for group, kind in kinds
    )


def may_install_chart(names: Iterable[str], source: TokenIndex) -> bool:
    """Return whether a source may install a remote chart with one of these names.

    Only its paths and settings are searched. File contents would match too often: each
    Certificate mentions `cert-manager`, but doesn't install it.
    """
    inputs = source.inputs
    text = "\n".join((inputs.settings, *inputs.paths))
    return any(name in text for name in names) and may_install_any_chart(source)


def may_install_any_chart(source: TokenIndex) -> bool:
    """Return whether a source may install a remote chart, directly or through a HelmRelease."""
    inputs = source.inputs
    return inputs.has_remote_charts or inputs.has_remote_files or source.mentions("HelmRelease")


def may_generate_secrets(source: TokenIndex) -> bool:
    """Return whether a source may have a `secretGenerator` of Kustomize."""
    return source.has_match(_SECRET_GENERATOR, KUSTOMIZATION_FILES)


def has_any_lookup_key(lookup_keys: Iterable[LookupKey], source: TokenIndex) -> bool:
    """Return whether a source may have an object with the names, namespace and kind of any key."""
    for names, namespace, kind, policy_groups in lookup_keys:
        if not source.mentions(*names, namespace, kind):
            continue
        if policy_groups and not _may_have_policy_for(source, policy_groups):
            continue

        # The words may come from a mere reference, so check the fields in which they occur.
        is_in_namespace = (
            not namespace
            or source.inputs.has_remote_files
            or _may_include(source.extract(_find_namespaces), namespace)
        )
        if is_in_namespace and (not kind or _may_include(source.extract(_find_kinds), kind)):
            return True
    return False


def _may_have_policy_for(source: TokenIndex, groups: frozenset[str]) -> bool:
    is_remote = source.inputs.has_remote_charts or source.inputs.has_remote_files
    return is_remote or may_read_any(source.extract(find_policy_groups), groups)


def may_provide_any(references: Iterable[FluxReference], source: TokenIndex) -> bool:
    """Return whether the source may define one of the objects that Flux objects refer to."""
    return any(_may_provide(source, reference) for reference in references)


def _may_provide(source: TokenIndex, reference: FluxReference) -> bool:
    if reference.kind == GATE_KIND:
        return source.mentions(reference.name)
    # A remote base can't be searched, so it's assumed to have any object except for a Secret.
    if reference.kind != "Secret" and source.inputs.has_remote_files:
        return True
    if not source.mentions(reference.namespace, reference.name):
        return False
    if reference.kind == "Secret":
        return any(map(source.mentions, (*SECRET_KINDS, "secretGenerator")))
    if reference.kind == "ConfigMap":
        # A chart may create it: that of the source, or that of a HelmRelease in the source.
        words = ("ConfigMap", "configMapGenerator", "sourceRef", "chartRef")
        return source.inputs.has_remote_charts or any(map(source.mentions, words))
    if reference.kind == "ExternalArtifact":
        return source.mentions("ArtifactGenerator")
    # Every HelmRelease names its HelmRepository, but only the definition has this API group.
    return source.mentions(reference.kind, "source.toolkit")


def may_refer_to_any(references: Iterable[FluxReference], source: TokenIndex) -> bool:
    """Return whether the source may have a Flux object that refers to one of these objects."""
    if not may_have_flux_objects(source):
        return False
    for reference in references:
        if reference.kind == GATE_KIND and any(map(source.mentions, WORDS_BY_GATE[reference.name])):
            return True
        # Files refer to the generated ConfigMap `vars-7h2k5m9c4t` as `vars`.
        if source.mentions(reference.namespace, KUSTOMIZE_HASH.sub("", reference.name)):
            return True
        if source.inputs.has_remote_files and source.mentions(reference.namespace):
            return True
    return False


def _may_include(field_values: frozenset[str], name: str) -> bool:
    """Return whether a result of the functions below has this name, or a computed one."""
    return name in field_values or _COMPUTED in field_values


def _find_namespaces(text: bytes) -> frozenset[str]:
    """Return the namespaces that a file may put objects into.

    >>> _find_namespaces(b"targetNamespace: shop")
    frozenset({'shop'})
    >>> _find_namespaces(b"namespace: team-${NAME}") == {_COMPUTED}
    True
    """
    if b"amespace" not in text:
        return frozenset()
    code_patterns = (renderer.code_pattern for renderer in list_file_renderers())
    if any(pattern.search(text) for pattern in code_patterns if pattern):
        return frozenset([_COMPUTED])  # code, such as Jsonnet, can compute any namespace

    # `{{ .Release.Namespace }}` doesn't count as computed: the source's settings have its value.
    text = _RELEASE_NAMESPACE.sub(b"", _REFERENCE.sub(b"", text))
    return frozenset(name.decode() for name in _NAMESPACE_FIELD.findall(text))


def _find_kinds(text: bytes) -> frozenset[str]:
    r"""Return the kinds of the objects that a file may define, but not of those it refers to.

    >>> _find_kinds(b"kind: RoleBinding\nroleRef:\n  kind: Role\n")
    frozenset({'RoleBinding'})
    >>> _find_kinds(b'{"kind": "RoleBinding", "subjects": [{"kind": "User"}]}')
    frozenset({'RoleBinding'})
    """
    if b"kind" not in text:
        return frozenset()
    return frozenset(name.decode() for name in _KIND_FIELD.findall(_REFERENCE.sub(b"", text)))
