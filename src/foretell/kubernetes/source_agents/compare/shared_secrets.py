"""Find the secrets that an application must mask, although they come from another one.

Each application is compared and masked separately. But a password from a Secret of `infra` may be
substituted into a ConfigMap of `web`, where nothing marks it as secret. Such a value can come from
any Secret, or from a Flux or Argo CD object above the application.

These secrets are collected once. Doing so for each application would take quadratic time.
"""

from collections.abc import Iterable, Mapping, Sequence

from foretell.kubernetes.diff.deployer_inputs import remove_inputs
from foretell.kubernetes.flux.references import FluxReference, list_references, list_references_to
from foretell.kubernetes.objects.identity import KubeObject
from foretell.kubernetes.source_agents.compare.applications import (
    NO_APPLICATION,
    ApplicationObjects,
)
from foretell.kubernetes.source_agents.compare.target import ComparedTarget
from foretell.kubernetes.source_agents.pairs import Render, SourcePairs, list_objects
from foretell.kubernetes.source_agents.readers import is_deployer
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.set_values import unescape
from foretell.kubernetes.sources.specs import DeploySpec
from foretell.model.inputs.inventory import CompareSettings
from foretell.secrets.hashed_inputs import find_changed_strings, remove_rendered
from foretell.secrets.inputs import find_shown_values, find_transformed_secrets
from foretell.secrets.masking import Secrets
from foretell.secrets.names import SecretNames, get_name_patterns
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.system.isolation.sandbox import Isolation
from foretell.text.nested import find_strings


async def find_shared_secrets(
    target: ComparedTarget,
    pairs: SourcePairs,
    applications: Sequence[ApplicationObjects],
    isolation: Isolation,
) -> Mapping[str, Sequence[str]]:
    """Map the name of each application that contains a shared secret to all shared secrets."""
    # `NO_APPLICATION` already masks the secrets of all others, which are nested in it, but not
    # those of the peers.
    application_objects = {
        application.name: _list_application_objects(application)
        for application in applications
        if application.name != NO_APPLICATION or pairs.peers.pairs
    }
    if not application_objects:
        return {}

    # The Flux and Argo CD objects that are above an application, but aren't in its own diff.
    parent_titles = set[str]()
    for application in applications:
        parent_titles |= application.deployers - application.titles

    renders = _list_renders_with_peers(pairs)
    shared_objects = _list_unique(
        obj for obj in list_objects(renders) if obj.kind == "Secret" or obj.title in parent_titles
    )
    shared_values = [
        values
        for render in renders
        for values in render.values  # a skipped source has its Secrets here, not in `objects`
        if render.source.title in parent_titles or is_secret_manifest(values)
    ]
    secret_inputs = [
        render.values for render in renders if any(obj.kind == "Secret" for obj in render.objects)
    ]

    return await isolation.run(
        _find_copies,
        shared_objects,
        shared_values,
        application_objects,
        settings=target.request.settings,
        secret_inputs=secret_inputs,
        outside_git=target.request.outside_git,
    )


def list_secret_manifests(pairs: SourcePairs) -> list[Mapping[str, object]]:
    """Return the Secrets of all sources and peers. A skipped source has them in its `values`."""
    renders = _list_renders_with_peers(pairs)
    rendered = _list_unique(obj for obj in list_objects(renders) if obj.kind == "Secret")
    skipped = (values for render in renders for values in render.values)
    return [*rendered, *filter(is_secret_manifest, skipped)]


def _list_renders_with_peers(pairs: SourcePairs) -> list[Render]:
    return [*pairs.renders, *(render for peer in pairs.peers.pairs for render in peer)]


