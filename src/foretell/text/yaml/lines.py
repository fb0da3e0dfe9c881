"""Find the line of a Kubernetes object's field in the file that defines it."""

from collections.abc import Sequence
from typing import NamedTuple

from foretell.text.nested import get_field
from foretell.text.yaml.documents import ParseError, PositionedScalar, YamlLimits
from foretell.text.yaml.parser import parse_yaml


class ManifestLines:
    """The objects of a YAML file. A file that isn't YAML, such as a template, has none."""

    def __init__(self, text: str) -> None:
        self._text = text
        try:
            documents = list(parse_yaml(text, YamlLimits(), with_positions=True))
        except ParseError:
            documents = []
        self._objects = [doc.value for doc in documents if isinstance(doc.value, dict)]

    def find(self, kind: str, name: str, steps: Sequence[str]) -> int | None:
        r"""Return the line of a field, from 1, or None unless exactly one object matches.

        A step is a key, or the name or index of a list element. For a missing field, the result is
        the line of its closest parent, or else of `kind`.

        >>> lines = ManifestLines("kind: Pod\nspec:\n  containers:\n  - name: app\n")
        >>> lines.find("Pod", "web", ["spec", "containers", "app", "image"])
        4
        """
        of_kind = [obj for obj in self._objects if obj.get("kind") == kind]
        named = [obj for obj in of_kind if get_field(obj, "metadata", "name") == name]
        # The only object of its kind matches any name, because Kustomize may rename it.
        candidates = named or of_kind
        if len(candidates) != 1:
            return None

        value: object = candidates[0]
        offset = candidates[0]["kind"].start
        for step in steps:
            child = _find_child(value, step)
            if child is None:
                break
            value = child.value
            if isinstance(child.first_node, PositionedScalar):  # only scalars have a position
                offset = child.first_node.start
        return self._text.count("\n", 0, offset) + 1


class _Child(NamedTuple):
    """A map entry or list element. `first_node` is the key that it starts with, or else itself."""

    value: object
    first_node: object


def _find_child(parent: object, step: str) -> _Child | None:
    if isinstance(parent, dict):
        for key, value in parent.items():  # a lookup wouldn't return the key with its position
            if key == step:
                return _Child(value, first_node=key)
    elif isinstance(parent, list):
        for index, element in enumerate(parent):
            if step in (str(index), get_field(element, "name")):
                has_keys = isinstance(element, dict) and element
                return _Child(element, first_node=next(iter(element)) if has_keys else element)
    return None
