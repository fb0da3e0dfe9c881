"""What Flux, Argo CD and Kustomize have in common: the sources to render, and their objects.

A *source* is something that renders to Kubernetes objects, such as a directory or a Helm release.
Start reading at `specs.py`, which describes the sources, and then at `rendering.py`, which has the
interface of their renderers.
"""
