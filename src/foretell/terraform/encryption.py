"""Detect that `TF_ENCRYPTION` asks for another encryption than the state has.

OpenTofu plans no change for that, although its apply rewrites the state. The variable's old value
isn't in git, so it can't be compared. But OpenTofu can read a state with old settings only through
a `fallback` block, so it's asked to read the state without that block. Source: OpenTofu's docs,
"State and Plan Encryption".
"""

import json
import re
from typing import Final

from foretell.frozen import replace
from foretell.terraform.driver import CommandFailed, Terraform
from foretell.terraform.terragrunt.wrapper import ENCRYPTION_VARIABLE
from foretell.text.nested import MISSING, find_by_name, replace_at

_FALLBACK: Final = re.compile(r"\bfallback\s*+\{[^{}]*+\}")
_ENCRYPTION_ERROR: Final = re.compile(r"(?i)(?:en|de)crypt")


async def needs_fallback(terraform: Terraform) -> bool:
    """Return whether only a `fallback` in `TF_ENCRYPTION` can read the selected state."""
    settings = terraform.environment.get(ENCRYPTION_VARIABLE, "")
    if "fallback" not in settings:
        return False

    environment = {**terraform.environment, ENCRYPTION_VARIABLE: _remove_fallbacks(settings)}
    try:
        # The failure is expected, so it isn't logged, and isn't one of the run's steps.
        await replace(terraform, environment=environment, log=lambda _: None, steps=[]).list_state()
    except CommandFailed as failure:
        if not _ENCRYPTION_ERROR.search(failure.output):
            raise
        return True
    return False


def _remove_fallbacks(settings: str) -> str:
    """Return settings in HCL or JSON without their `fallback` blocks.

    >>> _remove_fallbacks("state { fallback { fallback { method = a } } }")
    'state {  }'
    >>> _remove_fallbacks('{"state": {"method": "b", "fallback": {"method": "a"}}}')
    '{"state": {"method": "b"}}'
    """
    try:
        document = json.loads(settings)
    except ValueError:
        while _FALLBACK.search(settings):
            settings = _FALLBACK.sub("", settings)
        return settings

    paths = find_by_name(document, frozenset({"fallback"}))
    return json.dumps(replace_at(document, dict.fromkeys(paths, MISSING)))
