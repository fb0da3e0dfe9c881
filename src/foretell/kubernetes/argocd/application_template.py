"""Build one Application from an ApplicationSet's `template` and `templatePatch`.

The Go functions that are named below are those of Argo CD 3.5.13.
"""

from collections.abc import Mapping
from typing import Any

from foretell.kubernetes.argocd.application import RESOURCES_FINALIZER
from foretell.kubernetes.argocd.parameters import Parameters, SetTemplates
from foretell.kubernetes.sources.fields import Fields
from foretell.model.config_merge import merge_config


def merge_templates(override: Any, default: Any) -> Any:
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
        merged[key] = merge_templates(override.get(key), value)
    return merged


def make_application(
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
    if not templates.spec.get_map("syncPolicy").get_bool("preserveResourcesOnDeletion"):
        metadata.setdefault("finalizers", [RESOURCES_FINALIZER])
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
