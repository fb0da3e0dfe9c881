"""Account for each file that a commit changes. See docs/adr/0024-one-report-for-a-commit.md.

A plan must not say "No changes" if no target has read a changed file. Start reading at
`accounting.py`, which finds the targets that read each file. For a file that none reads,
`inputs.py` guesses whether it deserves a warning.
"""
