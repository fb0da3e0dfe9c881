"""Jsonnet: evaluate a file of an Argo CD source, or a Tanka environment."""
