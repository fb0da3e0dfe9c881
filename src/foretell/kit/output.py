"""Quote the output of programs in messages."""

from typing import Final

from foretell.formats.secrets.masking import mask_credentials

_MAX_LENGTH_TO_MASK: Final = 100_000
"""Masking is slow, so longer output is first cut to this length, keeping its end."""


def tail(output: bytes | str, limit: int = 2000) -> str:
    """Return the last `limit` characters of a program's output, from the start of a line, masked.

    Programs print their error last. The text is masked before it is cut to `limit`, so that no
    partial token remains.
    """
    end = output[-_MAX_LENGTH_TO_MASK:]
    text = end.decode("utf-8", "replace") if isinstance(end, bytes) else end
    text = mask_credentials(text).strip()
    if len(text) <= limit:
        return text
    cut = text[-limit:]
    return "… " + (cut.split("\n", 1)[1] if "\n" in cut else cut)
