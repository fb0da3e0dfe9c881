"""Helpers that several test modules share. Shared fixtures are in the suites' `conftest.py` files.

To test a plan, use the cheapest helper that reaches the behavior:

    kubernetes/manifests.py       compares two lists of objects
    kubernetes/gitops.py          runs one agent on two directories
    engine/harness.py             runs the queue's steps one by one, with PostgreSQL
    server/stepped_server.py      adds the API, the webhook and a fake GitHub to those steps
    everyday/plans.py             runs `foretell plan` in a git repository
    server/hosted_repository.py   sends a pull request to a server's webhook
    server/installation.py        runs `foretell` as a child process

Most tests also need one of these:

    canary.py     checks that an output contains no secret
    git.py        writes and commits files
    golden.py     compares text with a snapshot
    waiting.py    waits without depending on the machine's speed
    services/     fake Argo CD, GitHub, GitLab and HCP Terraform
    tools/        downloads and builds the real tools
"""
