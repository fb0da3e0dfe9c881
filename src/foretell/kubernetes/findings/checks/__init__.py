"""The built-in checks, with one module for each subject, such as `ports.py`.

A check reads a `Transition` or one revision of a cluster, and needs no API server. Start reading at
`containers.py`, which has both forms. `findings/table.py` lists all checks.

Two modules cover objects of every kind. `refusals.py` has the updates that a cluster refuses, such
as a claim that shrinks, and `references.py` has the references to deleted objects.
"""
