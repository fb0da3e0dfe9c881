"""GitHub: one comment per deployment and pull request, and checks.

Start reading at `ci.py` for a job in GitHub Actions, or at `reporter.py` for a server. Both write
with `comment.py` and `checks.py`. Every request goes through `client.py`, which handles rate
limits. `events.py` reads the webhook's events.
"""
