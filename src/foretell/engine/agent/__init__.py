"""Agents: their interface, their registry, and the tools that they share.

An agent computes the changes of one target, for example with Helm or Terraform. The agents
themselves are in `foretell.kubernetes` and `foretell.terraform`. Start reading at `interface.py`,
which defines an agent's input and output. docs/guides/write-an-agent.md has an example.

`registry.py` loads the installed agents. An agent reads its config with `config.py`, and fetches a
pull request with `repository.py`. `errors.py` masks the messages that leave it.
"""
