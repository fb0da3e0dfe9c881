"""Find and describe the container images that an update replaces."""

import re
from collections.abc import Iterable, Iterator

from foretell.model.results.change import Action, Effect, ResourceChange
from foretell.model.results.impact import changes_image
from foretell.text.wording import fit_name, shorten

_FINAL_INDEX = re.compile(r"\[\d{1,9}\]$")
"""The list index at the end of a field path such as `args[2]`."""
_IMAGE_OPTION = re.compile(r"(--[\w.-]+)=([\w-]+\.[\w.-]+/[\w./-]+:[\w.@:-]+)")
"""An argument with an image for an operator to run: `--reloader=quay.io/a/reloader:v1`."""
_ENDS_WITH_HASH = re.compile(r".{0,23}?[0-9a-f]{40}(?:[0-9a-f]{24})?")
"""A commit or digest, of which `_HASH_VERSION_LENGTH` keeps at least seven digits."""
_HASH_VERSION_LENGTH = 30
_MAX_VERSION_LENGTH = 80


def list_new_images(change: ResourceChange) -> Iterator[str]:
    """Describe each image that an update replaces, such as `prometheus v3.8.0 → v3.14.0`."""
    return (describe_image_change(*images) for images in list_image_changes(change))


def list_image_changes(change: ResourceChange) -> Iterator[tuple[str, str]]:
    """Yield `(old, new)` for each replaced image, in image fields and in command-line options."""
    is_changed_hook = change.hook_phases and change.action is Action.MODIFY and change.is_applied
    if not (change.effect is Effect.UPDATED or is_changed_hook):
        return

    for field in filter(changes_image, change.fields):
        yield field.old, field.new

    # Pair options by name: one that also moves within `args` appears as two field changes, a
    # deletion and an addition.
    old_images = _find_image_options((field.path, field.old) for field in change.fields)
    new_images = _find_image_options((field.path, field.new) for field in change.fields)
    for option, image in new_images.items():
        if option in old_images and old_images[option] != image:
            yield old_images[option], image


def _find_image_options(fields: Iterable[tuple[str, object]]) -> dict[tuple[str, str], str]:
    """Return the images in command-line options, keyed by the list's path and the option.

    >>> _find_image_options([("args[2]", "--sidecar=quay.io/a/proxy:v1")])
    {('args', '--sidecar'): 'quay.io/a/proxy:v1'}
    """
    images = {}
    for path, value in fields:
        if not _FINAL_INDEX.search(path):
            continue
        if match := _IMAGE_OPTION.fullmatch(str(value)):
            option, image = match.groups()
            list_path = _FINAL_INDEX.sub("", path)
            images[list_path, option] = image
    return images


def describe_image_change(old: str, new: str, known_name: str | None = None) -> str:
    """Describe a new image briefly, or in full if the short form would hide the difference.

    Its name is omitted if it's `known_name`.

    >>> describe_image_change("a.io/web:1", "a.io/web:2")
    'web 1 → 2'
    >>> describe_image_change("a.io/web:1@sha256:0a", "a.io/web:1@sha256:1b")
    'web:1 sha256:0a → sha256:1b'
    >>> describe_image_change("a.io/web:1", "b.io/web:2")
    'a.io/web:1 → b.io/web:2'
    """
    reference, _, old_digest = old.partition("@")
    changes_only_digest = old_digest and new.startswith(f"{reference}@")
    if changes_only_digest:
        old_name = new_name = reference.rpartition("/")[2]
        old_version = old_digest
        new_version = new.removeprefix(f"{reference}@")
    else:
        old_name, old_version = split_image(old)
        new_name, new_version = split_image(new)
    old_version = _shorten_version(old_version)
    new_version = _shorten_version(new_version)

    changes_registry_path = old.rpartition("/")[0] != new.rpartition("/")[0]
    if old_version == new_version or changes_registry_path:
        return f"{old} → {new}"
    if new_name == old_name == known_name:
        return f"{old_version} → {new_version}"
    if new_name == old_name:
        return f"{new_name} {old_version} → {new_version}"
    return f"{old_name} {old_version} → {new_name} {new_version}"


def _shorten_version(version: str) -> str:
    """The start of a hash identifies it, but other versions often differ only at their end."""
    if _ENDS_WITH_HASH.fullmatch(version):
        return shorten(version, _HASH_VERSION_LENGTH)
    return fit_name(version, _MAX_VERSION_LENGTH)


def split_image(image: str) -> tuple[str, str]:
    """Split `quay.io/acme/web:v1` into `web` and `v1`. Without a tag, use the digest."""
    repository, _, digest = image.partition("@")
    name, _, tag = repository.rpartition("/")[2].partition(":")
    return name, tag or digest or "latest"
