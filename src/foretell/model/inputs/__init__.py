"""What goes into a plan: the configuration, its targets, and the input of each agent.

Start reading at `dispatch.py`, which defines that input, and `context.py`, which has its parts.

    inventory.py                        what is deployed where, and under which rules
    approvers.py, destroy.py            its entries for Terraform's applies and destructions
    secret_reference.py                 its references to secrets
    target.py, agent_pairs.py           the targets of a plan, and their agents
    side_builder.py, config_merge.py    the input for one side of a target
    revision.py                         the commit to plan for a version
    hints.py                            the internal part of a context
"""
