"""A stand-in for GitHub's REST API, with state, limits and faults.

`FakeGithub` is an ASGI app: use it with an in-process transport, or serve it with `serve_github`.
"""

from tests.support.services.github.keys import app_key, public_key
from tests.support.services.github.models import Call, Check, Comment, CommitStatus, Pull, Repo
from tests.support.services.github.rate_limits import Limits
from tests.support.services.github.server import ConnectionBroken, FakeGithub, Fault, serve_github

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
