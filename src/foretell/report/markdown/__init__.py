"""Comments, checks and commit statuses for GitHub, within its limits.

Start reading at `commit.py`, which formats the comment that a pull request gets from a pipeline.
`comment.py` formats the comment of a plan that the API requested, and `check.py` its checks. Text
from a plan is untrusted, and goes through `escape.py`.
"""
