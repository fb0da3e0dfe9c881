"""The applications of a revision, and the names that pair them across environments."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.environments.names import NameEraser, list_spellings
from foretell.kubernetes.objects.identity import KubeObject
from foretell.model.environments import EnvironmentProblem
from foretell.secrets.masking import Secrets
from foretell.secrets.names import SecretNames


class Location(NamedTuple):
    """An environment, or one of its clusters."""

    environment: str
    cluster: str = ""

    def __str__(self) -> str:
        return "/".join(filter(None, self))

    def overlaps(self, other: Location) -> bool:
        has_cluster = self.cluster == other.cluster or not (self.cluster and other.cluster)
        return self.environment == other.environment and has_cluster


class LocatedApplication(Frozen):
    """A chart, an overlay, a Flux or Argo CD application, or one of its Helm releases.

    Attributes:
        deployment: The slug of the deployment that has it.
        objects: With their secrets. Never show them.
        charts: The name and the version of each.
        keys_from_ci: See `SourceContents`.
        problems: Why some of its objects are missing.
        may_hide_applications: The missing objects may include Flux or Argo CD objects.
    """

    name: str
    location: Location
    deployment: str
    objects: NoRepr[Sequence[KubeObject]] = ()
    charts: Sequence[tuple[str, str]] = ()
    keys_from_ci: Sequence[str] = ()
    problems: Sequence[str] = ()
    may_hide_applications: bool = False


class RenderedLocations(Frozen):
    """The applications of some environments or clusters.

    Attributes:
        declared: The clusters that an inventory names, as opposed to those guessed from a path.
        version_tag: It stands for the version that a deployment is requested with.
        secrets: Those of all applications, because one environment may have a copy of another's.
        has_errors, assumptions: See `VersionTable` and `EnvironmentComparison`.
    """

    locations: Sequence[Location]
    applications: Sequence[LocatedApplication]
    declared: frozenset[Location]
    version_tag: str
    secrets: NoRepr[frozenset[str]]
    secret_names: SecretNames
    has_errors: bool
    assumptions: Sequence[str]

    def make_secrets(self) -> Secrets:
        secrets = Secrets(self.secret_names, confirmed=self.secrets)
        objects = [manifest for one in self.applications for manifest in one.objects]
        for key in ("name", "namespace"):
            secrets.add_object_names(manifest["metadata"].get(key) for manifest in objects)
        secrets.add_manifests(objects)
        return secrets

    def group(self, location: Location) -> Mapping[str, Sequence[LocatedApplication]]:
        """Return the applications of a location by their name."""
        groups = defaultdict[str, list[LocatedApplication]](list)
        for application in self.applications:
            if location.overlaps(application.location):
                groups[application.name].append(application)
        return dict(groups)

    def list_problems(self) -> list[EnvironmentProblem]:
        problems = (
            EnvironmentProblem(str(application.location), application.name, message)
            for application in self.applications
            for message in application.problems
        )
        return list(dict.fromkeys(problems))


def may_lack(applications: Mapping[str, Sequence[LocatedApplication]], name: str) -> bool:
    """Return whether a location may have more objects of an application than were rendered."""
    if name in applications:
        return any(application.problems for application in applications[name])
    return any(one.may_hide_applications for group in applications.values() for one in group)


def unify_names(applications: Sequence[LocatedApplication]) -> list[LocatedApplication]:
    """Remove the location from each name, unless others have that name too, like `test-runner`."""
    locations = defaultdict[str, set[Location]](set)
    for application in applications:
        locations[application.name].add(application.location)

    def rename(name: str) -> str:
        common = (_select_only(names) for names in zip(*locations[name], strict=True))
        return NameEraser(list_spellings(*common)).erase(name)

    new_names = {name: rename(name) for name in locations}
    return [replace(one, name=new_names[one.name] or one.deployment) for one in applications]


def _select_only(names: Iterable[str]) -> str:
    first, *others = set(names)
    return "" if others else first
