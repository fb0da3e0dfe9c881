"""Render the Helm releases that Flux, Argo CD, Kustomize and helmfile describe."""
