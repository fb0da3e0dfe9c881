"""Remember the results of a pure function of one text.

A plan meets the same files and values again: in the other revision, in each cluster, and in later
rounds. `functools.lru_cache` limits the number of texts, although one of them can be very long.
"""

from collections.abc import Callable
from functools import wraps

_ENTRY_CHARS = 100
"""An entry takes about this much memory, even if its text is empty."""


def remember_texts[T](max_chars: int) -> Callable[[Callable[[str], T]], Callable[[str], T]]:
    """Return a decorator that keeps results, and starts over when their texts exceed `max_chars`.

    Callers share a result, so they must not modify it.

    >>> split = remember_texts(250)(lambda text: text.split())
    >>> first = split("a b")
    >>> split("a b") is first, split("c" * 30) is split("c" * 30), split("a b") is first
    (True, True, True)
    >>> split("d") == ["d"], split("a b") is first
    (True, False)
    """

    def decorate(function: Callable[[str], T]) -> Callable[[str], T]:
        results: dict[str, T] = {}
        total_chars = 0

        @wraps(function)
        def call(text: str) -> T:
            nonlocal total_chars
            try:
                return results[text]
            except KeyError:
                pass

            result = function(text)  # outside of `except`, whose error would quote the text
            if (chars := len(text) + _ENTRY_CHARS) <= max_chars:
                total_chars += chars
                if total_chars > max_chars:
                    results.clear()
                    total_chars = chars
                results[text] = result
            return result

        return call

    return decorate
