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
_SET_OPTION = re.compile(
    r"""
    (?P<name> [ ]--set(?:-string)?[ ] [^=\s]*= )  # ` --set salt=`
    .*?                                           # `pep per`
    # Values aren't quoted and may contain spaces, so only a known option ends one. An option that
    # is missing here is masked along with the value.
    (?=
        [ ]--(?: set | set-string | set-file | values | api-versions | include-crds
               | skip-tests | skip-schema-validation ) (?: [ ] | \Z )
        | [ ]<api[ ]versions[ ]removed>
        | \Z
    )
    """,
    re.DOTALL | re.VERBOSE,
)


def mask_helm_parameters(message: str) -> str:
    """Mask the value of every parameter in a Helm command that an error quotes.

    Searching for known secrets isn't enough, because Argo CD expands variables and escapes commas
    in them. See `Cmd.template` in util/helm/cmd.go (Argo CD 3.5.13).

    >>> mask_helm_parameters("`helm template . --set salt=pep per --include-crds` failed")
    '`helm template . --set salt=*** --include-crds` failed'
    """
    return _HELM_COMMAND.sub(
        lambda command: _SET_OPTION.sub(rf"\g<name>{MASK}", command.group()), message
    )
