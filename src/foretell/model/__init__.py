"""The values that all other packages exchange. Pure: no I/O, clock or environment.

A plan runs *agents* (plug-ins such as `helm` or `terraform`) on *targets* (one deployment on one
cluster or Terraform workspace). The data flows through these modules:

1. `inventory.py` and `plan.py`: the configuration, and the request for a plan.
2. `target.py` and `context.py`: the selected targets, and the input of each agent.
3. `result.py`, `change.py` and `evidence.py`: an agent's output. `impact.py` ranks its changes.
4. `verdict.py`: the decisions of policy rules on that output.
5. `state.py`, `rollup.py` and `summary.py`: the stored results, combined per target and per plan.
6. `plan_report.py` and `conclusion.py`: the input of all reports, and whether CI passes.

Many of the dataclasses are stored as JSON: see `server/store/codec.py` before you rename a
field. Start reading at `result.py`.
"""
