"""Report the upgrades in which a HelmRelease with `preserveValues` gets other values than ours.

Helm then merges the new values into those of the last release, and keeps the old chart's defaults.
That equals a plain upgrade, unless the change removes a value or changes a default.

Source: `reuseValues` in pkg/action/upgrade.go (Helm 4.3.3).
"""

from collections.abc import Iterator

from foretell.kubernetes.source_agents.pairs import SourcePair
from foretell.model.diagnostic import Diagnostic
from foretell.prose import compose
from foretell.reasons import Reason


def diagnose_reused_values(pair: SourcePair) -> Iterator[Diagnostic]:
    """Yield at most one diagnostic. It names no key, because keys can be secret too."""
    if not (pair.base and pair.head and pair.base.charts and pair.head.charts):
        return
    old, new = pair.base.source.helm_release, pair.head.source.helm_release
    if not (old and new and new.reuses_values):
        return

    if pair.base.charts[0].defaults_digest != pair.head.charts[0].defaults_digest:
        kept = "the default values of the old chart"
    elif any(map(_removes_value, old.values, new.values, strict=False)):
        kept = "the values that the change removes"
    else:
        return
    detail = compose(t"with `preserveValues`, the release keeps {kept}").advise(
        t"The diff assumes that it doesn't. To deploy what the diff shows, remove that field"
    )
    yield Diagnostic.of(Reason.CLUSTER_DATA, detail, pair.source.deployed_by)


def _removes_value(old: object, new: object) -> bool:
    """Return whether merging `new` into `old` leaves anything that `new` lacks.

    >>> _removes_value({"a": {"b": 1}}, {"a": {"c": 1}}), _removes_value({"a": [1]}, {"a": []})
    (True, False)
    """
    if isinstance(old, dict) and isinstance(new, dict):
        return any(key not in new or _removes_value(old[key], new[key]) for key in old)
    return new is None and old is not None
