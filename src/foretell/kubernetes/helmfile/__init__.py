"""The agent `helmfile`: helmfile computes the releases, and `gitops` renders them."""
