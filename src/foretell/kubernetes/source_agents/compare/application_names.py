"""Choose the applications that get a diff of their own, and their names in the report.

An application is identified by its kind, namespace and name, so namesakes in several clusters count
as one application.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping

from foretell.frozen import Frozen
from foretell.kubernetes.source_agents.compare.target import ComparedTarget
from foretell.kubernetes.source_agents.incomparable import LeftOut
from foretell.kubernetes.source_agents.pairs import SourcePairs, list_objects
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.prose import Mask, ObjectKey
from foretell.text.wording import shorten

_MAX_APPLICATIONS = 5000
"""If a target has more applications, all of them share one diff."""
_MAX_NAME_LENGTH = 253
_APPLICATION_TYPES = frozenset(
    {("argoproj.io", "Application"), ("kustomize.toolkit.fluxcd.io", "Kustomization")}
)
APPLICATION_KINDS = frozenset(kind for _, kind in _APPLICATION_TYPES)


class ApplicationNames(Frozen):
    """The applications to show.

    Attributes:
        by_key: The name of each one that a manifest defines.
        listed: The names in the inventory or the request. They get a diff even without a manifest.
    """

    by_key: Mapping[ObjectKey, str]
    listed: Collection[str] = ()


def choose_application_names(
    target: ComparedTarget, pairs: SourcePairs, left_out: LeftOut
) -> ApplicationNames:
    """Return the listed applications, or else all that are rendered, if the config allows that."""
    manifests = [obj for obj in list_objects(pairs.renders) if is_application(obj)]

    names = [target.request.application, *target.request.listed_applications]
    listed = {name for name in names if name}
    if listed:
        by_key = {obj.object_key: obj.name for obj in manifests if obj.name in listed}
        return ApplicationNames(by_key, listed)
    if not target.side.gitops.application_rows:
        return ApplicationNames({})

    # If an app of apps fails to render, it's unknown whether its children remain. They stay in the
    # parent's diff.
    incomparable = left_out.base | left_out.head
    comparable = {obj.object_key: obj for obj in manifests if obj not in incomparable}
    if len(comparable) > _MAX_APPLICATIONS:
        return ApplicationNames({})

    mask = target.make_mask(target.request.placeholders)
    return ApplicationNames(_choose_unique_names(comparable.values(), mask))


def is_application(obj: RenderedObject) -> bool:
    return (obj.group, obj.kind) in _APPLICATION_TYPES


def _choose_unique_names(manifests: Iterable[RenderedObject], mask: Mask) -> dict[ObjectKey, str]:
    """Map each application to its shortest unique name: `web`, `argocd/web` or its title."""
    candidates: dict[ObjectKey, list[str]] = {}
    counts = Counter[str]()
    for manifest in manifests:
        forms = manifest.name, f"{manifest.namespace}/{manifest.name}", manifest.title
        candidates[manifest.object_key] = [shorten(mask(form), _MAX_NAME_LENGTH) for form in forms]
        counts.update(candidates[manifest.object_key])

    names_by_key = {}
    for key, names in candidates.items():
        unique = [name for name in names if counts[name] == 1]
        names_by_key[key] = unique[0] if unique else names[-1]
    return names_by_key
