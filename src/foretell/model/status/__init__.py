"""The status of targets, plans and commits, from which every report is built.

Start reading at `rollup.py`. Each level combines the one before it:

1. `state.py` and `wait.py`: the stored results of each target, and what it still waits for.
2. `rollup.py`: one status for each target.
3. `summary.py` and `conclusion.py`: the counts of a plan, and whether CI passes.
4. `plan_report.py`, `commit_report.py` and `drift_report.py`: the input of the reports. A commit
   also has the coverage of each changed file (`changed_file.py`).

`summary_text.py` has the phrases that all formats share. `target_selector.py` writes a selector for
some of the targets, and `since_last_push.py` compares two plans of a pull request.
"""
