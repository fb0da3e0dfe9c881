"""Agents: their interface, their registry, and the tools that they share.

An agent computes the changes of one target, for example with Helm or Terraform. The agents
themselves are in `foretell.kubernetes` and `foretell.terraform`. Start reading at `interface.py`,
which says what an agent gets and returns. docs/guides/python.md has an example.
"""
