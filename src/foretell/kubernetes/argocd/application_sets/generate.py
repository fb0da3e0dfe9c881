"""Generate the Applications of an ApplicationSet.

Each generator produces sets of parameters, such as `{"env": "prod"}`. Each set is filled into
`template` and `templatePatch` to make one Application. If a generator needs another system, as
`pullRequest` does, a `RenderProblem` marks the result as incomplete, and the others still run.

This module runs in the sandbox. `map_together` is a `map` that batches the downloads and helm runs
of all its items: see `sources/steps.py`.

Mirrors `GenerateApplications` in applicationset/controllers/template/template.go (Argo CD 3.5.13).
The other Go functions that are named below are from the same version.
"""

import json
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from foretell.errors import NotRenderable
from foretell.kubernetes.argocd.application_sets.clusters import has_cluster_generator
from foretell.kubernetes.argocd.application_sets.generators import GeneratorRunner, list_kinds
from foretell.kubernetes.argocd.application_sets.parameters import Parameters, SetTemplates
from foretell.kubernetes.argocd.application_sets.policies import read_set_policies
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderResult, YamlDocument
from foretell.kubernetes.sources.problems import MissingObject, RenderProblem
from foretell.kubernetes.sources.specs import ApplicationSet
from foretell.kubernetes.sources.steps import StepContext, map_together
from foretell.model.digest import digest
from foretell.model.inputs.config_merge import merge_config
from foretell.prose import compose
from foretell.reasons import Reason
from foretell.text.wording import join_names
from foretell.text.yaml import dump


@dataclass(frozen=True, slots=True, repr=False)
class _ApplicationInput:
    template: Mapping[str, Any]
    parameters: Parameters


def generate_applications(context: StepContext, source: ApplicationSet) -> RenderResult:
    """Return the manifests of the Applications.

    Raises AgentRejected for an error that stops the controller from changing any Application.
    """
    templates = SetTemplates(Fields(source.spec, "spec."), context)
    inputs, problems = _run_generators(templates, source)
    applications = map_together(
        lambda entry: _make_application(templates, entry.template, entry.parameters), inputs
    )

    applications, duplicate_problems = _drop_duplicate_names(applications)
    problems += duplicate_problems
    problems += _list_cluster_problems(source)
    documents = tuple(YamlDocument(dump(manifest)) for manifest in applications)
    return RenderResult(documents, problems=tuple(problems))


def record_generator_inputs(context: StepContext, source: ApplicationSet) -> None:
    """Run only the generators, so that `context` records the files that they read."""
    _run_generators(SetTemplates(Fields(source.spec, "spec."), context), source)


def _run_generators(
    templates: SetTemplates, source: ApplicationSet
) -> tuple[list[_ApplicationInput], list[RenderProblem]]:
    spec = templates.spec
    runner = GeneratorRunner(templates, source.clusters or ())
    are_clusters_known = source.clusters is not None

    def run(generator: Fields, kind: str) -> list[_ApplicationInput] | RenderProblem:
        generator_template = generator.get_map(kind).get_map("template").value
        template = _merge_templates(generator_template, spec.get_map("template").value)
        # If the clusters are unknown, so are the labels of `in-cluster`, which may have a Secret
        # too. `_list_cluster_problems` reports that Applications are missing.
        if not are_clusters_known and _needs_cluster_metadata(generator, spec):
            return []

        try:
            parameter_sets = runner.generate(generator, kind)
        except NotRenderable as error:
            return RenderProblem.from_error(error)
        return [_ApplicationInput(template, parameters) for parameters in parameter_sets]

    generators = spec.get_maps("generators")
    calls = [(generator, kind) for generator in generators for kind in list_kinds(generator)]
    inputs = []
    problems = []
    for result in map_together(lambda call: run(*call), calls):
        if isinstance(result, RenderProblem):
            problems.append(result)
        else:
            inputs.extend(result)
    return inputs, problems


def _needs_cluster_metadata(generator: Fields, spec: Fields) -> bool:
    """Guess from the text whether cluster metadata is used, as in `{{metadata.labels.env}}`."""
    text = json.dumps([generator.value, spec.pick("template", "templatePatch")])
    uses_metadata = "metadata.labels" in text or "metadata.annotations" in text
    return uses_metadata and has_cluster_generator(Fields({"generators": [generator.value]}))


