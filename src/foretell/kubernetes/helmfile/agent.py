"""The agent `helmfile`: see docs/guides/helmfile.md.

helmfile computes the releases, and each becomes a source. So does each step that a plan can't
evaluate, such as a hook. Like any source, it matters only if its settings or its files change.
"""

import asyncio
import os
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from pydantic import field_validator

from foretell.engine.agent.field_types import OneLine
from foretell.engine.agent.interface import AgentTools
from foretell.kubernetes.agent.sides import ConfiguredSides
from foretell.kubernetes.diff.releases import APPLY, ReleaseObjects
from foretell.kubernetes.gitops.agent import OpenSide
from foretell.kubernetes.gitops.manifests_agent import ManifestsAgent
from foretell.kubernetes.gitops.pairs import ObjectSource
from foretell.kubernetes.gitops.skipped import may_deploy_files
from foretell.kubernetes.helmfile.cli import build_helmfile
from foretell.kubernetes.helmfile.inputs import add_named_inputs, add_possible_inputs
from foretell.kubernetes.helmfile.releases import (
    HelmfileRelease,
    ReleaseSet,
    UnknownPart,
    read_releases,
)
from foretell.kubernetes.inputs import InputFinder, Inputs
from foretell.kubernetes.sources.config import DirectoryConfig, make_config_reader
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import DeploySpec
from foretell.model.diagnostic import Diagnostic
from foretell.reasons import Reason
from foretell.system.reads import Changes, Reads
from foretell.system.tool_log import explain_tools
from foretell.text.wording import join_names

_NEW_USE = RenderProblem(
    "it has a new use of a variable, a secret or `tpl`, whose value rules can't see",
    Reason.NEW_USE,
    lacks_objects=False,
)
_NO_RELEASE = RenderProblem(
    "helmfile finds no release in this environment: check `environment`", Reason.MISSING_SETTING
)


class HelmfileConfig(DirectoryConfig):
    """The keys in `docs/reference/agents.md`."""

    environment: OneLine = "default"
    """helmfile's environment."""

    @field_validator("exclude", "images", "kustomization", "substitute", "helm")
    @classmethod
    def _reject_directory_key(cls, value: object) -> object:
        raise ValueError("this key doesn't apply to a helmfile: remove it")


class HelmfileAgent(ManifestsAgent):
    """Compares the releases of one environment of a helmfile."""

    type = "helmfile"
    config_reader = make_config_reader(type, HelmfileConfig)
    request_keys = frozenset({"revision"})
    repository_keys = ManifestsAgent.repository_keys | {"environment"}
    subject = "the helmfile"

    def __init__(self, tools: AgentTools) -> None:
        super().__init__(tools)
        self._semaphore = asyncio.Semaphore(os.cpu_count() or 1)

    async def list_sources(
        self,
        sides: ConfiguredSides[DirectoryConfig],
        opened: Sequence[OpenSide],
        finder: InputFinder | None,
    ) -> Sequence[Sequence[ObjectSource]]:
        """Let helmfile compute the releases of each side, unless the change is far from it."""
        is_strict = sides.context.has_mandatory_rules
        # A template can compute any path. So under a mandatory rule, helmfile has to run.
        if (
            finder
            and sides.have_same_config
            and not is_strict
            and await _is_untouched(finder, opened)
        ):
            return ()
        reason = "a mandatory rule applies" if is_strict else "the change may affect it"
        with explain_tools(f"to list the releases of the helmfile, because {reason}"):
            sets = await self._compute_sides(sides, opened, finder)
        if any(item.failure for item in sets):  # then the other side's releases can't be compared
            is_repaired = sets[0].failure and sets[0].failure.is_error and not sets[-1].failure
            sets = [x if is_repaired else replace(x, releases=(), unknown_parts=()) for x in sets]
        elif len(sets) == 2 and not any(item.releases for item in sets):
            sets = [replace(item, failure=_NO_RELEASE) for item in sets]
        old_uses = sets[0].uses if sides.current else frozenset()
        if is_strict and sets[-1].uses - old_uses:
            sets[-1] = replace(
                sets[-1], unknown_parts=[*sets[-1].unknown_parts, UnknownPart(_NEW_USE)]
            )
        sets[0], abandoned = _mark_abandoned(sets[0], sets[-1] if sides.proposed else ReleaseSet())
        has_clusters = len({release.context for item in sets for release in item.releases}) > 1
        sources = [
            await _SourceMaker(side, release_set, finder, has_clusters).list_sources()
            for side, release_set in zip(opened, sets, strict=True)
        ]
        root = sources[-1][0]
        sources[-1][0] = replace(root, notes=(*root.notes, *abandoned))
        return sources

    async def _compute_sides(
        self,
        sides: ConfiguredSides[DirectoryConfig],
        opened: Sequence[OpenSide],
        finder: InputFinder | None,
    ) -> list[ReleaseSet]:
        compute = partial(self._compute_side, tries_variables=sides.context.has_mandatory_rules)
        last = await compute(opened[-1])
        if len(opened) == 1:
            return [last]
        is_same = (
            finder
            and opened[0].context.config == opened[1].context.config
            and await asyncio.to_thread(_edits_only_other_files, finder.changes, last.opened)
        )
        return [last if is_same else await compute(opened[0]), last]

    async def _compute_side(self, side: OpenSide, *, tries_variables: bool) -> ReleaseSet:
        config, root, path = side.context.config, side.checkout.root, side.checkout.path
        assert isinstance(config, HelmfileConfig)
        async with self._semaphore:
            build = await build_helmfile(
                self.tools,
                root,
                path,
                config.environment,
                config.timeout,
                tries_variables=tries_variables,
            )
        releases = await self.tools.isolation.run(
            read_releases, root, path, config.namespace, build
        )
        return replace(releases, is_version_0=build.is_version_0)


