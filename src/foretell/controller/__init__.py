"""The Kubernetes operator: read objects, decide with `approval`, and write the result.

`manager` watches and queues targets. `reconcile` has the order of reads and writes for one target.
"""