def _merge_templates(override: Any, default: Any) -> Any:
    """Fill the empty fields of a generator's template from the ApplicationSet's template.

    Mirrors `mergeGeneratorTemplate` in applicationset/generators/generator_spec_processor.go.
    """
    if not (isinstance(override, Mapping) and isinstance(default, Mapping)):
        return override or default

    merged = dict(override)
    for key, value in default.items():
        # Argo CD stores `valuesObject` as raw JSON, so the generator's replaces the default.
        if key == "valuesObject" and override.get(key):
            continue
        merged[key] = _merge_templates(override.get(key), value)
    return merged


def _make_application(
    templates: SetTemplates, template: Mapping[str, Any], parameters: Parameters
) -> dict[str, Any]:
    """Return the manifest for a template and one set of parameters."""
    # The controller drops null values while it renders a template, even in `valuesObject`.
    without_nulls = merge_config(template)
    unrendered = {"template": without_nulls, **templates.spec.pick("templatePatch")}
    rendered = Fields(templates.render(unrendered, parameters), "spec.")

    manifest = rendered.get_map("template")
    metadata = manifest.get_map("metadata").pick("name", "labels", "annotations", "finalizers")
    # `RenderTemplateParams` adds this finalizer too, but only if there are any parameters.
    policies = read_set_policies({"spec": templates.spec.value})
    metadata["finalizers"] = metadata.get("finalizers") or list(policies.default_finalizers)
    application = Fields({"metadata": metadata, "spec": manifest.get_map("spec").value})

    patch = Fields.parse(rendered.get_str("templatePatch"), "spec.templatePatch")
    return _apply_patch(application, patch)


def _apply_patch(application: Fields, patch: Fields) -> dict[str, Any]:
    """Apply `templatePatch`, a strategic merge patch that replaces every list but `finalizers`.

    Mirrors `applyTemplatePatch` in applicationset/controllers/template/patch.go.
    """
    patch_metadata = patch.get_map("metadata")
    finalizers = patch_metadata.get_strs("finalizers")
    finalizers += application.get_map("metadata").get_strs("finalizers")
    if "finalizers" in patch_metadata.value and patch_metadata.value["finalizers"] is None:
        finalizers = []

    # A patch can't change the project or the namespace, which is always the ApplicationSet's.
    # In `merge_config`, None removes a field.
    enforced = {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "Application",
        "metadata": {"namespace": None, "finalizers": list(dict.fromkeys(finalizers)) or None},
        "spec": {"project": application.get_map("spec").value.get("project")},
    }
    return merge_config(application.value, patch.value, enforced)


def _drop_duplicate_names(
    applications: list[dict[str, Any]],
) -> tuple[list[dict[str, Any]], list[RenderProblem]]:
    """Keep the first Application with each name, and return an error for each repeated name.

    This is a known difference: Argo CD 3.5.13 skips all Applications that share a name.
    """
    names = [Fields(manifest).get_map("metadata").get_str("name") for manifest in applications]
    problems = [
        RenderProblem(
            f"the ApplicationSet generates several Applications named {name}. Only the first one "
            "is deployed",
            Reason.SEVERAL_DEFINITIONS,
            is_error=True,
            lacks_objects=False,
        )
        for name, count in Counter(names).items()
        if count > 1
    ]
    by_name: dict[str, dict[str, Any]] = {}
    for name, manifest in zip(names, applications, strict=True):
        by_name[name] = by_name.pop(name, manifest)  # the first manifest, at the last position
    return list(by_name.values()), problems


def _list_cluster_problems(source: ApplicationSet) -> Iterator[RenderProblem]:
    if source.clusters is None and source.uses_clusters:
        yield RenderProblem(
            compose(t"the list of Argo CD's clusters isn't in git").advise(
                t"Commit their cluster Secrets, or list them under `clusters` in the inventory"
            ),
            Reason.UNKNOWN_CLUSTERS,
            cause=MissingObject(),
        )

    unreadable = []
    for cluster in sorted(source.clusters or (), key=lambda cluster: cluster.name):
        if failure := cluster.failure:
            missing = MissingObject()
            yield RenderProblem(failure.describe(missing), failure.reason, cause=missing)
        elif not cluster.is_readable:
            unreadable.append(cluster.name)

    if unreadable:
        names = join_names(unreadable, limit=1)
        yield RenderProblem(
            compose(t"cannot read the name and the server of the cluster in {names}").advise(
                t"List the clusters under `clusters` in the inventory"
            ),
            Reason.UNKNOWN_CLUSTERS,
            fingerprint=digest("clusters", *unreadable),
        )
