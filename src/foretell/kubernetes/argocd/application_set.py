"""Generate the Applications of an ApplicationSet (Argo CD's docs, "Templates")."""

import json
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any

from foretell.errors import NotRenderable
from foretell.kubernetes.argocd.application import RESOURCES_FINALIZER
from foretell.kubernetes.argocd.clusters import LOCAL_CLUSTER, has_cluster_generator
from foretell.kubernetes.argocd.generators import GeneratorRunner, list_kinds
from foretell.kubernetes.argocd.parameters import Parameters, SetTemplates
from foretell.kubernetes.argocd.steps import StepContext, map_together
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderResult, YamlDocument
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import ApplicationSet
from foretell.model.config_merge import merge_config
from foretell.model.diagnostic import make_suggestion
from foretell.reasons import Reason
from foretell.text.yaml import dump

_HOW_TO_LIST_CLUSTERS = (
    "Commit their cluster Secrets, or list them under `clusters` in the inventory"
)
_Generated = list[tuple[Mapping[str, Any], Parameters]]
"""The template and the parameters of each Application."""


def record_generator_inputs(context: StepContext, source: ApplicationSet) -> None:
    """Read the files that the generators read."""
    _run_generators(SetTemplates(Fields(source.spec, "spec."), context), source)


def generate_applications(context: StepContext, source: ApplicationSet) -> RenderResult:
    """Return the Applications, with a render problem for each generator that needs another system.

    Raises AgentRejected for an error that stops the controller from changing any Application.
    """
    templates = SetTemplates(Fields(source.spec, "spec."), context)
    generated, problems = _run_generators(templates, source)
    applications = map_together(lambda item: _make_application(templates, *item), generated)
    names = [Fields(item).get_map("metadata").get_str("name") for item in applications]
    problems += (
        RenderProblem(
            f"it generates several Applications named {name}. Only the first one is deployed",
            Reason.SEVERAL_DEFINITIONS,
            is_error=True,
            lacks_objects=False,
        )
        for name, count in Counter(names).items()
        if count > 1
    )
    unique = dict(zip(reversed(names), reversed(applications), strict=True))
    documents = tuple(YamlDocument(dump(item)) for item in reversed(unique.values()))
    return RenderResult(documents, problems=(*problems, *_list_cluster_problems(source)))


def _run_generators(
    templates: SetTemplates, source: ApplicationSet
) -> tuple[_Generated, list[RenderProblem]]:
    spec, problems = templates.spec, []
    runner = GeneratorRunner(templates, source.clusters or ())

    def run(generator: Fields, kind: str) -> _Generated:
        own_template = generator.get_map(kind).get_map("template").value
        template = _merge_templates(own_template, spec.get_map("template").value)
        if source.clusters is None and _needs_cluster_metadata(generator, spec):
            return []  # the local cluster may have a Secret too
        try:
            return [(template, parameters) for parameters in runner.generate(generator, kind)]
        except NotRenderable as error:
            problems.append(RenderProblem.from_error(error))
            return []

    entries = [(item, kind) for item in spec.get_maps("generators") for kind in list_kinds(item)]
    results = map_together(lambda entry: run(*entry), entries)
    return [item for result in results for item in result], problems


def _needs_cluster_metadata(generator: Fields, spec: Fields) -> bool:
    text = json.dumps([generator.value, spec.pick("template", "templatePatch")])
    uses_metadata = "metadata.labels" in text or "metadata.annotations" in text
    return uses_metadata and has_cluster_generator(Fields({"generators": [generator.value]}))


def _list_cluster_problems(source: ApplicationSet) -> Iterator[RenderProblem]:
    if source.clusters is None and source.uses_clusters:
        yield RenderProblem(
            f"only Argo CD knows which clusters it has. {_HOW_TO_LIST_CLUSTERS}",
            Reason.UNKNOWN_CLUSTERS,
            suggestion=make_suggestion(
                clusters=[
                    {"name": LOCAL_CLUSTER.name, "server": LOCAL_CLUSTER.server, "labels": {}}
                ]
            ),
        )
    for cluster in source.clusters or ():
        if not cluster.server:
            yield RenderProblem(
                f"cannot read the name and the server of the cluster in {cluster.name}. List the "
                "clusters under `clusters` in the inventory",
                Reason.UNKNOWN_CLUSTERS,
            )


def _merge_templates(own: Any, default: Any) -> Any:
    """Fill the empty fields of a generator's template from the ApplicationSet's."""
    if not (isinstance(own, Mapping) and isinstance(default, Mapping)):
        return own or default
    merged = {key: _merge_templates(own.get(key), item) for key, item in default.items()}
    return {**own, **merged, **Fields(own).pick("valuesObject")}


def _make_application(
    templates: SetTemplates, template: Mapping[str, Any], parameters: Parameters
) -> dict[str, Any]:
    # The controller drops null values while it renders a template, even in `valuesObject`.
    unrendered = {"template": merge_config(template), **templates.spec.pick("templatePatch")}
    rendered = Fields(templates.render(unrendered, parameters), "spec.")
    fields = rendered.get_map("template")
    metadata = fields.get_map("metadata").pick("name", "labels", "annotations", "finalizers")
    if not templates.spec.get_map("syncPolicy").get_bool("preserveResourcesOnDeletion"):
        metadata.setdefault("finalizers", [RESOURCES_FINALIZER])
    application = Fields({"metadata": metadata, "spec": fields.get_map("spec").value})
    patch = Fields.parse(rendered.get_str("templatePatch"), "spec.templatePatch")
    return _apply_patch(application, patch)


def _apply_patch(application: Fields, patch: Fields) -> dict[str, Any]:
    """Apply a strategic merge patch, in which only `finalizers` is a list to merge."""
    finalizers = [
        name
        for item in (patch, application)
        for name in item.get_map("metadata").get_strs("finalizers")
    ]
    if patch.get_map("metadata").value.get("finalizers", []) is None:
        finalizers = []
    fixed = {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "Application",
        "metadata": {"namespace": None, "finalizers": list(dict.fromkeys(finalizers)) or None},
        "spec": {"project": application.get_map("spec").value.get("project")},
    }
    return merge_config(application.value, patch.value, fixed)
