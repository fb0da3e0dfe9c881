"""Distinguish generated strings, such as `q8Zt1VnR4kLw`, from words and names.

Generated text switches often between upper case, lower case and digits, and has letter pairs that
are rare in words. This is a heuristic: it misses about 1 in 15 all-lowercase secrets. After
changing a threshold, run tests/unit/secrets/test_secret_properties.py.
"""

import re
from itertools import pairwise
from typing import Final

_COMMON_PAIRS_TEXT: Final = """
    ab ac ad af ag ai ak al am an ap ar as at au av aw ax ay az ba bb be bi bl bo br bs bu ca cc ce
    ch ci ck cl co cr cs ct cu cy da db dd de df dg di dl do dr ds du dy ea eb ec ed ee ef eg ei el
    em en eo ep er es et eu ev ew ex ey fa fe ff fi fl fo fr fs ft fu fy ga ge gg gh gi gl gn go gr
    gs gu ha he hi ho hr ht hu hy ia ib ic id ie if ig ik il im in io ip ir is it iv ix iz ja je ka
    ke kf ki kl ko ks la lc ld le li ll lm lo lp ls lt lu ly ma mb me mi ml mm mo mp mq ms mu my na
    nc nd ne nf ng ni nk nl nn no np ns nt nu nv ny oa ob oc od of og oi ok ol om on oo op or os ot
    ou ov ow ox pa pd pe pg ph pi pl po pp pr ps pt pu py ql qu ra rb rc rd re rf rg ri rk rl rm rn
    ro rp rr rs rt ru rv rw ry sa sc sd se sh si sk sl sm sn so sp sq ss st su sw sy ta tc te tf tg
    th ti tl tm to tp tr ts tt tu tw ty ua ub uc ud ue ug ui ul um un up ur us ut ux va ve vi vo wa
    we wh wi wn wo ws xi xp xt ya yc yd ye yi yl ym yn yo yp yr ys yt za ze zi
"""
_COMMON_PAIRS: Final = frozenset(_COMMON_PAIRS_TEXT.split())
"""Letter pairs that are frequent in English and in software names.

They are fewer than half of all possible pairs, so most pairs in random text aren't listed.
"""

# `mainDb2` has the segments `main`, `Db` and `2`. Punctuation belongs to no segment.
_SEGMENT: Final = re.compile(r"[A-Z]?[a-z]+|[A-Z]+|\d+")
_MIN_AVERAGE_SEGMENT_LENGTH: Final = 3
# Only the letters a-f, or 16 or more hex digits: `deadbeefcafe`, but not `face2024`.
_HEX: Final = re.compile(r"(?i)[a-f]+|[a-f\d]{16,}")
# Seven consonants in a row: in `xkqzvwpt`, but not in `strengths`.
_UNPRONOUNCEABLE: Final = re.compile(r"(?i)[b-df-hj-np-tv-xz]{7}")
# A run of 11 or more letters and digits: `q8Zt1VnR4kL`, but not `q8Zt-1VnR-4kLw`.
_LONG_WORD: Final = re.compile(r"[A-Za-z\d]{11,}")
# `0b7e41c2-5d3a-4f6e-9a10-884412345678` in either case, but not without its hyphens.
UUID: Final = re.compile(r"(?i)[a-f\d]{8}(?:-[a-f\d]{4}){3}-[a-f\d]{12}")
# `shop-db.v2`, but not `Shop`, hex or a UUID. Kubernetes names have up to 253 characters.
_LOWERCASE_NAME: Final = re.compile(r"(?![a-f\d-]*+\Z)[a-z\d._-]{1,253}")
_WORD_SEPARATOR: Final = re.compile("[._-]")  # in `shop-db`, but not in `shopDb`

# A text isn't a name if one of its words has more rare pairs than this.
_MAX_RARE_LETTER_PAIRS: Final = 4
_MAX_RARE_PAIRS: Final = 5  # also counts pairs of a letter and a digit, such as `a7`


def is_random(word: str) -> bool:
    """Return whether a sequence of letters and digits looks generated."""
    segments = _SEGMENT.findall(word)
    return (
        len(word) < _MIN_AVERAGE_SEGMENT_LENGTH * len(segments)
        or _HEX.fullmatch(word) is not None
        or _UNPRONOUNCEABLE.search(word) is not None
        or (word.isalpha() and _has_many_rare_pairs(segments))
    )


def find_random_words(text: str) -> list[str]:
    """Return the UUIDs, and the random words that are too long to be abbreviations."""
    words = _LONG_WORD.findall(UUID.sub(" ", text))
    return [*UUID.findall(text), *filter(is_random, words)]


def resembles_name(text: str) -> bool:
    """Return whether the text could be a lowercase name, even if it's abbreviated or not English.

    True for `kvshopprdneu`, but also for some short secrets. Use it only where a name is expected.
    """
    if not _LOWERCASE_NAME.fullmatch(text) or UUID.search(text):
        return False

    pair_count = rare_count = 0
    for word in _WORD_SEPARATOR.split(text):
        pairs = [pair for pair in map("".join, pairwise(word)) if not pair.isdigit()]
        rare_pairs = [pair for pair in pairs if pair not in _COMMON_PAIRS]
        rare_letter_count = sum(map(str.isalpha, rare_pairs))
        if len(rare_pairs) > _MAX_RARE_PAIRS or rare_letter_count > _MAX_RARE_LETTER_PAIRS:
            return False
        pair_count += len(pairs)
        rare_count += len(rare_pairs)

    return rare_count < pair_count / 2


def find_tokens(text: str) -> list[str]:
    """Return the words that may be access tokens: they're random and don't resemble a name.

    >>> find_tokens("https://kvshopprdneu.test/notifications/q8Zt1VnR4kLw")
    ['q8Zt1VnR4kLw']
    """
    return [word for word in find_random_words(text) if not resembles_name(word)]


def _has_many_rare_pairs(segments: list[str]) -> bool:
    """Return whether the segments have more rare letter pairs than real words usually do.

    One rare pair is allowed, plus one more for every 10 pairs.
    """
    pairs = ["".join(pair) for segment in segments for pair in pairwise(segment.lower())]
    rare_pairs = [pair for pair in pairs if pair not in _COMMON_PAIRS]
    return len(rare_pairs) > 1 + len(pairs) // 10
