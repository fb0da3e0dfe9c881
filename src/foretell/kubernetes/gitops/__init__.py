"""The agents `kustomize` and `manifests`, which also render what Flux and Argo CD objects deploy.

The packages `flux` and `argocd` translate such objects into the sources that `sources.specs`
defines. A renderer renders one source. The module `walk` repeats both steps until no
new object appears.
"""
