"""Find the namespaces and kinds in a file by regular expression, as it may be a template.

Extra results only cost a render, while a missing one can make the walk skip a relevant directory.
"""

import re

from foretell.kubernetes.renderers import list_file_renderers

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


def may_include(field_values: frozenset[str], name: str) -> bool:
    """Return whether a result of the functions below has this name, or a computed one."""
    return name in field_values or _COMPUTED in field_values


def find_namespaces(text: bytes) -> frozenset[str]:
    """Return the namespaces that a file may put objects into.

    >>> find_namespaces(b"targetNamespace: shop")
    frozenset({'shop'})
    >>> find_namespaces(b"namespace: team-${NAME}") == {_COMPUTED}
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


def find_kinds(text: bytes) -> frozenset[str]:
    r"""Return the kinds of the objects that a file may define, but not of those it refers to.

    >>> find_kinds(b"kind: RoleBinding\nroleRef:\n  kind: Role\n")
    frozenset({'RoleBinding'})
    >>> find_kinds(b'{"kind": "RoleBinding", "subjects": [{"kind": "User"}]}')
    frozenset({'RoleBinding'})
    """
    if b"kind" not in text:
        return frozenset()
    return frozenset(name.decode() for name in _KIND_FIELD.findall(_REFERENCE.sub(b"", text)))
