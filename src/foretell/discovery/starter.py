"""Write the inventory that `foretell init` creates, with the guesses to confirm."""

from foretell.discovery.repository import DiscoveredRepository
from foretell.discovery.suggestions import Suggestion, declare_path, format_flow, format_suggestion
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
    settings = []
    if branch := repository.settings.branch:
        settings += format_suggestion({"branch": branch})
    if repository.assumed_aliases:
        comment, setting = format_suggestion({"repoAliases": list(repository.assumed_aliases)})
        settings += [comment, f"# {setting}"]
    settings += _format_apps(repository)

    lines = [f"# yaml-language-server: $schema=./{schema_file}", _HEADER]
    lines += (f"  {line}" for line in settings)
    if stack_lines := repository.format_stack_list():
        lines += [_STACKS_HEADER, *(f"    {line}" for line in stack_lines)]
    return "\n".join(lines) + "\n"


def _format_apps(repository: DiscoveredRepository) -> list[str]:
    """Return the lines of `apps:`. Only the entries from CI's helm commands are uncommented."""
    # The list is truncated, so the least certain paths come first: the ambiguous ones, and then
    # those that no Flux or Argo CD object deploys.
    guesses: dict[str, Suggestion] = {}
    proposals = repository.proposals
    for target in sorted(repository.targets, key=lambda target: not target.lacks_deployer):
        if target.tool is not Tool.TERRAFORM and target.path in proposals.entries:
            guesses[target.path] = declare_path(target.path, proposals.entries[target.path])
    if not guesses:
        return []

    lines = format_suggestion({"apps": {"paths": {}}})
    for path in sorted(guesses.keys() & proposals.from_workflows):
        lines.append("    # From the helm commands of your CI:")
        lines.append(f"    {_format_entry(guesses[path])}")

    unconfirmed = [path for path in guesses if path not in proposals.from_workflows]
    for path in unconfirmed[:_MAX_GUESSES]:
        lines.append(f"    # {_format_entry(guesses[path])}")
    if len(unconfirmed) > _MAX_GUESSES:
        lines.append(
            "    # A CI job's log offers the line for any other path that a change affects."
        )
    return lines


def _format_entry(suggestion: Suggestion) -> str:
    """Return the only entry of a suggestion, as in `charts/web: [staging, prod]`."""
    [(path, entry)] = suggestion["apps"]["paths"].items()
    return f"{format_flow(path)}: {format_flow(entry)}"
