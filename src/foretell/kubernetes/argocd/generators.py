"""Run the generators of an ApplicationSet (Argo CD's docs, "Generators")."""

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain, islice

from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.argocd.clusters import generate_from_clusters
from foretell.kubernetes.argocd.git_generator import generate_from_git
from foretell.kubernetes.argocd.parameters import (
    Parameters,
    SetTemplates,
    flatten,
    matches_selector,
)
from foretell.kubernetes.argocd.steps import map_together
from foretell.kubernetes.helm.values import merge_values
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.specs import ArgoCluster
from foretell.reasons import Reason
from foretell.text.yaml import load_plain_values

_MAX_APPLICATIONS = 1000
_MAX_DEPTH = 2
"""The CRD allows a combination in a combination, but no third one."""


def list_kinds(generator: Fields) -> list[str]:
    """Return the types of generator in one entry of `generators`. Usually, there is one."""
    return [key for key in generator.value if key in generator and key != "selector"]


@dataclass(frozen=True, slots=True)
class GeneratorRunner:
    """Generates the parameters of Applications. `depth` counts the enclosing generators."""

    templates: SetTemplates
    clusters: Sequence[ArgoCluster]
    depth: int = 0

    def generate(self, generator: Fields, kind: str) -> list[Parameters]:
        """Return the parameters that pass the generator's `selector`.

        Raises NotRenderable if they depend on another system, and AgentRejected for an error.
        """
        fields, selector = generator.get_map(kind), generator.get_map("selector")
        generated = _limit(self._generate(fields, kind))
        return [item for item in generated if matches_selector(selector, flatten(item))]

    def _generate(self, fields: Fields, kind: str) -> Iterable[Parameters]:
        add_values = partial(self.templates.add_values, fields)
        match kind:
            case "list":
                return self._read_list(fields)
            case "git":
                return map_together(add_values, _limit(generate_from_git(fields, self.templates)))
            case "clusters":
                clusters = generate_from_clusters(fields, self.templates, self.clusters)
                parameters = map_together(add_values, clusters)
                return [{"clusters": parameters}] if fields.get_bool("flatList") else parameters
            case "matrix":
                return self._multiply(fields)
            case "merge":
                return self._merge(fields)
            case _:
                raise NotRenderable(
                    f"only Argo CD can evaluate {fields.prefix.rstrip('.')}", Reason.CLUSTER_DATA
                )

    def _read_list(self, fields: Fields) -> list[Parameters]:
        elements = fields.get_maps("elements")
        if not self.templates.uses_go:
            elements = list(map(_flatten_element, elements))
        documents = load_plain_values(fields.get_str("elementsYaml"), source="elementsYaml")
        parsed = Fields({"elementsYaml": documents[0].value if documents else []}, fields.prefix)
        return [element.value for element in (*elements, *parsed.get_maps("elementsYaml"))]

    def _generate_nested(self, generator: Fields) -> list[Parameters]:
        kinds = list_kinds(generator)
        if len(kinds) != 1 or self.depth == _MAX_DEPTH:
            raise AgentRejected(
                f"{generator.prefix.rstrip('.')}: expected one generator, in at most {_MAX_DEPTH} "
                "levels of matrix or merge"
            )
        return replace(self, depth=self.depth + 1).generate(generator, kinds[0])

    def _multiply(self, matrix: Fields) -> Iterable[Parameters]:
        generators = matrix.get_maps("generators")
        if len(generators) != 2:
            raise AgentRejected(f"{matrix.prefix}generators: a matrix needs exactly two generators")
        first, second = generators

        def combine(parameters: Parameters) -> Iterable[Parameters]:
            others = self._generate_nested(self._render_second(second, parameters))
            return (self._combine(parameters, other, matrix) for other in others)

        return chain.from_iterable(map_together(combine, self._generate_nested(first)))

    def _render_second(self, generator: Fields, parameters: Parameters) -> Fields:
        """Fill the parameters of a matrix's first generator into its second, but not its selector.

        An entry of `values` that needs other parameters stays, for the second generator's own.
        """
        rendered = generator.pick("selector")
        for kind in list_kinds(generator):
            fields = generator.get_map(kind)
            values = fields.get_str_map("values")
            rendered[kind] = self.templates.render({**fields.value, "values": None}, parameters)
            render = partial(self.templates.render_if_defined, parameters=parameters)
            results = map_together(render, list(values.values()))
            rendered[kind]["values"] = dict(zip(values, results, strict=True))
        return replace(generator, value=rendered)

    def _combine(self, first: Parameters, second: Parameters, matrix: Fields) -> Parameters:
        if self.templates.uses_go:
            return merge_values(dict(second), dict(first))
        first, second = flatten(first), flatten(second)
        for key in sorted(first.keys() & second.keys()):
            if first[key] != second[key]:
                raise AgentRejected(
                    f"{matrix.prefix}generators: found duplicate key {key} with different value. "
                    "Rename it, or set pathParamPrefix"
                )
        return first | second

    def _merge(self, merge: Fields) -> Iterable[Parameters]:
        generators, keys = merge.get_maps("generators"), merge.get_strs("mergeKeys")
        if len(generators) < 2 or not keys:
            raise AgentRejected(
                f"{merge.prefix}generators: a merge needs two or more generators, and mergeKeys"
            )

        def index_by_keys(generator: Fields) -> dict[str, Parameters]:
            generated = self._generate_nested(generator)
            indexed = {
                json.dumps(list(map(item.get, keys)), sort_keys=True): item for item in generated
            }
            if len(indexed) < len(generated):
                raise AgentRejected(
                    f"the parameters from {generator.prefix.rstrip('.')} were not unique by the "
                    "given mergeKeys"
                )
            return indexed

        merged, *overrides = map_together(index_by_keys, generators)
        for override in overrides:
            for key in merged.keys() & override.keys():
                merged[key] = merge_values(dict(merged[key]), dict(override[key]))
        return merged.values()


def _flatten_element(element: Fields) -> Fields:
    """Return a list's element for plain templates, which take only strings and a map `values`."""
    values = element.get_str_map("values")
    flat = {key: element.get_str(key) for key in element.value if key != "values"}
    return Fields(flat | flatten({"values": values}))


def _limit(parameters: Iterable[Parameters]) -> list[Parameters]:
    limited = list(islice(parameters, _MAX_APPLICATIONS + 1))
    if len(limited) > _MAX_APPLICATIONS:
        raise AgentRejected(f"it generates more than {_MAX_APPLICATIONS:,} Applications: split it")
    return limited
