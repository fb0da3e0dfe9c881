"""Compare the providers' versions in two revisions of a stack's `.terraform.lock.hcl`.

A pull request can write anything to that file, so only well-formed names and versions are read.
`init` reports the others.
"""

import re
from collections import defaultdict
from typing import Final

from foretell.terraform.graph.expressions import Evaluator, convert_to_text
from foretell.terraform.graph.syntax import parse_file
from foretell.terraform.installation import LOCK_FILE
from foretell.terraform.plan.stack_result import VersionChange
from foretell.terraform.stack import Stack
from foretell.text.paths import join

_ADDRESS: Final = re.compile(
    r"(?:registry\.(?:terraform\.io|opentofu\.org)/)?((?:[\w.:-]{1,255}/){1,2}[\w-]{1,64})",
    re.ASCII,
)
"""The group leaves out the default registries, so a switch of the tool changes no provider."""
_VERSION: Final = re.compile(r"\d{1,9}(?:\.\d{1,9}){0,2}(?:[-+][\w.+-]{1,64})?", re.ASCII)
_NOT_LOCKED: Final = "(not locked)"


def compare_providers(base: Stack, head: Stack) -> dict[str, VersionChange]:
    """Return each provider whose locked version changes, by a name such as `hashicorp/aws`."""
    old = _read_versions(base)
    new = _read_versions(head)
    return {
        name: VersionChange(
            f"{name} {old.get(name, _NOT_LOCKED)}", f"{name} {new.get(name, _NOT_LOCKED)}"
        )
        for name in sorted(old.keys() | new.keys())
        if old.get(name) != new.get(name)
    }


def _read_versions(stack: Stack) -> dict[str, str]:
    # Terragrunt copies the unit's directory over its source, so the unit's own file wins.
    directories = stack.module, *sorted(stack.unit.sources if stack.unit else ())
    texts = (stack.read_text(join(directory, LOCK_FILE)) for directory in directories)
    file = parse_file(next(filter(None, texts), ""))

    versions = defaultdict[str, set[str]](set)  # a file can lock a provider for both registries
    for block in file.blocks if file else ():
        if block.type != "provider" or "version" not in block.attributes:
            continue
        address = _ADDRESS.fullmatch("".join(block.labels).lower())
        version = convert_to_text(Evaluator().evaluate(block.attributes["version"]))
        if address and _VERSION.fullmatch(version):
            versions[address[1]].add(version)
    return {name: ", ".join(sorted(numbers)) for name, numbers in versions.items()}
