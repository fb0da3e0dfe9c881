"""The `manifests` and `kustomize` agents. See docs/guides/kustomize.md.

Both render the `path` in their config. `SourceAgent` follows the Flux and Argo CD objects in the
output, and compares the sides.
"""

from collections.abc import Sequence

from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.kubernetes.agent.sides import ConfiguredSide
from foretell.kubernetes.deployers.releases import APPLY, HELM, ReleaseObjects
from foretell.kubernetes.helm.integers import find_integers
from foretell.kubernetes.inputs import InputFinder
from foretell.kubernetes.renderers import find_file_renderer
from foretell.kubernetes.source_agents.agent import SourceAgent
from foretell.kubernetes.source_agents.pairs import ObjectSource
from foretell.kubernetes.source_agents.target import OpenSide, OpenTarget
from foretell.kubernetes.source_agents.walk.state import WalkRequest
from foretell.kubernetes.sources.config import DirectoryConfig, make_config_reader
from foretell.kubernetes.sources.specs import (
    DeploySpec,
    Directory,
    GitPath,
    KustomizeEdit,
    Release,
    RemoteChart,
    SourceSpec,
    Variables,
)
from foretell.model.sides import Sides


class DirectoryAgent(SourceAgent[DirectoryConfig]):
    """Compares a file or directory of manifests, and what they deploy through Flux and Argo CD."""

    type = "manifests"
    config_reader = make_config_reader(type)
    request_keys = frozenset({"revision", "images"})
    repository_keys = frozenset(
        {
            "allowedSources",
            "apiVersions",
            "applicationRows",
            "branch",
            "clusters",
            "clusterSecrets",
            "exclude",
            "follow",
            "helm",
            "images",
            "kubeVersion",
            "kustomization",
            "namespace",
            "path",
            "plugins",
            "prune",
            "repoAliases",
            "revision",
            "substitute",
            "timeout",
        }
    )
    unrecorded_keys = frozenset(
        {
            "allowedSources",
            "applicationRows",
            "branch",
            "follow",
            "plugins",
            "repoAliases",
            "timeout",
        }
    )
    subject = "the path"
    needs_kustomization = False

    def reads_other_repository(self, config: DirectoryConfig) -> bool:
        """Return whether the config has a `repoURL`."""
        return config.repo_url is not None

    async def open_side(self, side: ConfiguredSide[DirectoryConfig]) -> OpenSide[DirectoryConfig]:
        """Check out the path, and add the inventory's Argo CD clusters to those in the config."""
        config = side.config
        if side.raw.clusters:
            # Validate them like the config's own. The path is only there because it's required.
            listed = self.config_reader.read({"path": ".", "clusters": list(side.raw.clusters)})
            config = config.model_copy(update={"clusters": [*listed.clusters, *config.clusters]})
        return await self.check_out(replace(side, config=config), config)

    async def list_sources(
        self, target: OpenTarget[DirectoryConfig], finder: InputFinder | None
    ) -> Sides[Sequence[ObjectSource]]:
        """Return one source for each side: the path."""
        return target.sides.map(lambda side: [self._make_source(side, target.walk)])

    def _make_source(self, side: OpenSide[DirectoryConfig], request: WalkRequest) -> ObjectSource:
        config = side.config
        source_spec = self._make_source_spec(config, side.checkout.path)
        if isinstance(source_spec, Release) and request.has_mandatory_rules:
            # A rule that can block the merge must also see the objects of an install or a test.
            source_spec = replace(source_spec, skips_tests=False, has_variants=True)

        values = {name: str(value) for name, value in config.substitute.items()}
        spec = DeploySpec(
            sources=(source_spec,),
            namespace=config.namespace,
            variables=Variables(values) if values else None,
        )

        rules = ReleaseObjects(APPLY.with_pruning(config.prune))
        if config.helm:
            release = config.namespace, config.helm.release_name
            rules = ReleaseObjects(HELM.with_pruning(config.prune), helm_release=release)
        settings = config.model_dump(
            include=set(config.source_fields), by_alias=True, exclude_defaults=True
        )
        return ObjectSource(deployer=None, spec=spec, rules=rules, settings=settings)

    def _make_source_spec(self, config: DirectoryConfig, path: str) -> SourceSpec:
        """Choose how to render the path: by its file type, as a chart, or as a directory."""
        file_renderer = find_file_renderer(path)
        has_directory_options = config.kustomization or config.images or config.exclude
        if has_directory_options and (file_renderer or config.helm):
            tool = file_renderer.file_format.name if file_renderer else "`helm`"
            raise AgentRejected(f"{tool} can't be combined with exclude, images or kustomization")

        if file_renderer:
            source: SourceSpec = file_renderer.make_source(GitPath(path))
            return source
        if helm := config.helm:
            url, _, name = (helm.chart or "").rpartition("/")
            return Release(
                RemoteChart(url, name, helm.version or "") if helm.chart else GitPath(path),
                name=helm.release_name,
                namespace=config.namespace,
                values=(*map(GitPath, helm.values_files), helm.values),
                integers=find_integers(helm.values),
                set_files={key: GitPath(path) for key, path in helm.set_files.items()},
                deployer_rules=HELM,
                is_installed_by_ci=True,
            )

        set_images = KustomizeEdit("images", ("set", "image"), tuple(config.images))
        return Directory(
            GitPath(path),
            config.kustomization,
            self.needs_kustomization,
            exclude=tuple(config.exclude),
            edits=(set_images,) if config.images else (),
        )


class KustomizeAgent(DirectoryAgent):
    """Compares a kustomization, and what it deploys through Flux and Argo CD."""

    type = "kustomize"
    config_reader = make_config_reader(type)
    subject = "the kustomization"
    needs_kustomization = True
