"""Analyze the text of a chart's Go templates, without running helm.

Start reading at `actions.py`, which searches and edits the `{{ … }}` actions. `features.py` detects
what makes a render vary, such as a random function. `cluster_queries.py` and `apis.py` find the
questions to the cluster, and `value_reads.py` the values that a template reads.
"""
