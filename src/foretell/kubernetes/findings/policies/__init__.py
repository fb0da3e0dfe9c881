"""Let the Kyverno CLI evaluate a change against the policies in its cluster (ADR 11).

Only the CLI decides whether an object violates a rule. This package plays the part of the cluster
around it, and keeps track of the rules that went unevaluated, such as all of Gatekeeper's:

1. `evaluation.py` lists the *requests* that the change causes (`requests.py`). It pairs them with
   the rules that may apply (`rules.py`), unless Kyverno ignores them (`installation.py`).
2. `batches.py` writes the pairs in the CLI's format, and `cli.py` runs the CLI. No other module
   has I/O.
3. `verdicts.py` reports the new violations. One that may depend on something that only the real
   cluster has is just a note (`caveats.py`).

`children.py` and `defaults.py` complete the objects, as controllers and an API server would.

Start reading at `evaluation.py`.
"""
