"""Report the edits of a chart whose effect depends on something that the plan lacks.

An edit without a visible effect normally gets only a note, from `flag_unseen_files`. It's
Unknown if its template queries the cluster. And a mandatory rule must not pass it if the real
deployment has more values, which may switch it on.
"""

from collections.abc import Iterator, Mapping, Set
from string.templatelib import Template
from typing import Any

from foretell.kubernetes.deployers.chart_versions import ClusterRead
from foretell.kubernetes.source_agents.compare.target import CompareRequest
from foretell.kubernetes.source_agents.pairs import Render, SourcePair, SourcePairs
from foretell.kubernetes.sources.specs import DeploySpec, Directory
from foretell.model.diagnostic import Diagnostic
from foretell.prose import Text, compose
from foretell.reasons import Reason
from foretell.text.wording import join_names, join_with_and

_QUERIES: Mapping[ClusterRead, tuple[str, Template]] = {
    "lookup": ("calls `lookup`", t"Review the template yourself"),
    "APIs": ("checks the cluster's APIs", t"List them in `apiVersions`"),
    "version": ("checks the Kubernetes version", t"Set `kubeVersion`"),
}
"""The words for each query, and the advice."""


def diagnose_edits(
    pair: SourcePair, pairs: SourcePairs, request: CompareRequest
) -> Iterator[Diagnostic]:
    """Yield the diagnostics for the edited files of one source's charts."""
    if not (pair.base and pair.head and pair.is_affected):
        return

    subject = pair.source.deployed_by
    unseen = pair.effects.unseen.difference(request.shown_files)
    for read in _list_cluster_reads(pair):
        if templates := {
            path for path in unseen if read in pair.effects.cluster_reads.get(path, ())
        }:
            query, advice = _QUERIES[read]
            text = compose(t"no changed object comes from {_quote(templates)}, which {query}")
            yield Diagnostic.of(Reason.UNSEEN_EDIT, text.advise(advice), subject)

    has_guessed_values = request.has_guessed_values and subject is None
    switches = _list_switches(pair)
    if pair is pairs.root and not any(pair.charts):  # a helmfile's files give its releases values
        releases = (other for other in pairs.affected if not other.source.has_manifest)
        switches = switches.union(*map(_list_switches, releases))
    if request.has_mandatory_rules:
        # Such a value may turn the edit on for this target too, whose rules then have to see it.
        lacks_switch = switches or any(_list_hidden_values(pair.head_or_base))
        unchecked = pair.effects.unseen if lacks_switch else unseen
        if not has_guessed_values and _has_no_effect(pair):
            unchecked = frozenset()
        missing = _describe_missing_values(
            pair, unchecked, switches, has_guessed_values=has_guessed_values
        )
        if missing:
            yield Diagnostic.of(Reason.MISSING_VALUES, missing, subject)

    if has_guessed_values and switches:
        detail = f"the render lacks values that your CI passes with `--set`: {_quote_all(switches)}"
        yield Diagnostic(Reason.NOTE, detail, is_preexisting=True)


def _has_no_effect(pair: SourcePair) -> bool:
    """Return whether the charts get the same inputs, whatever the values that the plan lacks."""
    for render in pair:
        spec = render.source.spec
        if not isinstance(spec, DeploySpec) or render.source.pipeline:
            return False
        if any(note.reason is Reason.NOT_EVALUATED for note in render.notes):
            return False  # a helmfile may pass other values with the real secrets
        if not all(placeholder.text for placeholder in spec.placeholders):
            return False  # its keys are unknown, so it may override a value that has moved
        if any(problem.file in pair.changed_files for problem in render.problems):
            return False  # such as an encrypted values file

    old, new = (_list_post_renderers(render) for render in pair)
    return pair.has_same_chart_inputs and old == new


def _list_post_renderers(render: Render) -> list[Mapping[str, Any]]:
    release = render.source.helm_release
    return list(release.post_renderers) if release else []


def _list_cluster_reads(pair: SourcePair) -> list[ClusterRead]:
    """Return the queries that the real deployment answers, and the plan doesn't."""
    spec = pair.source.spec
    if isinstance(spec, DeploySpec) and any(isinstance(part, Directory) for part in spec.sources):
        return []  # outside of Argo CD, kustomize renders its charts without a cluster

    reads = {read for render in pair for chart in render.charts for read in chart.cluster_reads}
    if not pair.source.helm_release:  # Argo CD only runs `helm template`
        reads.discard("lookup")
    return sorted(reads)


def _describe_missing_values(
    pair: SourcePair, unseen: Set[str], switches: Set[str], *, has_guessed_values: bool
) -> Text | None:
    """Name the values without which a rule can't evaluate the edits, and say how to add them."""
    keys = {key for render in pair for chart in render.charts for key in chart.missing_keys}
    set_by_ci = _quote_all(keys | switches)
    if has_guessed_values and (unseen or pair.effects.edits_code):
        advice = "List the chart in `discovery.apps` on the target branch"
        if set_by_ci:
            advice += f", with {set_by_ci}, which your CI passes with `--set`"
        return compose(t"the chart's values are only guessed").advise(t"{advice}")
    if not unseen:
        return None

    lacks = compose(t"{_quote(unseen)} has no visible effect, and the plan lacks")
    if set_by_ci:
        advice = "On the target branch, add each key to the entry's `placeholders` or `values`"
        if switches:
            advice += f". A placeholder isn't enough for {_quote_all(switches)}"
        text = compose(t"{lacks} {set_by_ci}, which your CI passes with `--set`")
        return text.advise(t"{advice}")
    hidden = next(filter(None, _list_hidden_values(pair.head_or_base)), None)
    return compose(t"{lacks} the values from {hidden}") if hidden else None


def _list_switches(pair: SourcePair) -> set[str]:
    keys = {key for render in pair for chart in render.charts for key in chart.missing_switches}
    return keys.union(pair.source.pipeline.switches if pair.source.pipeline else ())


def _list_hidden_values(render: Render) -> Iterator[object]:
    """Yield the Secrets and the like for whose values the chart gets placeholders."""
    if isinstance(render.source.spec, DeploySpec):
        yield from (placeholder.source for placeholder in render.source.spec.placeholders)
    yield from (problem.file for problem in render.problems if problem.reason is Reason.ENCRYPTED)
    if any(note.reason is Reason.NOT_EVALUATED for note in render.notes):
        yield "the helmfile's secrets, commands or environment variables"
    if (pipeline := render.source.pipeline) and pipeline.placeholders:
        yield f"the helmfile's {pipeline.placeholders}"


def _quote(names: Set[str]) -> str:
    return join_names([f"`{name}`" for name in sorted(names)])


def _quote_all(names: Set[str]) -> str:
    return join_with_and([f"`{name}`" for name in sorted(names)])
