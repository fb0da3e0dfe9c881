"""Apply what merged pull requests showed (docs/guides/apply.md).

`records`, `approvals`, `schedule` and `comments` decide, and are pure. `run` carries that out.
Start reading at `run.py`.
"""
