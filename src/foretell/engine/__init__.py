"""Run a plan: find its targets, call an agent for each, and evaluate the results.

A *target* is a resource in an environment, such as the cluster `eu-1` in `prod`. An *agent*, such
as Helm or Terraform, computes its changes. The *inventory* (`foretell.yaml`) lists both.

Start reading at `in_memory.py`, which runs a whole plan in one process, and is set up by
`local.py`. A server calls the same stages from the jobs in `server/steps/`:

    targets/      builds the input of each agent call from the inventory (types: `planned.py`)
    attempts.py   calls an agent, through the interface in `agent/`
    outcomes/     turns an agent's response into results and verdicts
    coverage/     checks that some target has read each changed file. It recognizes the files of
                  all tools, even of those that have no agent

For a pull request on a server, `preexisting_denials.py` repeats the middle two on parts of a plan.
"""
