"""Write the inventory that `foretell init` creates: only what a person should confirm."""

from itertools import islice
from typing import Any

from foretell.discovery.revisions import DiscoveredRepository
from foretell.discovery.suggestions import declare_path, format_suggestion
from foretell.discovery.target import Tool

_HEADER = """\
# Foretell discovers what this repository deploys on every plan, so a new app needs no edit here.
# To see what it finds, run `foretell inventory discover`. To confirm a guess below, correct it and
# remove its `#`. You can also add `policies`, `ignore` and `maskNames`.
discovery:"""
_STACKS_HEADER = """\
  # Your Terraform stacks, with the environments of each directory. These are guesses: compare them
  # with what your pipeline runs today. A stack in this list that has no state is planned as new.
  stacks:
    # A plan runs your code with your credentials. When the list is right, set this to true.
    enabled: false
    # The only environment variables that Terraform gets, such as [HOME, AWS_PROFILE].
    env: []"""
_MAX_GUESSES = 30


def format_starter_inventory(repository: DiscoveredRepository, schema_file: str) -> str:
    """Return the text of `foretell.yaml`. Guesses are comments, so they remain unconfirmed."""
    lines = []
    if branch := repository.settings.branch:
        lines += format_suggestion({"branch": branch})
    if urls := repository.found.aliases.assumed:
        comment, setting = format_suggestion({"repoAliases": urls})
        lines += [comment, f"# {setting}"]
    lines += _format_apps(repository)
    lines = [
        f"# yaml-language-server: $schema=./{schema_file}",
        _HEADER,
        *(f"  {x}" for x in lines),
    ]
    if stack_lines := repository.format_stack_list():
        lines += [_STACKS_HEADER, *(f"    {line}" for line in stack_lines)]
    return "\n".join(lines) + "\n"


def _format_apps(repository: DiscoveredRepository) -> list[str]:
    """Return the lines that CI runs, and as comments the guesses, the uncertain ones first."""
    found = repository.found
    guesses: dict[str, Any] = {}
    for ambiguity in found.ambiguities:
        guesses[ambiguity.source or ""] = ambiguity.suggestion
    for target in sorted(repository.targets, key=lambda target: not target.lacks_deployer):
        if target.tool is not Tool.TERRAFORM:
            guesses[target.path] = declare_path(target.path, found.proposals[target.path])
    if not guesses:
        return []

    lines = format_suggestion({"apps": {"paths": {}}})
    for path in sorted(found.from_workflows & guesses.keys()):
        lines += [
            "    # From the helm commands of your CI:",
            format_suggestion(guesses.pop(path))[-1],
        ]
    for suggestion in islice(guesses.values(), _MAX_GUESSES):
        lines.append(f"    # {format_suggestion(suggestion)[-1].lstrip()}")
    if len(guesses) > _MAX_GUESSES:
        lines.append("    # A report offers the line for any other path that is ambiguous.")
    return lines
