"""Guess the environments of a chart from its values files."""

import posixpath
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence

from foretell.discovery.ambiguities import Ambiguity
from foretell.discovery.layout import RepositoryLayout, is_skipped
from foretell.discovery.names import (
    is_generic,
    is_in_environments_directory,
    is_shared,
    is_stage,
    read_chart_name,
    read_values_environment,
)
from foretell.discovery.references import find_words
from foretell.kubernetes.sources.files import RepositoryFiles, RevisionTree
from foretell.text.paths import list_parents

_STANDARD_CHART_FILE = re.compile(
    r"(templates|charts|ci|crds)/.*|(Chart|kustomization|values|requirements)\.ya?ml"
)
_NOT_AN_ENVIRONMENT = re.compile(r"|values|example|sample|schema|template")


def find_values_files(layout: RepositoryLayout, charts: Sequence[str]) -> dict[str, list[str]]:
    """Return the files that may have values for each of the charts."""
    charts_by_name = defaultdict(list)
    for chart in charts:
        charts_by_name[read_chart_name(chart)].append(chart)
    files_by_chart: dict[str, list[str]] = {chart: [] for chart in charts}
    for file in layout.data_files:
        parent = layout.find_chart(file)
        if parent is not None:
            owners = (
                [parent] if parent in files_by_chart and _is_values_file_in(parent, file) else []
            )
        elif is_skipped(file) or any(map(layout.is_package, list_parents(file))):
            continue
        elif len(charts) == 1 and _may_be_for_only_chart(file, charts[0]):
            owners = list(charts)
        else:
            # `web/config/prod.yaml` is for the application, and `deploy/web/prod.yaml` for Helm.
            names = set(posixpath.splitext(file)[0].split("/"))
            is_for_helm = "values" in file or any(map(is_generic, names - {"apps"}))
            owners = [
                chart for name in names for chart in charts_by_name.get(name, ()) if is_for_helm
            ]
        for owner in owners:
            files_by_chart[owner].append(file)
    return files_by_chart


def _may_be_for_only_chart(file: str, chart: str) -> bool:
    """The word in a name such as `expected_values.yml` counts only among deployment files."""
    *directories, name = file.split("/")
    if name.startswith("values") or is_in_environments_directory(file):
        return True
    is_near = directories[:1] in ([], chart.split("/")[:1]) or is_generic(directories[0])
    return "values" in file and (
        is_near or any("values" in directory for directory in directories[:2])
    )


def _is_values_file_in(chart: str, file: str) -> bool:
    path = file.removeprefix(f"{chart}/")
    if _STANDARD_CHART_FILE.fullmatch(path) or is_skipped(path):
        return False
    return "values" in path or bool(read_values_environment(path))


class EnvironmentFiles:
    """The values files of the chart `owner`, by environment."""

    def __init__(
        self,
        files: RepositoryFiles,
        owner: str,
        candidates: Sequence[str],
    ) -> None:
        self._files, self._owner = files, owner
        self._candidates = candidates
        names = {file: self._read_name(file) for file in candidates}
        names = {
            file: name for file, name in names.items() if not _NOT_AN_ENVIRONMENT.fullmatch(name)
        }
        # If an environment has several files, use the one that is named like those of the others.
        patterns = {file: file.rpartition(name)[::2] for file, name in names.items()}
        counts = Counter(patterns.values())
        ranked = sorted(names, key=lambda file: (-counts[patterns[file]], "values" not in file))
        self._names = {file: names[file] for file in ranked}
        self.ambiguities: list[Ambiguity] = []
        self._layers = [file for file in ranked if self._is_layer(file)]
        self._layers.sort(key=lambda file: (not is_shared(names[file]), names[file]))
        self.ambiguities += self._ask_about_other_files()

    def _read_name(self, file: str) -> str:
        name = read_values_environment(file.removeprefix(f"{self._owner}/"))
        stem = posixpath.splitext(posixpath.basename(file))[0]
        return name or (stem if is_shared(stem) else "")

    def _is_layer(self, file: str) -> bool:
        """Return whether other environments load this file before their own. Asks if unsure."""
        name = self._names[file]
        others = sorted({other for other in self._names.values() if _may_load(other, name)})
        if not others or self._names_itself_like_the_others(file):
            return False
        # `base` is also a name for a site, but hardly next to `staging` and `prod`.
        guess = is_shared(name) and (name != "base" or any(map(is_stage, others)))
        text = (
            f"Do other environments of {self._owner or 'the chart'}, such as {others[0]}, also "
            f"load {file}? The guess is {'yes' if guess else 'no'}."
        )
        self.ambiguities.append(Ambiguity(text, (file,), source=self._owner))
        return guess

    def _names_itself_like_the_others(self, file: str) -> bool:
        """Return whether each file has its own name as a value, as in `site: base`."""
        others = [other for other, name in self._names.items() if not is_shared(name)]
        return all(
            self._names[path] in find_words(self._files.read(path)) for path in (file, *others[:2])
        )

    def _ask_about_other_files(self) -> Iterator[Ambiguity]:
        used = {
            file
            for revision in self._files.revisions
            for files in self.list_files(revision).values()
            for file in files
        }
        owner = self._owner or "the chart"
        for file in self._candidates:
            if file not in used:
                text = f"Do you deploy {owner} with {file}? The guess is no."
                yield Ambiguity(text, (file,), source=self._owner)
            elif not self._is_clearly_related(file):
                text = f"Does {file} have values for {owner}? The guess is yes."
                yield Ambiguity(text, (file,), source=self._owner)

    def _is_clearly_related(self, file: str) -> bool:
        is_inside = file.startswith(f"{self._owner}/")
        return is_inside or "values" in file or read_chart_name(self._owner) in file.split("/")

    def list_files(self, revision: RevisionTree) -> dict[str, tuple[str, ...]]:
        """Return the files that each environment loads in a revision, in order."""
        layers = [file for file in self._layers if file in revision.files]
        files_by_environment: dict[str, tuple[str, ...]] = {}
        for file, name in self._names.items():
            if file in revision.files and not (file in layers and is_shared(name)):
                shared = (layer for layer in layers if _may_load(name, self._names[layer]))
                files_by_environment.setdefault(name, (*shared, file))
        return files_by_environment


def _may_load(environment: str, name: str) -> bool:
    """Return whether an environment may load the file of `name`, as `prod-eu` may load `prod`."""
    return environment != name and (is_shared(name) or environment.startswith(f"{name}-"))
