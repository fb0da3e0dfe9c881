"""Sentences that keep their facts apart from their wording, until they're printed (ADR 4).

>>> service, port = ObjectKey("Service", "", "web"), 8080
>>> text = compose(t"{service} has no port `{port}`")
>>> str(text)
'Service/web has no port `8080`'
>>> text.styled
'Service `web` has no port `8080`'
>>> text.facts
(ObjectKey(kind='Service', namespace='', name='web'), '8080')

Overrides are bound to the facts. So if a word tells two problems apart, as "deletes" and "renames"
do, pass it as a fact. The same goes for a caveat that makes a problem harmless.

This module isn't in `model/` because `errors.py` needs it.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import zip_longest
from string.templatelib import Template
from typing import LiteralString, NamedTuple

Mask = Callable[[str], str]
"""Returns a string with its secrets masked."""

_SLOT = "{}"
_TITLE = re.compile(r"([A-Z]\w*+)/(?:([^/]++)/)?(.++)")


class ObjectKey(NamedTuple):
    """Identifies a Kubernetes object. A Terraform resource has only a `name`, its address."""

    kind: str
    namespace: str
    name: str

    def __str__(self) -> str:
        return self.title

    @classmethod
    def at(cls, address: str) -> ObjectKey:
        """Return the key of a Terraform resource, or of anything else that has only a name."""
        return cls("", "", address)

    @classmethod
    def parse(cls, title: str) -> ObjectKey:
        """Read a title from a plug-in. Foretell's own code passes keys."""
        match = _TITLE.fullmatch(title)
        return cls(*match.groups("")) if match else cls.at(title)

    @property
    def title(self) -> str:
        """The name in JSON, such as `Deployment/shop/web`. A Terraform address has its type."""
        is_address = not self.namespace and f"{self.kind}." in self.name
        return self.name if is_address else "/".join(filter(None, self))

    @property
    def styled(self) -> str:
        """The name in a report's sentences, such as "Deployment `shop/web`"."""
        name = f"{self.namespace}/{self.name}" if self.namespace else self.name
        code = name.replace("`", "'")  # a backtick would end the code span
        return f"{self.kind} `{code}`".lstrip()

    @property
    def short(self) -> ObjectKey:
        """The key without its namespace, which often differs by environment."""
        return ObjectKey(self.kind, "", self.name)

    def masked(self, mask: Mask) -> ObjectKey:
        """Mask the parts. If a secret spans several, they become one name."""
        key = ObjectKey(*map(mask, self))
        title = mask(self.title)
        return key if key.title == title else ObjectKey.at(title)


@dataclass(frozen=True, slots=True)
class Text:
    """A sentence, or a part of one. Each `{}` in its wording stands for the next of its facts."""

    wording: str = ""
    facts: tuple[str | ObjectKey, ...] = ()
    has_advice: bool = False

    @classmethod
    def of(cls, value: object) -> Text:
        """Return a text, or else any value as one fact. A value can have its own `mention`."""
        value = getattr(value, "mention", value)
        if isinstance(value, Text):
            return value
        return Text(_SLOT, (value if isinstance(value, ObjectKey) else str(value),))

    def __str__(self) -> str:
        return self._fill(map(str, self.facts))

    def __add__(self, other: Text) -> Text:
        has_advice = self.has_advice or other.has_advice
        return Text(self.wording + other.wording, self.facts + other.facts, has_advice)

    @property
    def styled(self) -> str:
        """The sentence for a report, with the names of its objects in backticks."""
        return self._fill(fact if isinstance(fact, str) else fact.styled for fact in self.facts)

    def advise(self, advice: Template) -> Text:
        """Append a sentence with the fix, which replaces the general advice of a `Reason`."""
        return self + Text(". ", has_advice=True) + compose(advice)

    def split_advice(self) -> tuple[Text, Text]:
        """Return the observation, and the sentences that `advise` has appended."""
        if not self.has_advice or ". " not in self.wording:
            return self, Text()
        observation, _, advice = self.wording.partition(". ")
        count = observation.count(_SLOT)
        return Text(observation, self.facts[:count]), Text(advice, self.facts[count:])

    def substitute(self, replacements: Mapping[str | ObjectKey, str | ObjectKey]) -> Text:
        """Return the text with some of its facts replaced."""
        facts = tuple(replacements.get(fact, fact) for fact in self.facts)
        return Text(self.wording, facts, self.has_advice)

    def masked(self, mask: Mask) -> Text:
        """Mask the facts. If only the whole sentence reveals a secret, it becomes one fact."""
        whole = mask(str(self))
        if whole == str(self):
            return self

        facts = (mask(fact) if isinstance(fact, str) else fact.masked(mask) for fact in self.facts)
        text = Text(self.wording, tuple(facts), self.has_advice)
        return text if str(text) == whole else Text(_SLOT, (whole,), self.has_advice)

    def _fill(self, values: Iterable[str]) -> str:
        pairs = zip_longest(self.wording.split(_SLOT), values, fillvalue="")
        return "".join(words + value for words, value in pairs)


def compose(sentence: Template) -> Text:
    """Return a text with a fact for each interpolation. One that is a text keeps its structure."""
    text = Text()
    for part in sentence:
        if isinstance(part, str):
            if _SLOT in part:
                raise ValueError(f"pass {_SLOT} as a fact, and not in the wording {part!r}")
            text += Text(part)
        elif part.conversion or part.format_spec:
            raise ValueError(f"format {part.expression} before it becomes a fact")
        else:
            text += Text.of(part.value)
    return text


def join_facts(facts: Sequence[object], limit: int = 3, separator: LiteralString = ", ") -> Text:
    """Join the first `limit` facts and count the others.

    >>> str(join_facts(["eu-1", "eu-2", "us-1", "us-2"], limit=2))
    'eu-1, eu-2 and 2 more'
    """
    text = Text()
    for index, fact in enumerate(facts[:limit]):
        text += Text(separator if index else "") + Text.of(fact)
    return compose(t"{text} and {len(facts) - limit} more") if len(facts) > limit else text
