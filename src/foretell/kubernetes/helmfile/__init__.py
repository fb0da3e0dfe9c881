"""The agent `helmfile`: helmfile computes the releases, and `gitops` renders them.

A helmfile can run commands, and a pull request can edit it. So `placeholders.py` edits a copy to
need none, and `cli.py` runs helmfile on that copy with few permissions. `releases.py` translates
its output. Start reading at `agent.py`.
"""
