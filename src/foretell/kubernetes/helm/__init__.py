"""Fetch, check and render Helm charts, and the agent `helm`: see docs/guides/helm.md.

This package knows charts, whichever tool installs them. Start reading at `render.py`. It gets the
chart with `chart.py` and `pull/`, and runs helm with `client.py`. Most other modules answer one
question about a chart, such as which values it reads. The agent's class is in
`gitops/helm_agent.py`.
"""
