"""Run the generators of an ApplicationSet, which produce one set of parameters per Application.

`list`, `git` and `clusters` produce parameters, and `matrix` and `merge` combine those of other
generators. The remaining kinds, such as `pullRequest`, need systems that Foretell can't query.

This module runs in the sandbox. `map_together` is a `map` that batches the downloads and helm runs
of all its items: see `sources/steps.py`.

Mirrors `Transform` in applicationset/generators/generator_spec_processor.go, and `GenerateParams`
in list.go, matrix.go and merge.go next to it (Argo CD 3.5.13).
"""

import json
from collections.abc import Iterable, Sequence
from functools import partial
from itertools import chain, islice

from foretell.errors import AgentRejected, NotRenderable
from foretell.frozen import Frozen, replace
from foretell.kubernetes.argocd.application_sets.clusters import generate_from_clusters
from foretell.kubernetes.argocd.application_sets.git_generator import generate_from_git
from foretell.kubernetes.argocd.application_sets.parameters import (
    Parameters,
    SetTemplates,
    flatten,
    matches_selector,
)
from foretell.kubernetes.helm.values import merge_values
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.specs import ArgoCluster
from foretell.kubernetes.sources.steps import map_together
from foretell.reasons import Reason
from foretell.text.yaml import load_plain_values

_MAX_APPLICATIONS = 1000
_MAX_DEPTH = 2
"""The CRD allows a `matrix` or `merge` inside another one, but no third level."""


def list_kinds(generator: Fields) -> list[str]:
    """Return the kinds in one entry of `generators`. Usually there is one, such as `["git"]`."""
    return [
        key for key, value in generator.value.items() if value is not None and key != "selector"
    ]


