"""Decide from the text of a stack's code whether it may run a tool.

A false positive only costs the time to create stand-ins, so comments count too.
"""

import re
from collections.abc import Iterable
from typing import Final

_RUNS_TOOL: Final = re.compile(
    r"""\b(?: run_cmd | (?:before|after|error)_hook | provisioner | postrender | working_dir )\b
      | \b(?: exec | command | program | interpreter | credential_process )"?\s*+[={:]
      | (?:\b|_)external"  # a data source, or a key provider of OpenTofu
      | "(?: shell | ansible | packer | kustomization )_\w++"
      | "(?: local_command | docker_(?:registry_)?image | ko_build )"
    """,
    re.VERBOSE,
)


def may_run_tools(texts: Iterable[str]) -> bool:
    """Return whether Terraform or Terragrunt may run a tool for this code.

    >>> may_run_tools(['data "external" "people" {}'])
    True
    >>> may_run_tools(['resource "aws_lb" "external_web" { internal = false }'])
    False
    """
    return any(map(_RUNS_TOOL.search, texts))
