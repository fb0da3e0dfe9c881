"""Compare Kubernetes manifests, object by object, without showing secrets.

`compare` takes the rendered YAML of two revisions. `make_kind_result` and `collect_notes` turn
its result into that of a plan. Start reading at `comparison.py`, which runs these steps:

1. `sides.py` parses both revisions, and removes differences that aren't changes: random names and
   values (`randomness/`), and server defaults (`live.py`).
2. `pairing.py` pairs the old and new version of each object, and detects renames.
3. `changes.py` applies ignore rules, masks secrets and diffs each pair.
4. `deployment/` predicts how Flux, Argo CD or Helm applies each change, such as by pruning.
"""

from foretell.kubernetes.diff.comparison import (
    SCHEME,
    Comparison,
    collect_notes,
    compare,
    make_kind_result,
)
from foretell.kubernetes.diff.options import CompareOptions, IgnoreRule
from foretell.kubernetes.objects.documents import ManifestInput
from foretell.kubernetes.objects.secret_values import collect_secrets

__all__ = [
    "SCHEME",
    "CompareOptions",
    "Comparison",
    "IgnoreRule",
    "ManifestInput",
    "collect_notes",
    "collect_secrets",
    "compare",
    "make_kind_result",
]
