"""Agents: their interface, their registry, and the tools that they share.

An agent computes the changes of one target, for example with Helm or Terraform. The agents
themselves are in `foretell.kubernetes` and `foretell.terraform`. Start reading at `interface.py`,
which defines an agent's input and output. docs/guides/write-an-agent.md has an example.

`registry.py` loads the installed agents. An agent reads its config with `config.py`, fetches a pull
request with `repository.py`, and masks its errors with `errors.py`.
"""
