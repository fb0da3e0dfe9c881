"""Detect the template features that make a render depend on more than the chart and its values.

For example, `{{ randAlphaNum 16 }}` differs in each render, and `lookup` needs a cluster. Detection
is a text search, so it also reports code that the values disable. A false match of a random
function costs extra renders, and a missed one shows its random output as a change.

The functions are those of `funcMap` in pkg/engine/funcs.go (Helm 3.19.0), which uses Sprig 3.3.0.
"""

import json
import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from enum import Enum, auto
from typing import Any

from foretell.errors import AgentRejected
from foretell.kubernetes.deployers.chart_versions import ClusterRead
from foretell.kubernetes.helm.files.metadata import parse_chart_file, read_extra_defaults
from foretell.kubernetes.helm.templates.actions import (
    CLOCK_FUNCTIONS,
    FEW_RESULTS_CALL,
    may_use_map_order,
    separate_strings,
)


class TemplateFeature(Enum):
    """A group of template functions or built-in objects.

    Attributes:
        RANDOM: A function whose result varies between renders. Includes those of CLOCK.
        LOW_ENTROPY: A random function with so few possible results that two renders may be equal
            by chance, such as `randInt 0 2`. `keys` and `values` count too: without `sortAlpha`,
            their order is random.
        CAPABILITIES: `.Capabilities` as a whole, or its `APIVersions` other than to check for an
            API of Kubernetes itself, which needs no cluster.
    """

    RANDOM = auto()
    LOW_ENTROPY = auto()
    CLOCK = auto()
    CAPABILITIES = auto()
    KUBE_VERSION = auto()
    LOOKUP = auto()
    RELEASE_REVISION = auto()
    INSTALL_OR_UPGRADE = auto()
    CHART_VERSION = auto()
    APP_VERSION = auto()

    def is_used_in(self, text: bytes) -> bool:
        """Return whether the feature's pattern matches anywhere in the text."""
        return bool(_PATTERNS[self].search(text))


CLUSTER_READS: Mapping[ClusterRead, TemplateFeature] = {
    "lookup": TemplateFeature.LOOKUP,
    "APIs": TemplateFeature.CAPABILITIES,
    "version": TemplateFeature.KUBE_VERSION,
}
_ACTION_START = rb"""
    \{\{ [^{}]*
    (?: (?: \{(?!\{) | \}(?!\}) ) [^{}]* ){0,20}  # single braces, as in {{ printf "{%s}" now }}
"""
_RANDOM_FUNCTIONS = rb"""
    rand\w* | uuidv4 | shuffle | genPrivateKey | genCA\w* | genSelfSigned\w* | genSigned\w*
    | htpasswd | bcrypt | encryptAES
"""
_UNSORTED_MAP_CALL = rb"""
    (?<![.$\w]) (?: keys | values ) \s  # not `.keys` or `$keys`
    (?! [^{}]{0,200} \bsortAlpha\b )    # unless sorted in the same action
"""
_KUBERNETES_APIS = (
    rb"v1\b|(?:apps|autoscaling|batch|extensions|policy)/|(?:admissionregistration|apiextensions"
    rb"|authentication|authorization|certificates|coordination|discovery|events|networking|node"
    rb"|rbac\.authorization|scheduling|storage)\.k8s\.io/"
)


def _in_action(call: bytes) -> re.Pattern[bytes]:
    """Compile a verbose pattern that matches only between `{{` and `}}`."""
    return re.compile(rb"%b(?:%b)" % (_ACTION_START, call), re.VERBOSE)


