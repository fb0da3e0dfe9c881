"""Auto-detection: guess the Kubernetes targets of a repository that doesn't list them (ADR 12).

Start reading at `targets.py`, which runs most of these steps:

1. `roots.py` finds the paths that nothing else deploys. `overlays.py` tells Kustomize's overlays
   from its bases, and `gitops.py` follows Flux and Argo CD.
2. `environments.py` builds the targets of each path, for a chart from `values_files.py`.
3. `ci_targets.py` adds the releases that CI installs, as `workflows.py` reads them.
4. `clusters.py` and `manifest_directories.py` divide plain manifests among targets.
5. `labels.py` names each target for reports.
"""
