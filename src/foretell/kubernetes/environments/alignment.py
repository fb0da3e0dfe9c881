"""Hide the differences between two objects that are only the names of their environments.

The old object gets the new one's text wherever both are equal without those names:

    old                      new                 aligned old
    host: api.stg.acme.io    host: api.acme.io   host: api.acme.io
    bucket: stg-logs         bucket: prod-data   bucket: stg-logs

A line with a secret stays as it is. Otherwise, the report would hide that two passwords differ, and
reveal how they're related.
"""

from collections.abc import Callable, Mapping
from typing import Any

from foretell.kubernetes.environments.names import Erasers
from foretell.kubernetes.objects.identity import KubeObject
from foretell.secrets.masking import Secrets
from foretell.text.exact_json import dumps
from foretell.text.nested import get_at, get_field, is_equal


class Aligner:
    """Aligns the objects of two sides, and counts the hidden differences.

    Args:
        generated_names: Maps Kustomize's names with a hash, which follows from the content, to
            their counterparts.
    """

    def __init__(
        self, erasers: Erasers, secrets: Secrets, generated_names: Mapping[str, str]
    ) -> None:
        self._erase_old, self._erase_new = (eraser.erase for eraser in erasers)
        self._mask = secrets.mask_manifest
        self._generated_names = generated_names
        self.hidden = 0

    def align(self, old: KubeObject, new: KubeObject) -> KubeObject:
        """Return the old object without the differences to hide."""
        if is_equal(old, new):
            return old
        aligned: KubeObject = self._align(old, new, self._mask(old), self._mask(new))
        return aligned

    def _align(self, old: Any, new: Any, masked_old: Any, masked_new: Any) -> Any:
        if not (type(old) is type(new) is type(masked_old) is type(masked_new)) or old == new:
            return old
        if isinstance(old, str):
            return self._align_text(old, new, masked_old, masked_new)
        if not isinstance(old, dict | list):
            return old

        def align_child(key: Any, other: Any) -> Any:
            if other is None or (key == "image" and _has_other_tag(old[key], new[other])):
                return old[key]
            masked = get_at(masked_old, (key,)), get_at(masked_new, (other,))
            return self._align(old[key], new[other], *masked)

        if isinstance(old, list):
            counterparts = self._pair_items(old, new)
            return [align_child(index, counterparts.get(index)) for index in range(len(old))]

        # A key that is missing from the masked map has a secret.
        only_old = [key for key in old if key not in new and key in masked_old]
        only_new = [key for key in new if key not in old and key in masked_new]
        renamed = self._pair_texts(only_old, only_new)
        self.hidden += len(renamed)
        keys = {key: renamed.get(key, key) for key in old}
        return {to: align_child(key, to if to in new else None) for key, to in keys.items()}

    def _align_text(self, old: str, new: str, masked_old: str, masked_new: str) -> str:
        if self._generated_names.get(old) == new:
            self.hidden += 1
            return new

        old_lines, new_lines = old.split("\n"), new.split("\n")
        readable_old = set(masked_old.split("\n")).difference(new_lines)
        readable_new = set(masked_new.split("\n")).difference(old_lines)
        replaced = self._pair_texts(
            [line for line in old_lines if line in readable_old],
            [line for line in new_lines if line in readable_new],
        )
        self.hidden += len(replaced)
        return "\n".join(replaced.get(line, line) for line in old_lines)

    def _pair_texts(self, old: list[str], new: list[str]) -> dict[str, str]:
        """Pair each text at most once. A name and an empty text differ in more than the name."""
        by_erased = {self._erase_new(text): text for text in new if text}
        texts = filter(None, dict.fromkeys(old))
        pairs = ((text, by_erased.pop(self._erase_old(text), None)) for text in texts)
        return {text: other for text, other in pairs if other is not None}

    def _pair_items(self, old: list[Any], new: list[Any]) -> dict[int, int]:
        """Pair the indexes of two lists by content, then by `name`, and then in their order."""
        pairs: dict[int, int] = {}
        describers: tuple[Callable[[Any], str | None], ...] = (dumps, _read_name, lambda item: "")
        for describe in describers:
            taken = set(pairs.values())
            candidates: dict[str, list[int]] = {}
            for index in reversed(range(len(new))):
                if index not in taken and (key := describe(new[index])) is not None:
                    candidates.setdefault(self._erase_new(key), []).append(index)
            for index, item in enumerate(old):
                key = None if index in pairs else describe(item)
                if key is not None and (matches := candidates.get(self._erase_old(key))):
                    pairs[index] = matches.pop()
        return pairs


def _has_other_tag(old: object, new: object) -> bool:
    """`web:1-stg` and `web:1` are different builds."""
    tags = {
        image.rpartition(":")[2] for image in (old, new) if isinstance(image, str) and ":" in image
    }
    return len(tags) > 1


def _read_name(item: object) -> str | None:
    name = get_field(item, "name")
    return name if isinstance(name, str) else None
