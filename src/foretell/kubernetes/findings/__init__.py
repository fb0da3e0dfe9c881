"""Predict whether a change will deploy, and what it will break (ADR 11).

A *finding* is a predicted failure or risk, such as a Service that loses its pods. There are two
entry points:

- `collect_findings` in `collect.py` checks the compared objects of one cluster. It runs the checks
  that `table.py` lists, lets a private API server try the change (`validation/`), and lets Kyverno
  evaluate the cluster's policies (`policies/`).
- `list_lookup_keys` in `lookup_keys.py` runs earlier. It describes the unchanged objects that the
  checks will read, so that the plan renders them too.

Start reading at `collect.py`. The checks are in `checks/`, and their input is in `transition.py`
and `cluster.py`. They share `pods.py`, `links.py`, `operators.py` and `renames.py`.
"""
