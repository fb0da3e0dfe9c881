"""Turn an identity provider's error into text for the sign-in page and the log.

A provider reports `error` and `error_description` in a redirect or in a JSON response (RFC 6749,
sections 4.1.2.1 and 5.2). The description is free text, and can quote the request's credentials.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any
from urllib.parse import quote, quote_plus

from foretell.errors import Unavailable
from foretell.secrets.masking import MASK, mask_credentials
from foretell.text.invisible import escape_invisible
from foretell.text.wording import shorten

_MAX_LENGTH = 500
_ERROR_CODE = re.compile(r"[a-z]+(?:_[a-z]+)+")


class ProviderError(Unavailable):
    """An endpoint has returned an OAuth error.

    Attributes:
        reason: The part of the message for the sign-in page.
        is_invalid_grant: The provider works, but has rejected the code, as it does for a used one.
    """

    def __init__(self, request: str, response: Mapping[str, Any], secrets: Iterable[str]) -> None:
        self.reason = describe_error(response, secrets)
        self.is_invalid_grant = response.get("error") == "invalid_grant"
        super().__init__(f"{request}: {self.reason}")


def is_oauth_error(response: Mapping[str, Any]) -> bool:
    """Return whether a JSON response has an OAuth error code or description.

    >>> is_oauth_error({"error": "invalid_grant"}), is_oauth_error({"error": "anything else"})
    (True, False)
    """
    has_code = _ERROR_CODE.fullmatch(str(response.get("error"))) is not None
    return has_code or bool(response.get("error") and response.get("error_description"))


def describe_error(fields: Mapping[str, Any], secrets: Iterable[str]) -> str:
    r"""Return the error as one short line, with `secrets` masked in their order.

    >>> describe_error({"error": "invalid_grant", "error_description": "Bad:\r\na%2Fb"}, ["a/b"])
    'invalid_grant: Bad: ***'
    """
    parts = (fields.get("error"), fields.get("error_description"))
    text = ": ".join(part for part in parts if part and isinstance(part, str))
    for secret in filter(None, secrets):
        for spelling in (quote_plus(secret), quote(secret, safe=""), quote(secret), secret):
            text = text.replace(spelling, MASK)

    # Shorten last, because a part of a secret isn't recognized.
    line = " ".join(mask_credentials(text).split())
    return shorten(escape_invisible(line), _MAX_LENGTH) or "no reason given"
