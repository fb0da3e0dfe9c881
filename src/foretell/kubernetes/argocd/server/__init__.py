"""The `argo-cd` agent: see docs/guides/argo-cd-server.md.

`agent` keeps one background task for each target, and `plan` has its steps. `query` finds the live
Application and decides which Application to render for each side, `render` gets the manifests, and
`application_diff` compares the Application itself. Start reading at `plan.py`.
"""
