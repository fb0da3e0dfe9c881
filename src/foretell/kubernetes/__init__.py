"""Plan what Helm, Kustomize, Flux and Argo CD deploy to Kubernetes.

Start reading at `source_agents/`, which has the agents and follows a change through these parts:

    argocd/, flux/, helmfile/       find the sources that a tool's objects or files deploy
    releases/, helm/                render a Helm release, and work with its chart
    ci_scripts/                     reads the helm commands in CI workflows and scripts
    kustomize/, jsonnet/            render a directory or a file
    sources/                        the types and services that all renderers share
    agent/                          the base classes of the agents
    diff/                           compares the objects of two revisions
    findings/                       checks what will fail or break
    exports/                        adds the real cluster's rules and objects to those checks
    environments/                   compares two environments of one revision
    deployers/                      the rules by which a tool applies and deletes objects
    objects/                        reads objects, and knows how the API server treats them

`lfs.py` has the rules by which all renderers treat the files of Git LFS.
"""
