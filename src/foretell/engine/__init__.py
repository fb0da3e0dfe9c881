"""Run a plan: find its targets, call an agent for each, and evaluate the results.

A *target* is a resource in an environment, such as the cluster `eu-1` in `prod`. An *agent*, such
as Helm or Terraform, computes its changes. The *inventory* (`foretell.yaml`) lists both.

The engine contains nothing about Kubernetes, Terraform or PostgreSQL. It works through two
interfaces, `agent/` and `store/`, and has two entry points that share the same functions:

    in_memory.py  runs a whole plan in one process. `local.py` sets up its agents
    steps/        runs a plan on a server, as a chain of jobs in a queue

Start reading at `in_memory.py`, which shows the whole sequence. The other packages are its stages:

    targets/      builds the input of each agent call from the inventory
    outcomes/     turns an agent's response into results and verdicts
    coverage/     checks that some target has read each changed file
    plans/        reads and updates stored plans, for several steps
"""
