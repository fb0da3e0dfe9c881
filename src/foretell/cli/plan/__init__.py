"""`foretell plan`: plan on this machine, on a Foretell server, or with an Argo CD server.

Start reading at `command.py`, which has the options. `modes.py` selects the mode from them:

    foretell plan               ../local_plan.py   two revisions of the repository
    foretell plan --comment     comment.py         the pull request of a CI job
    foretell plan --workspace   remote.py          a version, on a Foretell server
    foretell plan --argocd      argocd.py          a commit, on an Argo CD server

The planning itself is in `foretell.planning`, and `foretell.approvals` publishes the comment.
"""
