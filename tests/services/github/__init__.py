"""A stand-in for GitHub's REST API, with state, limits and faults.

`FakeGithub` is an ASGI app: use it with an in-process transport, or serve it with `serve_github`.
"""

from tests.services.github.keys import app_key, public_key
from tests.services.github.models import Call, Check, Comment, CommitStatus, Pull, Repo
from tests.services.github.rate_limits import Limits
from tests.services.github.server import ConnectionBroken, FakeGithub, Fault, serve_github

__all__ = [
    "Call",
    "Check",
    "Comment",
    "CommitStatus",
    "ConnectionBroken",
    "FakeGithub",
    "Fault",
    "Limits",
    "Pull",
    "Repo",
    "app_key",
    "public_key",
    "serve_github",
]
