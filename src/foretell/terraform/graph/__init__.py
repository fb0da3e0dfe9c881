"""Read Terraform and Terragrunt code without running it, to find what each stack depends on.

A stack is affected by the files that it reads, and by the outputs of other stacks. Nothing here
does I/O, and a value that can't be evaluated is treated as possibly being anything.

- Parsing: `syntax.py` parses a file, `configuration.py` merges a module's files, and
  `expressions.py` evaluates their expressions.
- Dependencies on stacks: `interface.py` finds a stack's state and the states that it reads, as
  addresses from `states.py`. `order.py` links the stacks, and `outputs.py` passes outputs on.
- Dependencies on files: `paths.py`. `workspaces.py` finds the workspaces that a module names.
- Terragrunt: `units.py` finds the dependencies of a unit, from the files that `unit_loader.py`
  evaluates. The other `unit_*.py` each handle one aspect.

Start reading at `expressions.py`, then `order.py`.
"""
