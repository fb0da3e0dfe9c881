"""Find and describe the container images that an update replaces."""

import re
from collections.abc import Iterable, Iterator
from typing import Any

from foretell.model.change import Action, Effect, ResourceChange
from foretell.model.impact import changes_image
from foretell.text.diff.fields import FieldChange
from foretell.text.wording import shorten

FINAL_INDEX = re.compile(r"\[\d{1,9}\]$")
_IMAGE_OPTION = re.compile(r"(--[\w.-]+)=([\w-]+\.[\w.-]+/[\w./-]+:[\w.@:-]+)")
"""An argument that tells an operator which image to run: `--reloader=quay.io/a/reloader:v1`."""
_MAX_VERSION_LENGTH = 30


def list_new_images(change: ResourceChange) -> Iterator[str]:
    """Describe each image that an update replaces, such as `prometheus v3.8.0 → v3.14.0`."""
    return (describe_image_change(*images) for images in list_image_changes(change))


def list_image_changes(change: ResourceChange) -> Iterator[tuple[str, str]]:
    """Yield each image that an update replaces, and the new one."""
    is_changed_hook = change.hook_phases and change.action is Action.MODIFY and change.is_applied
    if not (change.effect is Effect.UPDATED or is_changed_hook):
        return
    for field in filter(changes_image, change.fields):
        yield field.old, field.new
    # An option that also moves within its list is one deleted and one added element.
    old_images = _find_image_options((field, field.old) for field in change.fields)
    new_images = _find_image_options((field, field.new) for field in change.fields)
    for option, image in new_images.items():
        if old_images.get(option, image) != image:
            yield old_images[option], image


def _find_image_options(values: Iterable[tuple[FieldChange, Any]]) -> dict[tuple[str, str], str]:
    """Return the images in command-line options, by the path of their list and the option."""
    return {
        (FINAL_INDEX.sub("", field.path), match[1]): match[2]
        for field, value in values
        if FINAL_INDEX.search(field.path) and (match := _IMAGE_OPTION.fullmatch(str(value)))
    }


def describe_image_change(before: str, after: str) -> str:
    """Return a short form such as `prometheus v3.8.0 → v3.14.0`.

    If only the digest differs, show that: `web:v1 sha256:0a1b… → sha256:2c3d…`. Return both
    references in full if the registry or path differs, or if the short forms are equal.
    """
    (old_name, old_version), (new_name, new_version) = split_image(before), split_image(after)
    old_version = shorten(old_version, _MAX_VERSION_LENGTH)
    new_version = shorten(new_version, _MAX_VERSION_LENGTH)
    reference, _, old_digest = before.partition("@")
    if old_digest and after.startswith(f"{reference}@"):
        old_name = new_name = reference.rpartition("/")[2]
        digests = old_digest, after.partition("@")[2]
        old_version, new_version = (shorten(text, _MAX_VERSION_LENGTH) for text in digests)
    if old_version == new_version or before.rpartition("/")[0] != after.rpartition("/")[0]:
        return f"{before} → {after}"
    if new_name == old_name:
        return f"{new_name} {old_version} → {new_version}"
    return f"{old_name} {old_version} → {new_name} {new_version}"


def split_image(image: str) -> tuple[str, str]:
    """Split `quay.io/acme/web:v1` into `web` and `v1`. Without a tag, use the digest."""
    repository, _, digest = image.partition("@")
    name, _, tag = repository.rpartition("/")[2].partition(":")
    return name, tag or digest or "latest"
