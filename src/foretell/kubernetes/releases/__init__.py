"""Render the Helm releases that Flux, Argo CD, Kustomize and helmfile describe.

Every chart takes this way, so it renders the same with each tool. Start reading at `renderer.py`,
which calls `foretell.kubernetes.helm`. `placeholders.py` fills in placeholders for values that
aren't in git.
"""
