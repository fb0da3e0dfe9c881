"""Plan what Helm, Kustomize, Flux and Argo CD deploy to Kubernetes.

Each tool has a directory that renders its files to Kubernetes objects. `gitops/` follows a change
through these tools, `diff/` compares the objects, and `findings/` checks what will fail or break.
Start reading at `gitops/`.
"""
