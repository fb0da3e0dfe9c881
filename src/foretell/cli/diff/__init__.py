"""`foretell diff`: compare two renders of Kubernetes manifests.

The command is for manifests that another tool has rendered. Start reading at `command.py`.
`sources.py` reads both sides, and `foretell.kubernetes.diff` compares them.
"""