_PATTERNS = {
    TemplateFeature.RANDOM: _in_action(rb"\b(?:%b|%b)\b" % (CLOCK_FUNCTIONS, _RANDOM_FUNCTIONS)),
    TemplateFeature.LOW_ENTROPY: _in_action(FEW_RESULTS_CALL.pattern + b"|" + _UNSORTED_MAP_CALL),
    TemplateFeature.CLOCK: _in_action(rb"\b(?:%b)\b" % CLOCK_FUNCTIONS),
    TemplateFeature.CAPABILITIES: re.compile(
        rb"\.Capabilities\.APIVersions\b(?!\.Has\s+[\"`](?:" + _KUBERNETES_APIS + rb"))"
        rb"|\.Capabilities\b(?!\.)"
    ),
    TemplateFeature.KUBE_VERSION: re.compile(rb"\.KubeVersion\b"),
    TemplateFeature.LOOKUP: _in_action(rb"(?<![.$\w])lookup\b"),
    TemplateFeature.RELEASE_REVISION: re.compile(rb"[.\"`]Revision\b"),
    TemplateFeature.INSTALL_OR_UPGRADE: re.compile(rb"Is(?:Upgrade|Install)\b"),
    # `.Chart` as a whole includes the version, and so does the root context in `toJson $`.
    TemplateFeature.CHART_VERSION: re.compile(
        rb"[.\"`]Chart\b(?!\.(?:Name|AppVersion)\b)|\bto\w{4,10} +\$[ )}]|\$ *\| *to[A-Z]"
    ),
    TemplateFeature.APP_VERSION: re.compile(
        rb"AppVersion\b|\bto\w{4,10} ++(?:\$|\$?\.Chart)[ )}]|(?:\$|\.Chart) *+\| *+to[A-Z]"
    ),
}
_OFTEN_IN_PROSE = frozenset(
    {TemplateFeature.RANDOM, TemplateFeature.LOW_ENTROPY, TemplateFeature.CLOCK}
)
"""These patterns match ordinary words, as in `{{ fail "set these values now" }}`."""

_DOCUMENTATION_SUFFIXES = (".md", "NOTES.txt")
"""All files except these are searched for template functions, even outside of `templates/`,
because a chart can render them with `tpl (.Files.Get …)`."""
_TEMPLATE_FILE = re.compile(r"(?>charts/[^/]++/)*+templates/")
_DEFAULTS_FILE = re.compile(r"(?>charts/[^/]++/)*+values\.yaml")
_TEMPLATE_COMMENT = re.compile(rb"\{\{(?:- )?/\*(?>[^*{]|\*(?!/)|\{(?!\{))*+\*/(?: -)?\}\}")
"""A comment may have words such as `now` and `values`, which would look like functions."""


def find_features(
    name: str, content: bytes, candidates: Collection[TemplateFeature]
) -> set[TemplateFeature]:
    """Return the `candidates` that a file uses. `name` is its path in the chart."""
    is_plain_crd = "crds/" in name and b"{{" not in content
    if is_plain_crd or name.endswith(_DOCUMENTATION_SUFFIXES):
        return set()

    code = _TEMPLATE_COMMENT.sub(b"", content)
    features = {feature for feature in candidates if feature.is_used_in(code)}

    # Separating prose requires parsing the file, so do it only to confirm a match.
    if unconfirmed := features & _OFTEN_IN_PROSE:
        searchable = _separate_prose(name, content)
        features -= {feature for feature in unconfirmed if not feature.is_used_in(searchable)}

    # A pattern can't follow a pipeline, such as `first (. | keys)` or `keys . | rest | sortAlpha`.
    is_wanted = TemplateFeature.LOW_ENTROPY in candidates
    if is_wanted and is_template(name) and may_use_map_order(content):
        features.add(TemplateFeature.LOW_ENTROPY)
    return features


def may_repeat_random_values(name: str, content: bytes) -> bool:
    """Return whether a file of a chart has a random function with few possible results."""
    return bool(find_features(name, content, [TemplateFeature.LOW_ENTROPY]))


def values_to_search_text(values: dict[str, Any]) -> bytes:
    """Return values as a text to search for template functions, which `tpl` can evaluate."""
    # JSON escapes a line break before `now` as `\nnow`, which would hide the word boundary.
    return re.sub(rb"\\[nrt]", b" ", json.dumps(values).encode())


def is_template(name: str) -> bool:
    """Return whether Helm itself parses this file of a chart as a template."""
    return bool(_TEMPLATE_FILE.match(name))


def _separate_prose(name: str, content: bytes) -> bytes:
    """Return a text to search in which strings and comments don't look like function calls."""
    if is_template(name):
        return separate_strings(content)
    if _DEFAULTS_FILE.fullmatch(name):
        # `.Files` can't read values.yaml, so its YAML comments never reach `tpl`.
        with suppress(AgentRejected):
            files = {name: content}
            documents = [parse_chart_file(files, name), *read_extra_defaults(files)]
            return b"\n".join(map(values_to_search_text, documents))
    return content
