"""Translate a ResourceSet of the Flux Operator, so that helm can evaluate its templates.

A ResourceSet renders each of its Go templates with each of its inputs. Helm has nearly the same
template functions, so each action is rewritten for it and passed to the chart in `template_chart/`:

    << inputs | toYaml >>   becomes   {{ $inputs | include "toYaml" }}

Mirrors `BuildResourceSet` and `newTemplate` in internal/builder/resourceset.go, and `Combine` in
internal/inputs/combine.go (Flux Operator 0.59.0).
"""

import json
import re
import zlib
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from foretell.errors import AgentRejected, NotRenderable
from foretell.frozen import replace
from foretell.kubernetes.flux.fields import read_spec
from foretell.kubernetes.flux.translate import make_deploy_spec
from foretell.kubernetes.objects.identity import read_group_kind
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import (
    RenderedObject,
    RenderResult,
    YamlDocument,
    parse_objects,
)
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import DeploySpec, ResourceSet
from foretell.prose import compose
from foretell.reasons import Reason
from foretell.text.go_template import TOKEN, find_actions, split_fields
from foretell.text.nested import get_field, get_map
from foretell.text.yaml import dump

TEMPLATE_CHART = Path(__file__).with_name("template_chart")
_GROUP = "fluxcd.controlplane.io"
_CLUSTER_DATA_ANNOTATIONS = ("checksumFrom", "convertKubeConfigFrom", "copyFrom")
_MAX_RENDERS = 5000
_ESCAPED_BRACE = '{{"{"}}'  # `{{` is plain text for the operator
_HELM_EQUIVALENTS = {
    "inputs": "$inputs",
    "slugify": 'include "slugify"',
    "toYaml": 'include "toYaml"',
    "mustToYaml": 'include "toYaml"',
}
_OPERATOR_ERROR = re.compile(r'map has no entry for key "\w+"|function "\w+" not defined')
"""Matches errors that the operator would have too, and that are safe to show."""


def read_resource_set(deployer: RenderedObject, objects: Sequence[RenderedObject]) -> DeploySpec:
    """Return what a ResourceSet with inline inputs deploys."""
    spec = read_spec(deployer)
    templates = []
    for section in (spec, *spec.get_maps("steps")):
        templates += [dump(resource.value) for resource in section.get_maps("resources")]
        if template := section.get_str("resourcesTemplate"):
            templates.append(template)

    inputs = _read_inputs(deployer, spec)
    if len(templates) * len(inputs) > _MAX_RENDERS:
        raise NotRenderable(
            compose(t"the ResourceSet has more than {_MAX_RENDERS} resources").advise(t"Split it"),
            Reason.LIMIT,
        )
    if not inputs:  # each template is still rendered once
        inputs = [{}]
    source = ResourceSet(tuple(templates), tuple(inputs))
    return replace(make_deploy_spec(source, spec, namespace=""), is_applied_by_flux=True)


def _read_inputs(deployer: RenderedObject, spec: Fields) -> list[Mapping[str, Any]]:
    provider = {"apiVersion": f"{_GROUP}/v1", "kind": deployer.kind}
    provider |= {"name": deployer.name, "namespace": deployer.namespace}
    inputs = [{**entry.value, "provider": provider} for entry in spec.get_maps("inputs")]
    if spec.get_map("inputStrategy").get_choice("name", "Flatten", "Permute") != "Permute":
        return list(inputs)

    # Permute nests each input under the ResourceSet's name: `my-apps` gives `inputs.my_apps`.
    # Mirrors `NormalizeKeyForTemplate` and `collectPermutation`.
    key = "_".join(re.findall("[a-z0-9]+", deployer.name))
    return [
        {key: entry, "id": str(zlib.adler32(f"{key}={index}".encode()))}
        for index, entry in enumerate(inputs)
    ]


def make_template_values(source: ResourceSet) -> dict[str, str]:
    """Return the values for the helper chart."""
    templates = list(map(_translate_template, source.templates))
    return {"input": json.dumps({"templates": templates, "inputs": source.inputs})}


def _translate_template(template: str) -> str:
    pieces = ["{{ $inputs := .inputs }}"]
    position = 0
    for action in find_actions(template, "<<", ">>"):
        if not action.is_closed:
            raise AgentRejected("failed to parse template: a `<<` has no `>>`")
        text = template[position : action.start].replace("{", _ESCAPED_BRACE)
        body = TOKEN.sub(_translate_name, action.body)
        pieces += [text, "{{", action.left_trim, body, action.right_trim, "}}"]
        position = action.end
    return "".join(pieces) + template[position:].replace("{", _ESCAPED_BRACE)


def _translate_name(token: re.Match[str]) -> str:
    """Replace a name that Helm lacks, and mimic the operator's `missingkey=error`.

    >>> TOKEN.sub(_translate_name, "inputs.a.b")
    '(and (include "require" (list $inputs "a" "b")) $inputs.a.b)'
    """
    name, dot, rest = token[0].partition(".")
    access = _HELM_EQUIVALENTS.get(name, name) + dot + rest
    base, *keys = split_fields(access)
    receiver = base or "."
    is_variable_or_dot = receiver.startswith(("$", "."))
    if not keys or not is_variable_or_dot:
        return access

    # The chart's `require` fails if a key is missing. Otherwise, `and` returns its last argument.
    path = " ".join(map(json.dumps, keys))
    return f'(and (include "require" (list {receiver} {path})) {access})'


def translate_error(message: str) -> AgentRejected:
    """Return the error for Helm's message, which quotes the template and so may have secrets."""
    if reason := _OPERATOR_ERROR.search(message):
        return AgentRejected(f"failed to execute template: {reason[0]}")
    return NotRenderable(
        "the ResourceSet's template is invalid, or too complex for Foretell", Reason.LIMIT
    )


def parse_template_output(output: str) -> RenderResult:
    """Return the objects in the helper chart's output. The first definition of an object wins.

    Known difference: without inputs, `BuildResourceSet` keeps duplicate and disabled `resources`.
    """
    objects: dict[str, YamlDocument] = {}
    used_annotations = set[str]()
    for text in Fields.parse(output, "the rendered templates").get_strs("texts"):
        for value in parse_objects(text, "a rendered template"):
            metadata = value["metadata"]
            annotations = get_map(metadata, "annotations")
            if annotations.get(f"{_GROUP}/reconcile") == "disabled":
                continue
            key = read_group_kind(value), get_field(metadata, "namespace"), metadata.get("name")
            objects.setdefault(repr(key), YamlDocument.from_object(value, file=""))
            used_annotations.update(annotations)

    problems = tuple(
        RenderProblem(
            f"{_GROUP}/{name} needs data from the cluster", Reason.CLUSTER_DATA, lacks_objects=False
        )
        for name in _CLUSTER_DATA_ANNOTATIONS
        if f"{_GROUP}/{name}" in used_annotations
    )
    return RenderResult(tuple(objects.values()), problems=problems)
