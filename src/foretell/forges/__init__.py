"""Comments, checks and events of pull requests on GitHub, GitLab, Gitea and Forgejo.

A *forge* is a service that hosts repositories and pull requests. Each has a directory with its API
calls. The modules beside them have what all forges share, such as keeping one comment up to date.
Start reading at `pipeline.py`, which reports a plan from a CI job. `foretell.report` writes the
texts.
"""
