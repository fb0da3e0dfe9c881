"""Render the Helm releases that Flux, Argo CD, Kustomize and helmfile describe.

All charts go through this package, so they render the same with each tool. Start reading at
`renderer.py`, which calls `foretell.kubernetes.helm`. `helm_inputs.py` prepares helm's input, and
`objects.py` reads its output. `placeholders.py` substitutes values that aren't in git.
`equal_inputs.py` recognizes renders whose values are the same after merging.
"""
