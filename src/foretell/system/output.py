"""Quote the output of tools in messages."""

from typing import Final

from foretell.secrets.masking import mask_credentials

_MAX_LENGTH_TO_MASK: Final = 100_000
"""Masking is slow, so longer output is first cut to this length, keeping its end."""


def tail(output: bytes | str, limit: int = 2000) -> str:
    """Return the end of a tool's output, where its error usually is, with credentials masked.

    Keeps up to `limit` characters, and cuts at a line break if possible. The text is masked before
    it's cut, because half of a token wouldn't be recognized.
    """
    end = output[-_MAX_LENGTH_TO_MASK:]
    text = end.decode("utf-8", "replace") if isinstance(end, bytes) else end
    text = mask_credentials(text).strip()
    if len(text) <= limit:
        return text
    cut = text[-limit:]
    return "… " + (cut.split("\n", 1)[1] if "\n" in cut else cut)
