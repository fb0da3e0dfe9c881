"""Compute the coverage of each file that a commit changes (ADR 24).

A plan must not say "No changes" if no target has read a changed file. Start reading at
`calculator.py`, which finds the targets that read each file. For a file that none reads,
`inputs.py` guesses whether it deserves a warning.
"""
