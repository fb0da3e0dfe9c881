"""The values that all other packages exchange. Pure: no I/O, clock or environment.

A plan runs *agents* (plug-ins such as `helm` or `terraform`) on *targets* (one deployment on one
cluster or Terraform workspace). The data flows through these parts:

1. `plan.py`: the request for a plan. `delivery.py` says what became of its comment.
2. `inputs/`: the configuration, the selected targets, and the input of each agent.
3. `results/`: an agent's output, with the messages of `finding.py` and `diagnostic.py`.
4. `verdict.py`: the decisions of policy rules on that output.
5. `status/`: the results combined per target, plan and commit, as the input of all reports.

Many of the dataclasses are stored as JSON: see `server/store/codec.py` before you rename a
field. Start reading at `results/result.py`.
"""
