"""Select the inputs to show and to mask if a source can't be rendered.

If a chart fails, the report shows the diff of its inputs instead: its values files, its HelmRelease
and the ConfigMaps in `valuesFrom`. Normally, a value there is masked because it ends up in a
rendered Secret. Without that evidence, the inputs need stricter masking. This module selects them,
and `kubernetes/unrendered.py` reads, masks and compares the files in the sandbox.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from foretell.frozen import replace
from foretell.kubernetes.flux.references import list_references
from foretell.kubernetes.objects.identity import format_title
from foretell.kubernetes.source_agents.compare.applications import ApplicationObjects
from foretell.kubernetes.source_agents.compare.target import ComparedTarget
from foretell.kubernetes.source_agents.duplicates import join_unique
from foretell.kubernetes.source_agents.pairs import SourcePair, SourcePairs, list_objects
from foretell.kubernetes.source_agents.problem_changes import list_differing_problems
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.set_values import set_text
from foretell.kubernetes.unrendered import ChangedInputs, diff_inputs, list_input_secrets
from foretell.model.diagnostic import is_unknown
from foretell.model.results.result import UNRENDERED, KindResult
from foretell.prose import ObjectKey
from foretell.secrets.names import get_name_patterns
from foretell.system.isolation.sandbox import Isolation
from foretell.text.paths import join

UNKNOWN_RESULT = KindResult(UNRENDERED, current="", proposed="", has_changes=None)
_ROOT_NAME = "the agent's config"  # the root source has no title


@dataclass(frozen=True)
class FailedSources:
    """The sources of one target that fail or are skipped. A title is `KIND/NAMESPACE/NAME`."""

    target: ComparedTarget
    pairs: SourcePairs
    isolation: Isolation

    @cached_property
    def failed_input_titles(self) -> frozenset[str]:
        """The objects that pass values to an affected source that fails in either revision."""
        return self._list_input_titles(self._failed_pairs)

    @cached_property
    def unrendered_input_titles(self) -> frozenset[str]:
        """The objects that pass values to a source that fails or is skipped."""
        unrendered = (pair for pair in self.pairs.pairs if pair.is_incomplete_or_empty)
        return self.failed_input_titles | self._list_input_titles(unrendered)

    async def guess_secrets(self) -> frozenset[str]:
        """Return the values to mask in the files and objects that the failed sources read."""
        if not self._failed_pairs:
            return frozenset()

        titles = self.failed_input_titles
        old = {obj.key: obj.value for obj in list_objects(self.pairs.base) if obj.title in titles}
        new = {obj.key: obj.value for obj in list_objects(self.pairs.head) if obj.title in titles}
        objects = {str(key): (old.get(key, {}), new.get(key, {})) for key in old | new}

        inputs = self._collect_changed_inputs(self._failed_pairs, self.target.request.placeholders)
        inputs = replace(inputs, settings={**inputs.settings, **objects})
        return await self.isolation.run(list_input_secrets, inputs)

    async def diff_changed_inputs(
        self, application: ApplicationObjects, secrets: frozenset[str]
    ) -> KindResult:
        """Return an Unknown result with the changed inputs of the sources that cause it.

        Flux and Argo CD objects aren't included, because the diff of the objects has them.
        """
        subjects = {
            diagnostic.subject for diagnostic in application.diagnostics if is_unknown([diagnostic])
        }
        pairs = [pair for pair in application.pairs if pair.source.title in subjects]
        inputs = self._collect_changed_inputs(pairs, secrets)
        if inputs.files and any(map(_is_added_or_removed_root, pairs)):
            # The target is added or removed with its files, so its config shows no edit.
            inputs = replace(inputs, omitted=(_ROOT_NAME,))
        if inputs.roots and (inputs.files or inputs.settings):
            return await self.isolation.run(diff_inputs, inputs)
        return UNKNOWN_RESULT

    @cached_property
    def _failed_pairs(self) -> list[SourcePair]:
        return list(filter(has_failed, self.pairs.affected))

    def _list_input_titles(self, pairs: Iterable[SourcePair]) -> frozenset[str]:
        """Return the Flux and Argo CD objects above these sources, and the ConfigMaps they read."""
        deployers = set[ObjectKey | None]()
        for pair in pairs:
            for render in pair:
                deployers.update(render.source.deployers)

        config_maps = set[str]()
        for render in self.pairs.renders:
            deployer = render.source.deployer
            if deployer and deployer.object_key in deployers:
                for reference in list_references(deployer, ()):
                    if reference.kind == "ConfigMap":
                        config_maps.add(f"ConfigMap/{reference.namespace}/{reference.name}")
        return frozenset(map(format_title, deployers)) | config_maps

    def _collect_changed_inputs(
        self, pairs: Sequence[SourcePair], secrets: frozenset[str]
    ) -> ChangedInputs:
        incomplete = [pair for pair in pairs if _list_input_problems(pair)]
        files = {file for pair in incomplete for file in _find_unrendered_files(pair)}
        changes = self.target.changes
        renders = self.pairs.renders
        set_files = {option for render in renders for option in render.source.set_files}
        return ChangedInputs(
            roots=(changes.base, changes.head) if changes else (),
            files=files if changes else (),
            settings=_find_changed_settings(incomplete),
            names=get_name_patterns(self.target.request.settings),
            secrets=secrets,
            values=[values for render in renders for values in render.values],
            related=join_unique(obj for obj in list_objects(renders) if obj.kind == "Secret"),
            generates_secrets=any(pair.generates_secrets for pair in pairs),
            set_files=[(join(path), set_text({}, key, "")) for key, path in sorted(set_files)],
        )


def has_failed(pair: SourcePair) -> bool:
    """Return whether a render in either revision may have missed a value's use in a Secret."""
    lacks_objects = any(render.lacks_objects for render in pair)
    # After a failed `required`, all objects exist, but with a placeholder for the value.
    return lacks_objects or any(problem.is_error for problem in list_differing_problems(pair))


def _is_added_or_removed_root(pair: SourcePair) -> bool:
    return not pair.source.title and (pair.base is None or pair.head is None)


def _list_input_problems(pair: SourcePair) -> list[RenderProblem]:
    """Return the problems that can keep an edit of the inputs out of the diff of the objects."""
    return [
        problem for problem in pair.problems if problem.lacks_objects or problem.has_placeholder
    ]


def _find_unrendered_files(pair: SourcePair) -> frozenset[str]:
    """Return the changed files of an incomplete source that the diff of its objects may miss."""
    problems = _list_input_problems(pair)
    if all(problem.file for problem in problems):
        # Only these files are unreadable. The diff of the objects covers the others.
        return pair.changed_files & {problem.file for problem in problems}
    return pair.changed_files  # a problem without a file concerns the whole source


def _find_changed_settings(
    pairs: Iterable[SourcePair],
) -> dict[str, tuple[Mapping[str, Any], Mapping[str, Any]]]:
    """Return the old and new settings of each source that differs, by its name in the diff."""
    settings = {}
    for pair in pairs:
        old = pair.base.source.settings if pair.base else {}
        new = pair.head.source.settings if pair.head else {}
        if old != new:
            name = pair.source.title or _ROOT_NAME
            settings[name] = (old, new)
    return settings
