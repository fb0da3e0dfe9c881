"""Find a repository's Terraform stacks: each root module or Terragrunt unit, once for each state.

Terraform code doesn't specify the workspaces and files that it's planned with. They come from
`discovery.stacks` in the inventory (`listed.py`). Without that list, `detected.py` combines
`atlantis.yaml` (`atlantis.py`) with guesses from file names and code (`guesses.py`), and
`list_writer.py` formats the result as a list for the user to correct.

Start reading at `stacks.py`, whose `RepositoryStackFinder` is the entry point.
"""
