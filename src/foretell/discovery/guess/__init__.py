"""Auto-detection: guess the Kubernetes targets of a repository that doesn't list them (ADR 12).

Start reading at `discover_repository` in `discovery/repository.py`, which runs these steps:

1. `roots.py` finds the paths that nothing else deploys. `overlays.py` tells Kustomize's overlays
   from its bases.
2. `targets.py` builds their targets. It divides plain manifests with `clusters.py` and
   `manifest_directories.py`, and guesses each path's environments with `environments.py` and
   `values_files.py`. `ci_targets.py` adds the releases that `workflows.py` finds in CI.
3. `gitops.py` adjusts the targets that Flux or Argo CD deploys, and `labels.py` names them.
"""
