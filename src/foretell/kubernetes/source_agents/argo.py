"""The parts of `kubernetes/argocd/` that the agents use. The first use of one loads them all.

Most plans have no object of Argo CD. So import this module, and not names from it or its package.
"""

from importlib import import_module
from typing import TYPE_CHECKING

__all__ = [
    "ApplicationSpec",
    "Destination",
    "add_clusters",
    "add_exclusions",
    "estimate_paths",
    "find_filter_words",
    "list_named_paths",
    "mark_confined_clusters",
    "read_application",
    "read_application_rules",
    "read_application_set",
    "read_application_set_rules",
    "read_clusters",
]

if TYPE_CHECKING:
    from foretell.kubernetes.argocd.application_sets.clusters import (
        add_clusters,
        mark_confined_clusters,
        read_clusters,
    )
    from foretell.kubernetes.argocd.deployer import (
        read_application_rules,
        read_application_set_rules,
    )
    from foretell.kubernetes.argocd.exclusions import add_exclusions, find_filter_words
    from foretell.kubernetes.argocd.named_paths import estimate_paths, list_named_paths
    from foretell.kubernetes.argocd.spec import ApplicationSpec, Destination
    from foretell.kubernetes.argocd.translate import read_application, read_application_set
else:
    _MODULES = (
        "application_sets.clusters",
        "deployer",
        "exclusions",
        "named_paths",
        "spec",
        "translate",
    )

    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        for module in _MODULES:
            defined = vars(import_module(f"foretell.kubernetes.argocd.{module}"))
            globals().update({key: defined[key] for key in __all__ if key in defined})
        return globals()[name]
