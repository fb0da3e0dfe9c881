"""Translate a Flux Kustomization into a directory to render, and the variables to substitute.

A variable from a Secret never gets its real value. `${PASSWORD}` stays in the output as a
*placeholder*, with a digest of the value that shows whether a pull request changes it.

Mirrors `GenerateManifest`, `LoadVariables` and `SubstituteVariables` (fluxcd/pkg/kustomize 1.35.7).
"""

import re
from collections.abc import Sequence

from foretell.errors import AgentRejected, NotRenderable
from foretell.frozen import replace
from foretell.kubernetes.flux.data import (
    UNREADABLE_PREFIX,
    ObjectData,
    list_own_placeholders,
    read_data,
)
from foretell.kubernetes.flux.fields import read_spec
from foretell.kubernetes.flux.references import STRICT_GATE, is_gate_changed
from foretell.kubernetes.flux.resolver import ReferenceResolver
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
    spec = read_spec(deployer)
    resolver = ReferenceResolver(objects, deployer.namespace)
    directory = _read_directory(deployer, spec, resolver)

    post_build = spec.get_map("postBuild")
    sources = []
    optional_missing = []
    for reference in post_build.get_maps("substituteFrom"):
        data = read_data(reference, resolver)
        sources.append(data)
        if reference.get_bool("optional") and not data.is_in_git:
            optional_missing.append(data)

    variables = _read_variables(deployer, post_build, sources, optional_missing)
    if variables and is_gate_changed(STRICT_GATE, objects):
        variables = replace(variables, allows_unset=True)

    return replace(
        make_deploy_spec(directory, spec, spec.get_str("targetNamespace")),
        variables=variables,
        lacks_references=not all(data.is_in_git for data in sources),
        notes=tuple(data.describe_absence() for data in optional_missing),
        is_applied_by_flux=True,
        decrypts=bool(spec.get_map("decryption").get_choice("provider", "sops")),
    )


def _read_directory(
    deployer: RenderedObject, spec: Fields, resolver: ReferenceResolver
) -> Directory:
    overrides = spec.pick(
        "buildMetadata", "components", "images", "namePrefix", "nameSuffix", "patches"
    )
    if namespace := spec.get_str("targetNamespace"):
        overrides["namespace"] = namespace

    reject_unknown_paths(deployer, spec.get_str("path"), *spec.get_strs("components"))
    for component in spec.get_strs("components"):
        if component.startswith("/") or parse_remote(component):
            raise AgentRejected("spec.components: a component path must be local and relative")

    return Directory(
        resolver.resolve_path(spec.get_map("sourceRef"), spec.get_str("path")),
        overrides,
        ignores_missing_components=spec.get_bool("ignoreMissingComponents"),
    )


def reject_unknown_paths(deployer: RenderedObject, *paths: str) -> None:
    """Raise NotRenderable for a path with an unknown value in it, such as `./apps/${CLUSTER}`."""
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
    optional_missing: Sequence[ObjectData],
) -> Variables | None:
    """Return the variables of a `postBuild`, or None if Flux substitutes nothing.

    Args:
        sources: The objects of `substituteFrom`. Later ones win, and `substitute` wins over all.
        optional_missing: Those of them that are optional and aren't in git.
    """
    entries = post_build.get_str_map("substitute")
    inline = ObjectData(
        deployer.object_key,
        entries,
        placeholders=tuple(list_own_placeholders(deployer)),
        is_complete=True,
    )
    known = _merge_variables([*sources, inline])

    strategy = post_build.get_choice("substituteStrategy", "WithVariables", "Always")
    incomplete = [data for data in sources if not data.is_complete]
    is_sure_to_substitute = bool(known.values) or strategy == "Always"
    if not (is_sure_to_substitute or incomplete):
        return None

    # Without any variable, Flux leaves even `${NAME:=default}` as it is. Whether it substitutes at
    # all then depends on the cluster, so don't assume that an optional object is missing.
    assumed_missing = optional_missing if is_sure_to_substitute else ()
    return replace(
        known,
        unreadable=tuple(
            data.mark_incomplete() for data in incomplete if data not in assumed_missing
        ),
        optional=tuple(data.mark_incomplete() for data in assumed_missing),
    )


def _merge_variables(sources: Sequence[ObjectData]) -> Variables:
    """Return the variables in git, with placeholders for the secret ones. Later sources win."""
    values: dict[str, str] = {}
    placeholders: dict[str, tuple[Placeholder, ...]] = {}
    for data in sources:
        for name, text in data.entries.items():
            if not _VARIABLE_NAME.fullmatch(name):
                raise AgentRejected(
                    f"'{name}' var name in {data.source} is invalid: use letters, digits and _"
                )
            if text and (data.is_secret or text.startswith(UNREADABLE_PREFIX)):
                values[name] = f"${{{name}}}"
                placeholders[name] = (data.hide(values[name], text),)
            else:
                values[name] = text.replace("\n", "")
                placeholders[name] = find_placeholders(data.placeholders, text)

    non_empty = {name: items for name, items in placeholders.items() if items}
    return Variables(values, is_flux=True, placeholders=non_empty)


def make_deploy_spec(source: SourceSpec, spec: Fields, namespace: str) -> DeploySpec:
    """Return a spec with the cluster and the common metadata of a Flux object."""
    # A remote cluster is named after the Secret or ConfigMap with its kubeconfig. Without either,
    # the name is "", which means the object's own cluster.
    kubeconfig = spec.get_map("kubeConfig")
    cluster = "".join(
        kubeconfig.get_map(key).get_str("name") for key in ("secretRef", "configMapRef")
    )
    metadata = spec.get_map("commonMetadata").pick("labels", "annotations")
    return DeploySpec((source,), namespace, cluster, metadata=metadata)
