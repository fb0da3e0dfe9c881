"""The base class of everything that a plan tells the user, apart from verdicts."""

import re
from dataclasses import dataclass, field

from foretell.prose import ObjectKey, Text, compose


@dataclass(frozen=True, slots=True, kw_only=True)
class Message:
    """A subject and a text. `Finding` and `Diagnostic` add their code.

    Both also have the subject and the text as strings, which JSON, rules and plug-ins use.
    Foretell's own code creates a message from the values, with `of`.
    """

    about: ObjectKey | None = field(default=None, compare=False)
    text: Text = field(default=Text(), compare=False)

    def _match_strings(self, title: str, sentence: str) -> None:
        """Replace the values unless they print as these strings.

        Plug-ins have only the strings. And if a plug-in masks a string, the secret
        must not survive in a value.
        """
        if title != (self.about.title if self.about else ""):
            object.__setattr__(self, "about", ObjectKey.parse(title) if title else None)
        if sentence != str(self.text):
            object.__setattr__(self, "text", _read_sentence(sentence, self.about))


def _read_sentence(sentence: str, about: ObjectKey | None) -> Text:
    """Recognize only the subject. Any other word with a slash may be a path."""
    if about and about.kind:
        title = re.escape(about.short.title)
        if match := re.search(rf"(?<!\S){title}(?![^\s:,])", sentence):
            return compose(t"{sentence[: match.start()]}{about.short}{sentence[match.end() :]}")
    return Text.of(sentence)
