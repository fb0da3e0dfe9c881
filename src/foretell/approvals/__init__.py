"""What people approve on a pull request, and the apply after its merge (docs/guides/apply.md).

`records`, `decisions`, `schedule` and `comments` decide, and are pure. The job that plans uses
`plan_record` and `overrides`. Start reading at `run.py`, which is the job that applies.
`contributors`, `protection` and `requirements` determine whose approvals count, and `resume`
which job may continue a failed apply.
"""
