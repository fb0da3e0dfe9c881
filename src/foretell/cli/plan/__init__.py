"""`foretell plan`: plan on a server, on this machine, or with an Argo CD server.

Start reading at `command.py`, which chooses the mode from the options. `local.py` plans the two
revisions that `revisions.py` checks out, and `comment.py` does that for the pull request of a CI
job. `remote.py` asks a Foretell server, and `argocd.py` an Argo CD server.
"""
