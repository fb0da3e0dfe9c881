"""The routes of the API, by subject. Start reading at `plans.py`.

A route reads the request, and calls a step or the store. The type of its `access` or `caller`
parameter, such as `Viewer` or `Admin`, is the role that FastAPI checks before the route runs. A
route without such a parameter is public. Add the router of a new module to `api/app.py`.

The docstrings of routes are published in docs/reference/openapi.json.
"""
