"""Plans, results, verdicts and summaries. Pure: no I/O, clock or environment.

These are the values that all other packages exchange. Start reading at `result.py`, which has what
an agent returns for one target. `rollup.py` combines the results of a target, and `summary.py`
those of a plan.
"""
