"""A client for the Kubernetes API, and the kubeconfig that it connects with.

The operator and `foretell approvals` use it. Start reading at `client.py`, which treats every
object as plain JSON. `config.py` finds the server and the credentials, and `plans.py` adds the
calls for TerraformPlans.
"""
