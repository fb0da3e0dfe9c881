"""Prepare the input of kustomize, and run it.

A kustomization can read any file and download from any URL. So Foretell checks it first, and runs
kustomize on a copy of the allowed files (ADR 19). Start reading at `renderer.py`.
`kustomization.py` reads the kustomization, and `cli.py` runs the tool.
"""
