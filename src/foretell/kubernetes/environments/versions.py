"""List the images and chart versions of each application in each environment."""

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Literal, NamedTuple

from foretell.kubernetes.environments.applications import (
    LocatedApplication,
    Location,
    RenderedLocations,
    may_lack,
)
from foretell.kubernetes.environments.names import NameEraser, list_spellings
from foretell.kubernetes.findings.pods import is_unresolved
from foretell.kubernetes.objects.identity import CRD, KubeObject, read_group_kind
from foretell.kubernetes.sources.specs import PLACEHOLDER_PREFIX
from foretell.model.environments import ListedVersion, VersionRow, VersionTable
from foretell.model.results.change import DEPLOYER_KINDS
from foretell.prose import Mask
from foretell.secrets.masking import MASK, Secrets
from foretell.text.nested import find_maps, get_field, get_maps

type _Kind = Literal["chart", "image"]

_IMAGE_KEY = re.compile(r"(?i)image|tag\b|version|digest")


class _Use(NamedTuple):
    """A chart or image in one cluster. A chart has no `repository`. "" is an unknown version."""

    cluster: str
    repository: str
    version: str


def make_version_table(rendered: RenderedLocations, secrets: Secrets) -> VersionTable:
    """Return a row for each chart and image of each application, sorted."""
    mask = secrets.mask_title
    applications = {location: rendered.group(location) for location in rendered.locations}
    uses: dict[tuple[str, _Kind, str], dict[Location, list[_Use]]] = defaultdict(dict)
    for location, by_name in applications.items():
        for application in (one for group in by_name.values() for one in group):
            for kind, name, use in _list_uses(application, rendered.version_tag, mask):
                uses[application.name, kind, name].setdefault(location, []).append(use)

    rows = [_make_row(*key, uses=uses[key], applications=applications) for key in sorted(uses)]
    names = list(map(str, rendered.locations))
    return VersionTable(names, rows, rendered.list_problems(), rendered.has_errors)


def _list_uses(
    application: LocatedApplication, version_tag: str, mask: Mask
) -> Iterator[tuple[_Kind, str, _Use]]:
    cluster = application.location.cluster
    for name, version in application.charts:
        yield "chart", name, _Use(cluster, "", version)

    erase = NameEraser(list_spellings(*application.location)).erase
    may_be_replaced = any(map(_IMAGE_KEY.search, application.keys_from_ci))
    for image in {image for manifest in application.objects for image in _find_images(manifest)}:
        repository, version = _split_image(mask(image))
        last = repository.rpartition("/")[2]
        name = erase(last) or last or "(no name in git)"
        yield "image", name, _Use(cluster, repository, "" if version_tag in version else version)
        if may_be_replaced:
            yield "image", name, _Use(cluster, repository, "")


def _find_images(manifest: KubeObject) -> Iterator[str]:
    """Yield the images of any containers, and that of a custom resource such as a Prometheus."""
    if read_group_kind(manifest) == CRD or manifest["kind"] in DEPLOYER_KINDS:
        return
    spec = manifest.get("spec")
    images = [get_field(spec, "image"), get_field(spec, "imageName")]
    for pod in find_maps(spec):
        containers = (*get_maps(pod, "containers"), *get_maps(pod, "initContainers"))
        images += (container.get("image") for container in containers)
    yield from (image for image in images if image and isinstance(image, str))


def _split_image(image: str) -> tuple[str, str]:
    """Return the repository, and the tag with any digest.

    >>> _split_image("host:5000/web"), _split_image("web:1.2@sha256:ab")
    (('host:5000/web', 'latest'), ('web', '1.2@sha256:ab'))
    """
    reference, at, digest = image.partition("@")
    directory, slash, last = reference.rpartition("/")
    name, colon, tag = last.partition(":")
    is_latest = not (colon or at) and _is_known(image)
    return directory + slash + name, "latest" if is_latest else tag + at + digest


def _is_known(text: str) -> bool:
    has_placeholder = PLACEHOLDER_PREFIX in text or MASK in text
    return bool(text) and not has_placeholder and not is_unresolved(text)


def _make_row(
    application: str,
    kind: _Kind,
    name: str,
    *,
    uses: Mapping[Location, Sequence[_Use]],
    applications: Mapping[Location, Mapping[str, Sequence[LocatedApplication]]],
) -> VersionRow:
    shows_repository = _has_several_repositories(uses)
    versions = {}
    unknown_in = []
    is_lacking = False
    for location, by_name in applications.items():
        own = uses.get(location, ())
        if known := [use for use in own if _is_known(use.version)]:
            versions[str(location)] = _list_versions(known, shows_repository=shows_repository)
        if len(known) < len(own) or (not own and may_lack(by_name, application)):
            unknown_in.append(str(location))
        elif not own and application in by_name:
            is_lacking = True

    distinct = {tuple(one.version for one in listed) for listed in versions.values()}
    is_uneven = any(one.clusters for listed in versions.values() for one in listed)
    differs: bool | None = len(distinct) > 1 or is_uneven or is_lacking
    if unknown_in and not differs:
        differs = None
    return VersionRow(application, kind, name, versions, unknown_in, differs)


def _has_several_repositories(uses: Mapping[Location, Sequence[_Use]]) -> bool:
    """Return whether the repositories of an image differ in more than the name of a location."""
    located = [(location.environment, use) for location, own in uses.items() for use in own]
    names = (name for environment, use in located for name in (environment, use.cluster))
    erase = NameEraser(list_spellings(*names)).erase
    return len({erase(use.repository) for _, use in located}) > 1


def _list_versions(uses: Sequence[_Use], *, shows_repository: bool) -> list[ListedVersion]:
    clusters = defaultdict[str, set[str]](set)
    for use in uses:
        separator = "" if use.version.startswith("@") else ":"
        version = f"{use.repository}{separator}{use.version}" if shows_repository else use.version
        clusters[version].add(use.cluster)

    every_cluster = {use.cluster for use in uses}
    return [
        ListedVersion(version, () if names == every_cluster else tuple(sorted(names - {""})))
        for version, names in sorted(clusters.items())
    ]
