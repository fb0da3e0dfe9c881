"""The agents `kustomize` and `manifests`, which also follow objects of Flux and Argo CD.

`flux`, `argo` and `application_set` translate such objects into `specs`. `render` renders one
source. `follow` repeats both steps until no new object appears.
"""
