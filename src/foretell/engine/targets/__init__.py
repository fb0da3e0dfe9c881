"""Build the targets of a plan, and the input of each agent call.

Start reading at `builder.py`, the entry point. It applies the restrictions in the other modules:

    agent_checks.py    collects the checks that depend on the installed agents
    request_config.py  limits the agent settings that a request can override
    authority.py       limits a pull request to the target branch's secrets, URLs and tools
    base_config.py     keeps a pull request from hiding a change by editing the config

`render_groups.py` then finds the calls that one worker should run together.
"""
