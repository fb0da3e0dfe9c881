"""Describe *deployers* and their rules, in a form that is the same for Flux, Argo CD and Helm.

A deployer applies objects to a cluster, as a Flux Kustomization or a Helm release does. `flux/` and
`argocd/` fill in these types, and `diff/deployment/` predicts their effects. Start reading at
`releases.py`, which has one deployer's rules and objects.

    changes.py                             a deployer is suspended, deleted or reinstalled
    object_rules.py                        the annotations that override its rules for one object
    deleted_scopes.py                      the objects that go with their Namespace or CRD
    chart_versions.py, chart_updates.py    whether a diff shows every effect of a chart's update
    helm_objects.py, source_comments.py    hooks and `crds/` in the output of `helm template`
    helm_upgrades.py                       objects that move into or out of a Helm release
"""
