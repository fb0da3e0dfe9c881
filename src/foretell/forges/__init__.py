"""Comments, checks and events of pull requests on GitHub, GitLab, Gitea and Forgejo."""