async def _is_untouched(finder: InputFinder, opened: Sequence[OpenSide]) -> bool:
    """Return whether no changed file is near enough for the helmfile or its releases to read."""
    for side in opened:
        inputs, _ = await finder.run(side.checkout.root, add_named_inputs, side.checkout.path)
        if inputs.are_changed_by(finder.changes):
            return False
    # Its releases can have Flux or Argo CD objects, which deploy files anywhere.
    deploys_files = partial(may_deploy_files, await finder.list_charts())
    return not await finder.select(finder.changes.head, {"": inputs}, deploys_files)


def _edits_only_other_files(changes: Changes, opened: frozenset[str]) -> bool:
    """Return whether helmfile would find the same files, with the same content, on both sides."""
    paths = (root / file for file in changes.files for root in (changes.base, changes.head))
    return opened.isdisjoint(changes.files) and all(map(_is_regular_file, paths))


def _is_regular_file(path: Path) -> bool:
    return path.is_file() and not path.is_symlink()


def _mark_abandoned(
    current: ReleaseSet, proposed: ReleaseSet
) -> tuple[ReleaseSet, list[Diagnostic]]:
    """Mark the releases that helmfile no longer manages, and return a note about them."""
    managed = {release.key for release in proposed.releases}
    releases = [item if item.key in managed else item.abandon() for item in current.releases]
    names = {
        item.deployer.name for item in current.releases if item.key not in managed and item.spec
    }
    detail = (
        f"helmfile no longer manages {join_names(sorted(names))}, which stays in the cluster. To "
        "uninstall a release, keep it and set `installed: false`"
    )
    return replace(current, releases=releases), [Diagnostic(Reason.NOTE, detail)] if names else []


@dataclass(frozen=True, slots=True)
class _SourceMaker:
    """Turns one side's releases into sources. If it `has_clusters`, each context is a cluster."""

    side: OpenSide
    releases: ReleaseSet
    finder: InputFinder | None
    has_clusters: bool

    async def list_sources(self) -> list[ObjectSource]:
        """Return the helmfile itself, its releases, and the parts that can't be evaluated."""
        sources = [await self._make_root()]
        sources += [await self._make_part(None, part) for part in self.releases.unknown_parts]
        for release in self.releases.releases:
            sources += [await self._make_release(release)] if release.spec else []
            sources += [await self._make_part(release.deployer, x) for x in release.unknown_parts]
        return sources

    async def _make_root(self) -> ObjectSource:
        failure, checkout = self.releases.failure, self.side.checkout
        inputs = Inputs(self.releases.opened)
        if failure and failure is not _NO_RELEASE and self.finder:
            # Another version of helmfile may get further, and read more.
            inputs |= (await self.finder.run(checkout.root, add_possible_inputs, checkout.path))[0]
        spec = failure or DeploySpec(())
        return ObjectSource(
            None, spec, ReleaseObjects(APPLY), inputs=inputs, notes=self._list_notes()
        )

    async def _make_release(self, release: HelmfileRelease) -> ObjectSource:
        spec = release.spec
        if isinstance(spec, UnknownPart):
            source = await self._make_part(release.deployer, spec)
            return replace(source, rules=release.rules, settings=release.inputs)
        assert spec
        spec = replace(spec, cluster=release.context) if self.has_clusters else spec
        notes = self._list_notes()
        return ObjectSource(
            release.deployer, spec, release.rules, notes=notes, settings=release.inputs
        )

    async def _make_part(self, deployer: RenderedObject | None, part: UnknownPart) -> ObjectSource:
        inputs = Inputs()
        if self.finder:
            inputs, _ = await self.finder.run(self.side.checkout.root, _add_paths, part.paths)
        return ObjectSource(deployer, part.problem, rules=None, inputs=inputs)

    def _list_notes(self) -> tuple[Diagnostic, ...]:
        needs = join_names(sorted(self.releases.needs), limit=6)
        detail = f"a plan doesn't evaluate {needs}, so changes that depend on that aren't shown"
        notes = [Diagnostic(Reason.NOT_EVALUATED, detail)] if needs else []
        if self.releases.is_version_0 and not self.releases.failure:
            detail = (
                f"helmfile 1 refuses the templates in {self.side.checkout.path}, so the plan "
                "assumes an older version. To upgrade, add .gotmpl to the file's name"
            )
            notes.append(Diagnostic(Reason.NOTE, detail))
        return tuple(notes)


def _add_paths(reads: Reads, paths: Iterable[str]) -> None:
    for path in paths:
        reads.add_possible_inputs(path)
