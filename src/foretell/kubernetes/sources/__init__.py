"""The types and services that the Flux, Argo CD, Kustomize and Helm renderers share.

A *source* is a directory, chart or file that renders to Kubernetes objects. `renderer.py` is the
interface for rendering one. A source goes through these steps:

1. `inspection.py` finds the files that it reads, so that a plan can skip it if they're unchanged.
2. `rendering.py` calls its renderer, which gets a checkout from `fetching.py`, reads it with
   `files/`, and returns YAML (`objects.py`) and problems (`problems.py`).
   Sandboxed code requests further repositories and files as in `steps.py`.
3. `reading.py` parses the documents into objects, and substitutes Flux's variables.

Start reading at `specs.py`, which defines the types of sources. `settings.py` has all other inputs
of a render.
"""
