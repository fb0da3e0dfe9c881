"""The Kubernetes operator: the code that reads and writes objects in the cluster.

The package `decisions` decides what to do. `manager` watches the cluster and queues the targets
that a change affects. `reconcile` processes one target. Start reading at `reconcile.py`.
"""
