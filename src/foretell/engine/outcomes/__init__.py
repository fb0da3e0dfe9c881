"""Turn an agent's response, its *outcome*, into results and verdicts.

Start reading at `evaluation.py`, the only module that makes verdicts. It adds the target's
assumptions (`assumptions.py`), evaluates the policy rules (`rules.py`), and gives each application
of a cluster its own target (`applications.py`).

Before that, `baseline.py` and `undeployed.py` record what the agent compared with, and separate
the changes that are merged but not yet deployed from those of the pull request.
"""