class GeneratorRunner(Frozen):
    """Generates the parameters of Applications. `depth` counts the enclosing generators."""

    templates: SetTemplates
    clusters: Sequence[ArgoCluster]
    depth: int = 0

    def generate(self, generator: Fields, kind: str) -> list[Parameters]:
        """Return the parameters that pass the generator's `selector`.

        Raises NotRenderable if they depend on another system, and AgentRejected for an error.
        """
        fields = generator.get_map(kind)
        selector = generator.get_map("selector")
        generated = _collect_within_limit(self._run_kind(fields, kind))
        return [
            parameters
            for parameters in generated
            if matches_selector(selector, flatten(parameters))
        ]

    def _run_kind(self, fields: Fields, kind: str) -> Iterable[Parameters]:
        add_values = partial(self.templates.add_values, fields)
        match kind:
            case "list":
                return self._run_list(fields)
            case "git":
                return map_together(
                    add_values, _collect_within_limit(generate_from_git(fields, self.templates))
                )
            case "clusters":
                clusters = generate_from_clusters(fields, self.templates, self.clusters)
                parameters = map_together(add_values, clusters)
                return [{"clusters": parameters}] if fields.get_bool("flatList") else parameters
            case "matrix":
                return self._run_matrix(fields)
            case "merge":
                return self._run_merge(fields)
            case _:
                raise NotRenderable(
                    f"only Argo CD can evaluate {fields.prefix.rstrip('.')}", Reason.CLUSTER_DATA
                )

    def _run_list(self, fields: Fields) -> list[Parameters]:
        elements = fields.get_maps("elements")
        if not self.templates.uses_go:
            elements = list(map(_flatten_element, elements))

        documents = load_plain_values(fields.get_str("elementsYaml"), source="elementsYaml")
        parsed = Fields({"elementsYaml": documents[0].value if documents else []}, fields.prefix)
        return [element.value for element in (*elements, *parsed.get_maps("elementsYaml"))]

    def _run_child(self, generator: Fields) -> list[Parameters]:
        kinds = list_kinds(generator)
        if len(kinds) != 1 or self.depth == _MAX_DEPTH:
            raise AgentRejected(
                f"{generator.prefix.rstrip('.')}: expected one generator, in at most {_MAX_DEPTH} "
                "levels of matrix or merge"
            )
        return replace(self, depth=self.depth + 1).generate(generator, kinds[0])

    def _run_matrix(self, matrix: Fields) -> Iterable[Parameters]:
        """Return every combination of two generators. The second can use the first's parameters."""
        generators = matrix.get_maps("generators")
        if len(generators) != 2:
            raise AgentRejected(f"{matrix.prefix}generators: a matrix needs exactly two generators")
        first, second = generators

        def expand(parameters: Parameters) -> Iterable[Parameters]:
            others = self._run_child(self._interpolate(second, parameters))
            # Stay lazy, so that the limit stops a huge product before it's built.
            return (self._combine(parameters, other, matrix) for other in others)

        return chain.from_iterable(map_together(expand, self._run_child(first)))

    def _interpolate(self, generator: Fields, parameters: Parameters) -> Fields:
        """Render the templates in a matrix's second generator, except in its top-level `selector`.

        An entry of `values` may use the second generator's own parameters, which don't exist yet.
        It then stays a template (`RenderGeneratorParams` in applicationset/utils/utils.go).
        Foretell looks for such parameters in all branches, and Argo CD only in those that run.
        """
        render_value = partial(self.templates.render_if_defined, parameters=parameters)
        rendered = generator.pick("selector")
        for kind in list_kinds(generator):
            fields = generator.get_map(kind)
            values = fields.get_str_map("values")
            rendered[kind] = self.templates.render({**fields.value, "values": None}, parameters)
            rendered_values = map_together(render_value, values.values())
            rendered[kind]["values"] = dict(zip(values, rendered_values, strict=True))
        return replace(generator, value=rendered)

    def _combine(self, first: Parameters, second: Parameters, matrix: Fields) -> Parameters:
        """Join two parameter sets. A conflict is an error, but with Go templates `first` wins."""
        if self.templates.uses_go:
            return merge_values(dict(second), dict(first))

        first = flatten(first)
        second = flatten(second)
        for key in sorted(first.keys() & second.keys()):
            if first[key] != second[key]:
                raise AgentRejected(
                    f"{matrix.prefix}generators: found duplicate key {key} with different value. "
                    "Rename it, or set pathParamPrefix"
                )
        return first | second

    def _run_merge(self, merge: Fields) -> Iterable[Parameters]:
        """Return the first generator's sets, overridden by later sets with equal `mergeKeys`."""
        generators = merge.get_maps("generators")
        merge_keys = merge.get_strs("mergeKeys")
        if len(generators) < 2 or not merge_keys:
            raise AgentRejected(
                f"{merge.prefix}generators: a merge needs two or more generators, and mergeKeys"
            )

        def index_by_keys(generator: Fields) -> dict[str, Parameters]:
            indexed = {}
            for parameters in self._run_child(generator):
                # As JSON, maps and lists can be part of a dict key.
                identity = json.dumps([parameters.get(key) for key in merge_keys], sort_keys=True)
                if identity in indexed:
                    raise AgentRejected(
                        f"the parameters from {generator.prefix.rstrip('.')} were not unique by "
                        "the given mergeKeys"
                    )
                indexed[identity] = parameters
            return indexed

        merged, *overrides = map_together(index_by_keys, generators)
        for override in overrides:
            for identity in merged.keys() & override.keys():
                merged[identity] = merge_values(dict(merged[identity]), dict(override[identity]))
        return merged.values()


def _flatten_element(element: Fields) -> Fields:
    """Flatten a `list` element. Without Go templates, only its `values` may be a map."""
    values = element.get_str_map("values")
    flat = {key: element.get_str(key) for key in element.value if key != "values"}
    return Fields(flat | flatten({"values": values}))


def _collect_within_limit(parameters: Iterable[Parameters]) -> list[Parameters]:
    limited = list(islice(parameters, _MAX_APPLICATIONS + 1))
    if len(limited) > _MAX_APPLICATIONS:
        raise AgentRejected(
            f"the ApplicationSet generates more than {_MAX_APPLICATIONS:,} Applications: split it"
        )
    return limited
