"""A stand-in for GitHub's REST API, with state, limits and faults.

`FakeGithub` is an ASGI app: use it with an in-process transport, or serve it with `serve_github`.
"""

from tests.services.github.keys import app_key, public_key
from tests.services.github.rate_limits import Limits
from tests.services.github.server import Broken, FakeGithub, Fault, serve_github
from tests.services.github.state import Call, Check, Comment, Pull, Repo, StatusRow

__all__ = [
    "Broken",
    "Call",
    "Check",
    "Comment",
    "FakeGithub",
    "Fault",
    "Limits",
    "Pull",
    "Repo",
    "StatusRow",
    "app_key",
    "public_key",
    "serve_github",
]
