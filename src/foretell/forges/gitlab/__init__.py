"""GitLab: a note and a commit status per deployment, and an external status check.

Start reading at `ci.py`, which finds the merge request of a CI job, and writes to it with
`client.py`. `history.py` reads merged merge requests for `foretell apply`.
"""
