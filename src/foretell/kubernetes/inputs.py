"""Find out, without rendering a source, which files it reads and which objects it may define.

Most commits affect one of hundreds of sources, and rendering all would take minutes. Two cheap
tests let a plan skip the rest:

- `InputFinder.run` prepares a render without helm, kustomize or a network, and records the paths
  that it reads. `overlays/prod` reads `base/deployment.yaml`, so an edit of that file affects it.
- `InputFinder.select` searches those files for words. A source without the words `web` and `db` is
  assumed not to define or use the Service `web-db`.

The files come from a pull request, so both run in the sandbox, a child process.
"""

import asyncio
import re
from collections.abc import Callable, Iterable, Mapping
from functools import cache, cached_property, lru_cache
from pathlib import Path

from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.file_search import (
    Extractor,
    SearchableCheckout,
    join_words,
    pad_word,
    split_words,
)
from foretell.system.ids import new_id
from foretell.system.isolation.sandbox import Isolation
from foretell.system.memory_cache import ContentCache
from foretell.system.reads import Changes, Reads
from foretell.system.tree import scan_entries

GIT_CRYPT_HEADER = b"\0GITCRYPT\0"

_MAX_CACHED_STEPS = 20_000
_MAX_CACHED_BYTES = 64 * 1024**2
_BYTES_PER_PATH = 64
"""The memory that one entry of a set needs. Sets share the paths themselves."""


class Inputs(Frozen):
    """The inputs of a source in one revision. Paths are relative to the repository.

    Attributes:
        paths: The files, directories and links that it uses, or needs but doesn't find.
        searched: The directories in which it also looked for other entries.
        settings: The inputs that aren't files, such as inline Helm values, as text.
        has_remote_charts: It also reads a remote chart, whose content is unknown here.
        has_remote_files: The same for other remote files.
        watched: Files and directories whose change affects it, although it doesn't read them.
        loaded: Files of its chart that no template refers to. Their change affects it only if it
            may use `.Files`, or if its renders differ.
        excluded: Files and directories that it finds, but leaves out on purpose.
        includes_charts: `paths` includes the local charts of its HelmReleases, which are unchanged.
    """

    paths: frozenset[str] = frozenset()
    searched: frozenset[str] = frozenset()
    settings: NoRepr[str] = ""
    has_remote_charts: bool = False
    has_remote_files: bool = False
    watched: frozenset[str] = frozenset()
    loaded: frozenset[str] = frozenset()
    excluded: frozenset[str] = frozenset()
    includes_charts: bool = False

    def __or__(self, other: Inputs) -> Inputs:
        return Inputs(
            paths=_unite(self.paths, other.paths),
            searched=_unite(self.searched, other.searched),
            settings=self.settings + other.settings,
            has_remote_charts=self.has_remote_charts or other.has_remote_charts,
            has_remote_files=self.has_remote_files or other.has_remote_files,
            watched=self.watched | other.watched,
            loaded=self.loaded | other.loaded,
            excluded=self.excluded | other.excluded,
            includes_charts=self.includes_charts or other.includes_charts,
        )

    def estimate_bytes(self) -> int:
        """Return the size of the paths and the settings."""
        return _BYTES_PER_PATH * (len(self.paths) + len(self.searched)) + len(self.settings)

    def are_changed_by(self, changes: Changes) -> bool:
        """Return whether one of the inputs differs between the revisions."""
        is_watched = any(
            path in changes.files or path in changes.directories
            for path in self.watched | self.loaded
        )
        return is_watched or not self.paths.isdisjoint(changes.paths)

    def may_differ(self, changes: Changes) -> bool:
        """Return whether the other revision's inputs may be others, or have other content."""
        return self.are_changed_by(changes) or not self.searched.isdisjoint(changes.directories)


def _unite(first: frozenset[str], second: frozenset[str]) -> frozenset[str]:
    """Return the union, reusing an argument if possible, as a shared set is pickled only once."""
    if second <= first:
        return first
    return second if first <= second else first | second


