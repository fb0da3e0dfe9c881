"""The agents `kustomize` and `manifests`: see docs/guides/kustomize.md."""

from collections.abc import Sequence

from foretell.errors import AgentRejected
from foretell.kubernetes.agent.sides import ConfiguredSide, ConfiguredSides
from foretell.kubernetes.diff.releases import APPLY, HELM, ReleaseObjects
from foretell.kubernetes.gitops.agent import OpenSide, SourceAgent
from foretell.kubernetes.gitops.pairs import ObjectSource
from foretell.kubernetes.inputs import InputFinder
from foretell.kubernetes.kustomize.kustomization import parse_image
from foretell.kubernetes.renderers import find_file_renderer
from foretell.kubernetes.sources.config import ROOT_KEYS, DirectoryConfig, make_config_reader
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.specs import (
    DeploySpec,
    Directory,
    GitPath,
    Release,
    SourceSpec,
    Variables,
)


class ManifestsAgent(SourceAgent[DirectoryConfig]):
    """Compares a file or directory of manifests, and what they deploy through Flux and Argo CD."""

    type = "manifests"
    shares_results = True
    config_reader = make_config_reader(type)
    request_keys = frozenset({"revision", "images"})
    repository_keys = frozenset(
        {
            *("allowedSources", "apiVersions", "applicationRows", "branch", "exclude", "follow"),
            *("helm", "images", "kubeVersion", "kustomization", "namespace"),
            *("path", "repoAliases", "revision", "substitute", "timeout"),
            *("clusters", "clusterSecrets", "plugins"),
        }
    )
    subject = "the path"
    needs_kustomization = False

    def reads_other_repository(self, config: DirectoryConfig) -> bool:
        """Return whether the config has a `repoURL`."""
        return config.repo_url is not None

    async def open_side(self, side: ConfiguredSide[DirectoryConfig]) -> OpenSide:
        """Check out the path. The resources that the inventory marks as clusters count too."""
        config = side.config
        if side.raw.clusters:
            listed = self.config_reader.read({"path": ".", "clusters": list(side.raw.clusters)})
            config = config.model_copy(update={"clusters": [*listed.clusters, *config.clusters]})
        return await self.check_out(side, config)

    async def list_sources(
        self,
        sides: ConfiguredSides[DirectoryConfig],
        opened: Sequence[OpenSide],
        finder: InputFinder | None,
    ) -> Sequence[Sequence[ObjectSource]]:
        """Return one source for each side: the path."""
        return [[self._make_source(side.context.config, side.checkout.path)] for side in opened]

    def _make_source(self, config: DirectoryConfig, path: str) -> ObjectSource:
        rules = ReleaseObjects(APPLY)
        if config.helm:
            rules = ReleaseObjects(HELM, name=f"{config.namespace}/{config.helm.release_name}")
        settings = config.model_dump(include=ROOT_KEYS, by_alias=True, exclude_defaults=True)
        return ObjectSource(None, self._make_deploy_spec(config, path), rules, settings=settings)

    def _make_deploy_spec(self, config: DirectoryConfig, path: str) -> DeploySpec:
        overrides = dict(config.kustomization)
        if config.images:
            images = [entry.value for entry in Fields(overrides).get_maps("images")]
            overrides["images"] = [*images, *map(parse_image, config.images)]
        source: SourceSpec = Directory(
            GitPath(path), overrides, self.needs_kustomization, exclude=tuple(config.exclude)
        )
        file_renderer = find_file_renderer(path)
        if (config.helm or file_renderer) and (overrides or config.exclude):
            tool = file_renderer.file_format.name if file_renderer else "`helm`"
            raise AgentRejected(f"{tool} can't be combined with exclude, images or kustomization")
        if file_renderer:
            source = file_renderer.make_source(GitPath(path))
        elif helm := config.helm:
            source = Release(
                GitPath(path),
                helm.release_name,
                config.namespace,
                (*map(GitPath, helm.values_files), helm.values),
                deployer_rules=HELM,
                is_installed_by_ci=True,
            )
        values = {name: str(value) for name, value in config.substitute.items()}
        variables = Variables(values) if values else None
        return DeploySpec((source,), config.namespace, variables=variables)


class KustomizeAgent(ManifestsAgent):
    """Compares a kustomization, and what it deploys through Flux and Argo CD."""

    type = "kustomize"
    config_reader = make_config_reader(type)
    subject = "the kustomization"
    needs_kustomization = True
