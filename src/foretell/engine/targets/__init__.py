"""Build a plan's targets, such as the cluster `eu` in `prod`, and the input of each agent call.

Start reading at `build_targets` in `builder.py`, which runs these stages:

    agent_checks.py    collects the properties of the installed agents
    builder.py         selects the targets from the base's and the head's inventory (`revisions.py`)
    invocations.py     builds each agent's input for the builder
    snapshots.py       restores the inventory with which the current version was deployed

`overview.py` selects targets without a plan, for a server's pages.

These modules are security boundaries:

    request_config.py  limits the agent settings that an API request can override
    authority.py       limits a pull request to the target branch's secrets, URLs and tools
    base_config.py     keeps a pull request from hiding a change by editing the config
    identities.py      keeps a pull request from escaping a policy by editing names or metadata
    template_inputs.py compares configs for `authority.py` and `base_config.py`
"""
