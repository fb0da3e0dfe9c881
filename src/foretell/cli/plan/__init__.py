"""`foretell plan`: plan on this machine, on a Foretell server, or with an Argo CD server.

Start reading at `command.py`, which has the options. `modes.py` selects the mode from them:

    foretell plan               planning/local.py    two revisions of the repository
    foretell plan --comment     pipeline.py          the pull request of a CI job
    foretell plan --argocd      planning/argocd/     a commit, on an Argo CD server
    foretell plan --workspace   remote.py            a version, on a Foretell server
"""
