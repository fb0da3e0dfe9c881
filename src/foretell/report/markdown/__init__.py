"""Format reports as Markdown, within GitHub's size limits.

Each output has a module:

    commit.py        the pull request comment for a whole commit
    comment.py       the comment for one deployment's plan, requested through the API
    check.py         GitHub check runs
    drift.py         the issue that reports drift
    comparison.py    the output of `foretell diff`

The other modules format parts of these. Text from a plan is untrusted, and must go through
`escape.py`. `budget.py` divides the available characters.

Start reading at `commit.py`.
"""
