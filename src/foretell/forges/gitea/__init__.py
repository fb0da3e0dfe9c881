"""Gitea and Forgejo: a comment and a commit status, from a job of their Actions.

Gitea's API is close to GitHub's, so this package has only the differences. Start reading at
`ci.py`. `history.py` reads merged pull requests for `foretell apply`.
"""
