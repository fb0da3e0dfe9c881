"""The files with a real cluster's objects, and the names by which they select their cluster."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from foretell.model.inputs.context import Checkout

MAX_EXPORT_BYTES = 128 * 1024**2


@dataclass(frozen=True, slots=True)
class ExportFile:
    """A file of `discovery.exports` or `--export`.

    Attributes:
        cluster: An environment, or one of its clusters, such as `prod/eu`.
        name: For messages.
        path: Relative to the checkout, or else absolute.
        checkout: The trusted revision that has the file. None for `--export`, which only a user
            or a job on the same machine can set.
    """

    cluster: str
    name: str
    path: str
    checkout: Checkout | None = None


def list_cluster_names(environment: str, cluster: str) -> tuple[str, ...]:
    """Return the names for a cluster, the most specific first.

    >>> list_cluster_names("prod", "eu"), list_cluster_names("", "eu")
    (('prod/eu', 'prod'), ('eu',))
    """
    return (f"{environment}/{cluster}", environment) if environment else (cluster,)


def select_exports(exports: Sequence[ExportFile], names: Iterable[str]) -> list[ExportFile]:
    """Return the files for a result of `list_cluster_names`. The most specific ones come last."""
    return [one for name in reversed(list(names)) for one in exports if one.cluster == name]
