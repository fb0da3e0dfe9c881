"""The HTTP API, as docs/reference/api.md describes it.

Start reading at `app.py`, which builds the application from the modules in `routes/`. `requests.py`
defines the bodies of requests, and `responses.py` formats errors. `webhook.py` receives GitHub's
events.
"""
