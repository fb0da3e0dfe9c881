"""One revision of a target, as the walk gets it from an agent."""

from collections.abc import Mapping, Sequence

from msgspec import field

from foretell.frozen import Frozen, replace
from foretell.kubernetes.sources.config import ClusterConfig
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import ArgoCluster
from foretell.system.cache_keys import encode


class GitOpsSettings(Frozen):
    """The keys of the same names in an agent's config."""

    follow: bool
    application_rows: bool
    prune: bool | None
    clusters: tuple[ClusterConfig, ...]
    cluster_secrets: tuple[str, ...]


class WalkSide(Frozen):
    """How to render and follow the sources of one revision.

    `walk/cluster_facts.py` sets the fields after `gitops`, from the renders of other sources.

    Attributes:
        clusters: The clusters that are registered in Argo CD, or None if they're unknown.
        crd_apis: For each cluster, the API versions that its CRDs add.
        unresolved_variables: For the title of a Flux Kustomization, the variables that must stay
            `${NAME}` in its objects, because one of the two revisions can't resolve them.
    """

    context: RenderContext
    gitops: GitOpsSettings
    clusters: Sequence[ArgoCluster] | None = None
    crd_apis: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    unresolved_variables: Mapping[str, Sequence[str]] = field(default_factory=dict)

    @property
    def settings_fingerprint(self) -> str:
        """Differs between the revisions if an edit of the config may affect every source."""
        # Clusters and the config's own chart affect only the sources whose specs have them.
        gitops = replace(self.gitops, clusters=(), cluster_secrets=())
        access = replace(self.context.access, base=None, own_chart=None)
        return encode((gitops, access, self.context.settings))

    def reset_limit(self) -> WalkSide:
        """Return a copy with a new budget of sources."""
        return replace(self, context=self.context.reset_limit())

    def with_origins(self, *, tracks_origins: bool) -> WalkSide:
        """Return a copy in which kustomize does or doesn't report the file of each object."""
        options = replace(self.context.options, tracks_origins=tracks_origins)
        return replace(self, context=replace(self.context, options=options))
