"""Render the changed files that no target has rendered, on assumptions (ADR 12).

Foretell can't follow every *deployer*, the Flux or Argo CD object that deploys a path. But bare
helm or kustomize would often still show the change. Such a render never proves "No changes".

Start reading at `renderer.py`, the entry point. It extends a `DraftReport` (`draft.py`), and uses
`listed.py` for the files that `foretell.yaml` lists or excludes.
"""
