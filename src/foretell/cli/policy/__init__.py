"""`foretell policy`: check and test rules, try them on a plan, and override their denials.

Start reading at `app.py`, which lists the subcommands. Each has its own module, and they share
`arguments.py` and `inputs.py`, which fetches the input that rules got in a stored plan.
`foretell.policy` reads, tests and evaluates the rules.
"""
