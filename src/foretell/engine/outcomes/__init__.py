"""Turn an agent's response, its *outcome*, into results and verdicts.

Start reading at `evaluation.py`, which combines the verdicts on a response. It adds the target's
assumptions (`assumptions.py`, `source_notes.py`), gives each application of a cluster its own
target, and evaluates the policy rules (`rule_selection.py`, `rules.py`).

Before that, `baseline.py` and `undeployed.py` record what the agent compared with, and separate
the changes that are merged but not yet deployed from those of the pull request.
"""
