"""Notes about paths that discovery can't plan, or that have more than one reading."""

from foretell.frozen import Frozen


class Ambiguity(Frozen):
    """A note that a report shows only if one of `paths` has changed."""

    text: str
    paths: tuple[str, ...]
