"""Authentication and authorization: tokens, roles and OpenID Connect.

Start reading at `dependencies.py`, which finds the caller of each request and checks its role. The
caller has one of Foretell's tokens (`tokens.py`), the token of a CI job (`oidc.py`), or a browser
session (`sessions.py`, after `sign_in.py`).
"""
