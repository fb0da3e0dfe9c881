"""Gitea and Forgejo: a comment and a commit status, from a job of their Actions."""