class InputFinder:
    """Records and caches the inputs of sources, for all targets that compare the same revisions.

    A `step` is a module-level function that runs in the sandbox, with picklable arguments.

    Attributes:
        validates: An API server validates the change, so more sources need to be rendered.
    """

    def __init__(self, changes: Changes, isolation: Isolation, *, validates: bool = False) -> None:
        self.changes = changes
        self.isolation = isolation
        self.validates = validates
        self._id = new_id()
        self._cache = ContentCache(_MAX_CACHED_STEPS, _MAX_CACHED_BYTES)

    @property
    def key_content(self) -> tuple[Changes, bool]:
        return self.changes, self.validates

    async def run[T](self, root: Path, step: Callable[..., T], *args: object) -> tuple[Inputs, T]:
        """Run `step(reads, *args)` in the checkout `root`, and return its inputs and its result."""
        await asyncio.sleep(0)  # otherwise, a loop over cached results would block the worker

        # The base reuses the head's result, unless the step depends on a path that differs.
        changes = self.changes
        if root != changes.head:
            inputs, result = await self.run(changes.head, step, *args)
            if not inputs.may_differ(changes):
                return inputs, result

        return await self.compute(_record_inputs, root, self._id, step, args)

    async def compute[T](self, step: Callable[..., T], *args: object) -> T:
        """Return `step(*args)` without recording inputs."""
        return await self._cache.call(self.isolation.run, step, *args)

    async def select(
        self, root: Path, sources: Mapping[str, Inputs], matches: Callable[[TokenIndex], bool]
    ) -> list[str]:
        """Return the keys of the sources whose words match. `matches` runs in the sandbox."""
        if not sources:
            return []
        return await self.isolation.run(_select_sources, root, self._id, sources, matches)

    async def list_charts(self) -> frozenset[str]:
        """Return each path that may be a chart in the base or the head."""
        return await self.compute(_list_charts, self.changes)

    async def find_files(self, root: Path, paths: Iterable[str]) -> Inputs:
        """Return the inputs that consist of these files, which may not exist."""
        inputs = Inputs()
        for path in paths:
            file_inputs, _ = await self.run(root, Reads.add, path)
            inputs |= file_inputs
        return inputs


class TokenIndex:
    """Searches the files and settings of one source, to predict what its objects may contain."""

    def __init__(self, inputs: Inputs, checkout: SearchableCheckout) -> None:
        self.inputs = inputs
        self._checkout = checkout
        self._extracts: dict[Extractor, frozenset[str]] = {}
        self._has_word = cache(self._find_word)

    @cached_property
    def _settings(self) -> bytes:
        """The settings with line breaks and quotes unescaped, so that embedded YAML matches."""
        return self.inputs.settings.replace("\\n", "\n").replace('\\"', '"').encode()

    @cached_property
    def _words_of_settings(self) -> bytes:
        return join_words(self._settings)

    def without(self, paths: frozenset[str]) -> TokenIndex:
        """Return an index that searches none of these files."""
        return TokenIndex(replace(self.inputs, paths=self.inputs.paths - paths), self._checkout)

    def mentions(self, *names: str) -> bool:
        """Return whether each word of `names` occurs somewhere: `web` and `db` for `web-db`."""
        return all(map(self._has_word, split_words(" ".join(names))))

    def _find_word(self, word: bytes) -> bool:
        is_in_settings = pad_word(word) in self._words_of_settings
        return is_in_settings or self._checkout.search(self.inputs.paths, word)

    def has_match(self, pattern: re.Pattern[bytes], file_names: tuple[str, ...] = ()) -> bool:
        """Search the settings and the files. `file_names` limits the files to these endings."""
        paths = self.inputs.paths
        if file_names:
            paths = self._checkout.select_by_name(paths, file_names)
        return bool(pattern.search(self._settings)) or self._checkout.search(paths, pattern)

    def extract(self, find: Extractor) -> frozenset[str]:
        """Return the union of the results of `find` for the settings and for each file."""
        if find not in self._extracts:
            in_files = (self._checkout.extract(path, find) for path in self.inputs.paths)
            self._extracts[find] = find(self._settings).union(*in_files)
        return self._extracts[find]


def _list_charts(changes: Changes) -> frozenset[str]:
    """Return the chart directories and archives: `charts/web` for `charts/web/Chart.yaml`.

    Links, submodules and deleted files count too, because they may stand for a chart.
    """
    charts = set()
    entries = dict.fromkeys(changes.files, False) | dict(scan_entries(changes.head, ""))
    for path, is_file in entries.items():
        directory, _, name = path.rpartition("/")
        if name == "Chart.yaml":
            charts.add(directory)
        elif name.endswith((".tgz", ".gz")) or not is_file:
            charts.add(path)
    return frozenset(charts)


@lru_cache(maxsize=4)
def _open_checkout(root: Path, finder_id: str) -> SearchableCheckout:
    """Return the checkout that all steps of one finder share in this sandbox process.

    `finder_id` is only a cache key. It keeps a later finder from getting stale file contents.
    """
    return SearchableCheckout(root.resolve())


def _record_inputs[T](
    root: Path, finder_id: str, step: Callable[..., T], args: Iterable[object]
) -> tuple[Inputs, T]:
    reads = Reads(_open_checkout(root, finder_id))
    result = step(reads, *args)
    inputs = Inputs(
        frozenset(reads.paths), frozenset(reads.searched), excluded=frozenset(reads.excluded)
    )
    return inputs, result


def _select_sources(
    root: Path, finder_id: str, sources: Mapping[str, Inputs], matches: Callable[[TokenIndex], bool]
) -> list[str]:
    checkout = _open_checkout(root, finder_id)
    return [key for key, inputs in sources.items() if matches(TokenIndex(inputs, checkout))]
