"""Translate a Flux Kustomization. Source: Flux's docs, "Kustomization"."""

import re
from collections.abc import Sequence
from dataclasses import replace

from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.flux.data import (
    ENCRYPTED,
    ObjectData,
    list_own_placeholders,
    read_data,
)
from foretell.kubernetes.flux.fields import read_spec
from foretell.kubernetes.flux.references import ReferenceResolver
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.remotes import parse_remote
from foretell.kubernetes.sources.specs import (
    DeploySpec,
    Directory,
    Placeholder,
    SourceSpec,
    Variables,
    find_placeholders,
)
from foretell.reasons import Reason

_VARIABLE_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")


def read_kustomization(deployer: RenderedObject, objects: Sequence[RenderedObject]) -> DeploySpec:
    """Return what a Kustomization deploys. `objects` are those that it may refer to."""
    spec, resolver = read_spec(deployer), ReferenceResolver(objects, deployer.namespace)
    overrides = spec.pick(
        "buildMetadata", "components", "images", "namePrefix", "nameSuffix", "patches"
    )
    if namespace := spec.get_str("targetNamespace"):
        overrides["namespace"] = namespace
    reject_unknown_paths(deployer, spec.get_str("path"), *spec.get_strs("components"))
    for component in spec.get_strs("components"):
        if component.startswith("/") or parse_remote(component):
            raise AgentRejected("spec.components: a component path must be local and relative")
    directory = Directory(
        resolver.resolve_path(spec.get_map("sourceRef"), spec.get_str("path")),
        overrides,
        ignores_missing_components=spec.get_bool("ignoreMissingComponents"),
    )
    post_build = spec.get_map("postBuild")
    references = post_build.get_maps("substituteFrom")
    sources = [(read_data(item, resolver), item.get_bool("optional")) for item in references]
    absent = [data for data, is_optional in sources if is_optional and not data.is_in_git]
    return replace(
        make_deploy_spec(directory, spec, namespace),
        variables=_read_variables(deployer, post_build, [data for data, _ in sources], absent),
        lacks_references=not all(data.is_in_git for data, _ in sources),
        notes=tuple(data.describe_absence() for data in absent),
        is_applied_by_flux=True,
        decrypts=bool(spec.get_map("decryption").get_choice("provider", "sops")),
    )


def reject_unknown_paths(deployer: RenderedObject, *paths: str) -> None:
    """Raise NotRenderable if only the cluster knows a part of one of the deployer's paths."""
    placeholders = list(list_own_placeholders(deployer))
    for path in paths:
        if find_placeholders(placeholders, path):
            raise NotRenderable(
                f"its path {path} has a variable that isn't substituted", Reason.CLUSTER_DATA
            )


def _read_variables(
    deployer: RenderedObject,
    post_build: Fields,
    sources: Sequence[ObjectData],
    absent: Sequence[ObjectData],
) -> Variables | None:
    """Return the variables of a `postBuild`, or None if Flux substitutes nothing."""
    entries = post_build.get_str_map("substitute")
    own = ObjectData(deployer.title, entries, placeholders=tuple(list_own_placeholders(deployer)))
    values: dict[str, str] = {}
    placeholders: dict[str, tuple[Placeholder, ...]] = {}
    for data in (*sources, own):
        for name, text in data.entries.items():
            if not _VARIABLE_NAME.fullmatch(name):
                raise AgentRejected(
                    f"'{name}' var name in {data.source} is invalid: use letters, digits and _"
                )
            if text and (data.is_secret or text.startswith(ENCRYPTED)):
                values[name] = f"${{{name}}}"
                placeholders[name] = (data.hide(values[name], text),)
            else:
                values[name] = text.replace("\n", "")
                placeholders[name] = find_placeholders(data.placeholders, text)
    strategy = post_build.get_choice("substituteStrategy", "WithVariables", "Always")
    if not (values or strategy == "Always"):
        absent = ()  # whether Flux even inserts defaults depends on the cluster
    unreadable = [data for data in sources if not data.is_complete and data not in absent]
    if not (values or strategy == "Always" or unreadable):
        return None
    return Variables(
        values,
        is_complete=True,
        placeholders={name: items for name, items in placeholders.items() if items},
        unreadable=tuple(data.hide_other() for data in unreadable),
        optional=tuple(data.hide_other() for data in absent),
    )


def make_deploy_spec(source: SourceSpec, spec: Fields, namespace: str) -> DeploySpec:
    """Return a spec with the cluster and the common metadata of a Flux object."""
    kubeconfig = spec.get_map("kubeConfig")
    cluster = "".join(
        kubeconfig.get_map(key).get_str("name") for key in ("secretRef", "configMapRef")
    )
    metadata = spec.get_map("commonMetadata").pick("labels", "annotations")
    return DeploySpec((source,), namespace, cluster, metadata=metadata)
