"""Find the deployers that render each compared object.

A comparison reads the objects of all deployers as one YAML stream, so this module restores the link
from each object to its deployer, which is called a *claim*. An object has several claims if, say,
two Kustomizations include it. `Claim` is in effects.py, as source_agents/changed_objects.py also
creates claims, without a comparison.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from foretell.kubernetes.deployers.changes import DeployerChange
from foretell.kubernetes.deployers.helm_objects import find_unmanaged_crds
from foretell.kubernetes.deployers.releases import DeployerRules, DeployTool, ReleaseObjects
from foretell.kubernetes.diff.changes import ObjectDiff
from foretell.kubernetes.diff.deployment.effects import Claim
from foretell.kubernetes.diff.sides import PreparedObjects
from foretell.kubernetes.objects.identity import CRD, Identity
from foretell.kubernetes.objects.manifests import RawRender, parse_renders
from foretell.prose import ObjectKey

_KIND = re.compile(r"\nkind: (\w++)")
_UNKNOWN_RELEASE = ReleaseObjects(DeployerRules(DeployTool.UNKNOWN))
_UNKNOWN_DEPLOYER = DeployerChange(_UNKNOWN_RELEASE, _UNKNOWN_RELEASE)

_UnmanagedCrds = Mapping[DeployerChange, set[ObjectKey]]
"""The CRDs that each Helm release has only in its chart's `crds/` directory."""


class ObjectClaims(NamedTuple):
    """The claims on one object at the base and at the head. Empty where it isn't rendered."""

    old: Sequence[Claim]
    new: Sequence[Claim]


def find_claims(
    deployers: Sequence[DeployerChange], diffs: Sequence[ObjectDiff], sides: PreparedObjects
) -> dict[Identity, ObjectClaims]:
    """Return the claims on the object of each diff."""
    base = _DeployerIndex(
        {deployer: deployer.old for deployer in deployers if deployer.old},
        sides.old_identities,
    )
    head = _DeployerIndex(
        {deployer: deployer.new for deployer in deployers if deployer.new},
        sides.new_identities,
    )

    kinds = base.list_kinds_in_crds() | head.list_kinds_in_crds()
    # Finding a CRD's directory means parsing it again. CRDs are large, so skip unaffected ones.
    crds = [
        diff.identity.key
        for diff in diffs
        if (diff.identity.group_kind == CRD or diff.identity.kind in kinds)
        and (diff.change or _may_lose_deployer(diff.identity, base, head))
    ]
    old_crds = base.select_unmanaged(crds) if crds else {}
    new_crds = head.select_unmanaged(crds) if crds else {}

    claims = {}
    for diff in diffs:
        identity = diff.identity
        claims[identity] = ObjectClaims(
            old=base.list_claims(identity, old_crds) if identity in sides.old else (),
            new=head.list_claims(identity, new_crds) if identity in sides.new else (),
        )
    return claims


class _DeployerIndex:
    """Looks up the deployers of an object at one revision.

    The comparison renames some objects, such as those with random names. `rendered_identities`
    maps their identities back to those in the deployers' YAML.
    """

    def __init__(
        self,
        releases: Mapping[DeployerChange, ReleaseObjects],
        rendered_identities: Mapping[Identity, Identity],
    ) -> None:
        self._releases = releases
        self._rendered_identities = rendered_identities
        self._deployers = defaultdict[Identity, list[DeployerChange]](list)
        # A single deployer has all objects, so its YAML needn't be parsed.
        self._has_single_deployer = len(releases) == 1
        if not self._has_single_deployer:
            direct = [deployer for deployer in releases if deployer.is_direct]
            controllers = [deployer for deployer in releases if not deployer.is_direct]
            for deployer in direct + controllers:  # the last claim takes precedence
                for identity in _list_members(releases[deployer]):
                    self._deployers[identity].append(deployer)

    def find(self, identity: Identity) -> list[DeployerChange]:
        if self._has_single_deployer:
            return list(self._releases)
        rendered = self._rendered_identities.get(identity, identity)
        if rendered in self._deployers:
            return self._deployers[rendered]
        # A cluster-scoped object gets a namespace if the other revision sets one by mistake.
        return self._deployers.get(rendered._replace(namespace=""), [_UNKNOWN_DEPLOYER])

    def list_kinds_in_crds(self) -> set[str]:
        """Return the kinds in the charts' `crds/` directories. Charts put other kinds there too."""
        texts = (release.crds_directory for release in self._releases.values())
        return {kind for text in texts for kind in _KIND.findall(text)}

    def select_unmanaged(self, crds: Collection[ObjectKey]) -> _UnmanagedCrds:
        return {
            deployer: find_unmanaged_crds(release, crds)
            for deployer, release in self._releases.items()
            if release.deployer_rules.runs_helm
        }

    def list_claims(self, identity: Identity, unmanaged: _UnmanagedCrds) -> list[Claim]:
        key = identity.key
        return [
            Claim(deployer, is_in_crds=key in unmanaged.get(deployer, ()))
            for deployer in self.find(identity)
        ]


def _may_lose_deployer(identity: Identity, base: _DeployerIndex, head: _DeployerIndex) -> bool:
    old_deployers = base.find(identity)
    if any(deployer.is_deleted or deployer.is_reinstalled for deployer in old_deployers):
        return True
    return old_deployers != head.find(identity)


def _list_members(release: ReleaseObjects) -> Collection[Identity]:
    if release.members is not None:
        return set(release.members)
    streams = [(text, "the render") for text in (release.crds_directory, release.text)]
    return parse_renders([RawRender(streams, "the render", release.namespace)])[0].identities
