"""Let a real kube-apiserver validate a change (ADR 11).

A *dry run* stores the current objects on a private, empty server, applies the proposed ones, and
removes them all. `findings/collect.py` calls its three stages:

1. `plan_dry_run` in `selection.py` takes the objects to validate (`candidates.py`) except those
   with a predictable result (`harmless.py`, `policy_groups.py`), adds the CRDs and policies that
   they need (`crd_reduction.py`), and replaces their secrets (`stand_ins.py`).
2. `perform_dry_run` in `session.py` sends them through `client.py`. Only this stage has I/O.
3. `list_verdicts` in `verdicts.py` parses the responses (`errors.py`) and reports the new refusals.
   One that the real cluster may not repeat is only a note (`caveats.py`).

Deleted objects that an admission policy may protect (`deletions.py`) pass through the same stages.

Start reading at `dry_run.py`, which has the data that passes between the stages.
"""
