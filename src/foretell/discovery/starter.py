"""Write the inventory that `foretell init` creates: only what a person should confirm."""

from collections.abc import Iterator
from itertools import islice
from typing import Any

from foretell.discovery.revisions import DiscoveredRepository
from foretell.text.yaml import dump

_HEADER = """\
# Foretell discovers what this repository deploys on every plan, so a new app needs no edit here.
# To see what it finds, run `foretell inventory discover`. To answer a question below, remove the
# `#` in front of its key and its entries. You can also add `policies`, `ignore` and `maskNames`.
discovery:"""
_COMMENTS = {
    "repoAliases": "Is this the URL that Flux and Argo CD use for this repository? Guessed: yes.",
    "sharedValues": "Do other environments also load these files? These are the guesses.",
    "include": "These aren't planned, because nothing seems to deploy them. Do you?",
    "exclude": "Which folders and values files don't you deploy?",
}
_STACKS_HEADER = """\
  # Your Terraform stacks, with the environments of each folder. These are guesses: compare them
  # with what your pipeline runs today. A stack in this list that has no state is planned as new.
  stacks:
    # A plan runs your code with your credentials. When the list is right, set this to true.
    enabled: false
    # The only environment variables that Terraform gets, such as [HOME, AWS_PROFILE].
    env: []"""
_MAX_ENTRIES = 8


def format_starter_inventory(repository: DiscoveredRepository, schema_file: str) -> str:
    """Return the text of `inventory.yaml`. Guesses are comments, so they remain questions."""
    lines = [f"# yaml-language-server: $schema=./{schema_file}", _HEADER]
    if branch := repository.settings.branch:
        lines += ["  # The branch that you merge into.", f"  {dump({'branch': branch}).rstrip()}"]
    for key, comment in _COMMENTS.items():
        answers = [item.answer[key] for item in repository.guesses if key in item.answer]
        if answers or key == "exclude":
            lines += [
                f"  # {line}" for line in _format_answers(key, answers or [["scratch/*"]], comment)
            ]
    if stack_lines := repository.format_stack_list():
        lines += [_STACKS_HEADER, *(f"    {line}" for line in stack_lines)]
    return "\n".join(lines) + "\n"


def _format_answers(key: str, answers: list[Any], comment: str) -> Iterator[str]:
    yield f"# {comment}"
    yield f"{key}:"
    for answer in islice(answers, _MAX_ENTRIES):
        text = answer if isinstance(answer, str) else dump(answer)
        yield from (f"  {line}" for line in text.splitlines())
    if len(answers) > _MAX_ENTRIES:
        yield f"  # and {len(answers) - _MAX_ENTRIES} more"
