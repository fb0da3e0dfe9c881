"""Compare Kubernetes manifests, object by object, without showing secrets.

Start with `compare` in `comparison.py`. It reads both sides (`sides.py`), pairs their objects
(`pairing.py`), describes each change (`changes.py`) and predicts its effect (`deployers.py`).

An agent that renders manifests passes the result to `make_kind_result` and `collect_warnings`.
"""

from foretell.kubernetes.diff.comparison import (
    SCHEME,
    Comparison,
    collect_warnings,
    compare,
    make_kind_result,
)
from foretell.kubernetes.diff.options import (
    CompareOptions,
    IgnoreRule,
    ManifestInput,
)
from foretell.kubernetes.diff.secret_values import collect_secrets

__all__ = [
    "SCHEME",
    "CompareOptions",
    "Comparison",
    "IgnoreRule",
    "ManifestInput",
    "collect_secrets",
    "collect_warnings",
    "compare",
    "make_kind_result",
]
