"""`foretell policy`: check and test rules, try them on a plan, and override their denials.

Start reading at `app.py`, which has the subcommands. `inputs.py` gets the input that rules saw in a
plan. `foretell.policy` evaluates the rules.
"""