async def find_hashed_inputs(
    pairs: SourcePairs, names: SecretNames, isolation: Isolation
) -> frozenset[str]:
    """Return the Helm values and Flux variables that may be in a Secret, and no object shows."""
    credentials = set[str]()
    changed = set[str]()
    for pair in pairs.affected:
        # Compare the raw text: the diff ignores a salted hash, because it differs on each render.
        if _list_secret_texts(pair.base) == _list_secret_texts(pair.head):
            continue

        old_values = list(pair.base.values) if pair.base else []
        new_values = list(pair.head.values) if pair.head else []
        has_chart = any(render.charts for render in pair)
        if has_chart:
            credentials |= await isolation.run(find_transformed_secrets, old_values, new_values)

        # A failed render lacks every value. `FailedSources` decides which of them to mask.
        if all(render.objects or not render.lacks_objects for render in pair):
            if not has_chart:
                old_values, new_values = _get_variables(pair.base), _get_variables(pair.head)
            changed |= await isolation.run(find_changed_strings, old_values, new_values)

    objects = _list_objects_without_inputs(pairs) if credentials or changed else []
    if credentials:
        credentials -= await isolation.run(find_shown_values, sorted(credentials), objects, names)
    if changed:
        # The report names these files, so `values-production.yaml` shows `production`.
        files = [file for pair in pairs.affected for file in pair.changed_files]
        changed = await isolation.run(remove_rendered, sorted(changed), [*objects, files])
    secrets = credentials | changed
    return frozenset(secrets | _find_escaped_forms(secrets, pairs))


def _find_escaped_forms(secrets: set[str], pairs: SourcePairs) -> set[str]:
    r"""Return the secrets as they're written for `--set`, such as `a\,b` in an Application."""
    if not secrets:
        return set()
    objects = _list_unique(obj for obj in list_objects(pairs.renders) if "\\" in obj.text)
    return {text for text in find_strings(objects) if unescape(text).strip() in secrets}


def _get_variables(render: Render | None) -> list[Mapping[str, object]]:
    spec = render.source.spec if render else None
    return [spec.variables.values] if isinstance(spec, DeploySpec) and spec.variables else []


def list_input_values(
    pairs: SourcePairs, objects: Iterable[RenderedObject]
) -> list[Mapping[str, object]]:
    """Return the Helm values and Flux variables of all sources above these proposed objects."""
    deployers = {deployer for obj in objects for deployer in obj.deployers}
    renders = (render for render in pairs.head if render.source.deployed_by in deployers)
    return [values for render in renders for values in render.values]


def _list_objects_without_inputs(pairs: SourcePairs) -> list[KubeObject]:
    """Return a target's objects, without the inputs of deployers and sources such as `valuesFrom`.

    This applies to all deployers. Otherwise, two releases with the same password would reveal it.
    """
    references = set[FluxReference]()
    deployers = []
    others = []
    for obj in list_objects(pairs.renders):
        if is_deployer(obj):
            references.update(list_references(obj, ()))
            deployers.append(obj)
        else:
            others.append(obj)

    outputs = []
    names = []
    for obj in others:
        if references.isdisjoint(list_references_to(obj)):
            outputs.append(obj)
        else:
            names.append(obj.identity.name)
    return [*_list_unique(outputs), *map(remove_inputs, _list_unique(deployers)), {"names": names}]


def _list_secret_texts(render: Render | None) -> set[str]:
    return {obj.text for obj in render.objects if obj.kind == "Secret"} if render else set()


def _list_application_objects(application: ApplicationObjects) -> list[KubeObject]:
    objects: list[RenderedObject] = []
    for revision in application.revisions:
        objects += [*revision.objects, *revision.second_render]
    return _list_unique(objects)


def _find_copies(
    shared_objects: Sequence[KubeObject],
    shared_values: Sequence[Mapping[str, object]],
    application_objects: Mapping[str, Sequence[KubeObject]],
    *,
    settings: CompareSettings,
    secret_inputs: Sequence[Sequence[Mapping[str, object]]],
    outside_git: Sequence[str] | None,
) -> dict[str, list[str]]:
    """Collect the shared secrets, and map each application that contains one to all of them.

    Args:
        secret_inputs: The Helm values and Flux variables of each render that produces a Secret.
        outside_git: The inputs that don't come from git, or None if that is unknown.
    """
    names = get_name_patterns(settings)
    shared = Secrets(names)
    shared.set_inputs(secret_inputs, outside_git)
    shared.add_manifests(application_objects.values())
    shared.collect(shared_values)
    for obj in shared_objects:
        shared.collect(obj)
    secrets = sorted(shared.list_values())
    if not secrets:
        return {}

    # An object contains a shared secret if it is masked differently with and without them.
    plain = Secrets(names)
    applications_with_copy = []
    for name, objects in application_objects.items():
        if any(shared.mask_value(obj) != plain.mask_value(obj) for obj in objects):
            applications_with_copy.append(name)
    return dict.fromkeys(applications_with_copy, secrets)


def _list_unique(objects: Iterable[RenderedObject]) -> list[KubeObject]:
    return list({obj.text: obj.value for obj in objects}.values())
