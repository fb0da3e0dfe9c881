"""Read the charts that a Flux or Argo CD object names."""

from collections.abc import Iterator

from foretell.kubernetes.objects.identity import KubeObject
from foretell.model.results.change import DEPLOYER_KINDS
from foretell.text.nested import get_map


def list_chart_references(manifest: KubeObject | None) -> Iterator[tuple[str, object]]:
    """Yield the name and the version of each chart of a HelmRelease, HelmChart or Application."""
    if not manifest or manifest.get("kind") not in DEPLOYER_KINDS:
        return
    spec = get_map(manifest, "spec")
    sources = spec["sources"] if isinstance(spec.get("sources"), list) else []
    for source in (spec, get_map(spec, "chart", "spec"), spec.get("source"), *sources):
        if isinstance(source, dict) and isinstance(source.get("chart"), str):
            yield source["chart"], source.get("version", source.get("targetRevision"))
