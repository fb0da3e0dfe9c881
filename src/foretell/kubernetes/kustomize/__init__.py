"""Prepare the input of kustomize, and run it.

A kustomization can read any file and download from any URL. So Foretell checks it first, and runs
kustomize on a copy of the allowed files (ADR 6).

Start reading at `renderer.py`. It calls `prepare.py` to collect the input (`build.py`), and
`cli.py` to run the tool. To support a new field of kustomization.yaml, edit `copier.py`.
"""
