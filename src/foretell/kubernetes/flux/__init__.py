"""Translate Flux objects into directories and releases that Kustomize or Helm can render.

Start reading at `translate.py` for a Kustomization, `releases.py` for a HelmRelease, or
`resource_sets.py` for a ResourceSet. `fields.py` lists the supported fields, `resolver.py` follows
a `sourceRef`, and `data.py` reads ConfigMaps and Secrets. `deployer.py` reads options such as
`prune`. `references.py` lists the dependencies of an object without validating it.
"""
