"""A bounded cache of recently parsed YAML."""

from foretell.text.yaml.documents import ParsedDocument, YamlLimits

_GENERATION_CHARACTERS = 4 * 1024**2
"""The amount of text in one generation. Parsed, it takes about six times as much memory."""


class RecentDocuments:
    """An approximate LRU cache, limited by the size of the texts.

    Entries go into the current generation. When that is full, it replaces the previous generation,
    which drops the entries that weren't used in the meantime. Threads share the cache without a
    lock: a race can only lose entries or miscount their size.
    """

    def __init__(self) -> None:
        self._current: dict[tuple[str, YamlLimits], list[ParsedDocument]] = {}
        self._previous: dict[tuple[str, YamlLimits], list[ParsedDocument]] = {}
        self._current_characters = 0

    def get(self, text: str, limits: YamlLimits) -> list[ParsedDocument] | None:
        """Return the cached documents of a text, and mark them as recently used."""
        if documents := self._current.get((text, limits)):
            return documents
        if documents := self._previous.get((text, limits)):
            self.add(text, limits, documents)
        return documents

    def add(self, text: str, limits: YamlLimits, documents: list[ParsedDocument]) -> None:
        """Cache the documents of a text, unless there are none or the text is too large."""
        if not documents or len(text) > _GENERATION_CHARACTERS:
            return

        self._current_characters += len(text)
        if self._current_characters > _GENERATION_CHARACTERS:
            self._previous = self._current
            self._current = {}
            self._current_characters = len(text)
        self._current[text, limits] = documents
