"""Flux: its Kustomizations and HelmReleases.

This package does what Flux's controllers do before they render: it turns their objects into sources
that Kustomize or Helm can render. Start reading at `translate.py` for a Kustomization, and at
`releases.py` for a HelmRelease. `deployer.py` reads options such as `prune`, which decide what
happens to the objects.
"""
