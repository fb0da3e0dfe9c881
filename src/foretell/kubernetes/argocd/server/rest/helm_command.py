"""Mask the parameters in the `helm template` command that Argo CD quotes when Helm fails."""

import re

from foretell.secrets.masking import MASK

_HELM_COMMAND = re.compile(
    r"""
    `helm[ ]template[ ] .*?
    (?= `[ ]failed | \Z )  # up to the closing quote, or the end of a truncated message
    """,
    re.DOTALL | re.VERBOSE,
)
_FROM_FIRST_VALUE = re.compile(r"(?P<name> --set(?:-string)? [^=\s]*=).*", re.DOTALL)


def mask_helm_parameters(message: str) -> str:
    """Mask each Helm command that an error quotes, from its first parameter's value on.

    Searching for known secrets isn't enough, because Argo CD expands variables and escapes commas
    in them. It doesn't quote values either, so a later option may be part of a secret. See
    `Cmd.template` in util/helm/cmd.go (Argo CD 3.5.13).

    >>> mask_helm_parameters("`helm template . --set salt=pep per --include-crds` failed")
    '`helm template . --set salt=***` failed'
    """
    return _HELM_COMMAND.sub(
        lambda command: _FROM_FIRST_VALUE.sub(rf"\g<name>{MASK}", command.group()), message
    )
