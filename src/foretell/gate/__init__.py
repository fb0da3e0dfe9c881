"""Decide what is planned for a change, by whose rules, and which files block it (ADR 30).

A pull request isn't trusted, so it must not choose the rules that judge it. Start reading at
`pull_request.py`, which takes them from the target branch. After the plan, `change.py` accounts for
every changed file, `blocking.py` finds those that no rule has seen, and `risk.py` sums up the
result in one word.
"""
