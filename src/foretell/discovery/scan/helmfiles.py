"""Find the helmfiles that are deployed, and their environments.

    web/helmfile.yaml        a *root*, because no other helmfile includes it
    web/envs.yaml            included by `bases: [envs.yaml]`, and declares the environments
    web/db/helmfile.yaml     included by `helmfiles: [db/helmfile.yaml]`

A helmfile can be a Go template, which isn't valid YAML. So its text is searched, and not parsed.
"""

import posixpath
import re
from collections.abc import Iterable, Iterator
from functools import partial

from foretell.discovery.names import PathNames, read_names
from foretell.discovery.scan.references import find_helmfile_paths, simplify
from foretell.kubernetes.sources.files.both_revisions import RepositoryFiles, RevisionIndex
from foretell.text.paths import find_reachable, join

DEFAULT_ENVIRONMENT = "default"
# `helmfile.yaml`, `helmfile-prod.yaml.gotmpl` or `helmfile.d/web.yaml`.
_HELMFILE_PATH = re.compile(r"(^|/)helmfile[^/]*(/[^/]+)?\.ya?ml(\.gotmpl)?$")
_RELEASES_KEY = re.compile(r"(?m)^(releases|helmfiles|bases):")
_INDENTED_KEY = re.compile(r"(?m)^( ++)[\"']?(\w[\w.-]*+)[\"']?:")
_BRACE_OR_KEY = re.compile(r"[{}]|(?<![\w.-])(\w[\w.-]*+)[\"']?:")
# A line such as `{{ end }}`, after `simplify` has replaced the expression with `*`.
_TEMPLATE_LINE = re.compile(r"(?m)^[ *]++$")
_DIRECTORY = "helmfile.d"


class Helmfiles:
    """The helmfiles of all revisions, given the files for which `is_helmfile` is true.

    Attributes:
        roots: The files and `helmfile.d` directories that no other helmfile includes.
        paths: For each helmfile or included file, globs for its charts, values and manifests.
    """

    def __init__(self, files: RepositoryFiles, helmfiles: Iterable[str]) -> None:
        self._files = files
        # Each helmfile's parts are the file itself, and all that it includes at any depth.
        self._parts = {path: find_reachable(path, self._list_includes) for path in helmfiles}
        included = {part for path, parts in self._parts.items() for part in parts - {path}}
        self.roots = sorted({_find_root(path) for path in self._parts if path not in included})
        self.paths = self._index_path_patterns()

    def list_environments(self, root: str) -> dict[RevisionIndex, list[str]]:
        """Return the environments of a root in each revision (`BASE`, `HEAD`) that has it."""
        helmfiles = [file for file in self._list_yaml_files(root) if file in self._parts]
        parts = {part for file in helmfiles for part in self._parts[file]}

        declared: dict[RevisionIndex, set[str]] = {}
        for revision in self._files.list_revisions(root):
            texts = map(self._files.revisions[revision].read_text, parts)
            declared[revision] = {name for text in texts for name in _read_environments(text)}

        # helmfile deploys a file without environments only in `default`, even if its neighbors in
        # `helmfile.d` have some. Add `default` to all revisions, or else a pull request that
        # declares the first environment would seem to delete it.
        always_has_environments = all(declared.values()) and all(
            _list_sections("environments|bases", self._files.read(file)) for file in helmfiles
        )
        if not always_has_environments:
            for names in declared.values():
                names.add(DEFAULT_ENVIRONMENT)
        return {revision: sorted(names) for revision, names in declared.items()}

    def _index_path_patterns(self) -> dict[str, list[str]]:
        # Paths are relative to their own file, or to any file that includes it through `bases:`.
        starts_by_file: dict[str, set[str]] = {}
        for part in sorted(set[str]().union(*self._parts.values())):
            for file in find_reachable(part, partial(self._list_includes, keys="bases")):
                starts_by_file.setdefault(file, set()).add(posixpath.dirname(part))

        paths = {}
        for file, starts in starts_by_file.items():
            patterns = find_helmfile_paths(self._files.read(file))
            paths[file] = [join(start, pattern) for start in starts for pattern in patterns]
        return paths

    def _list_includes(self, file: str, keys: str = "bases|helmfiles") -> Iterator[str]:
        text = "\n".join(_list_sections(keys, self._files.read(file)))
        for pattern in find_helmfile_paths(text):
            for path in self._files.find(join(posixpath.dirname(file), pattern)):
                yield from self._list_yaml_files(path)

    def _list_yaml_files(self, file_or_directory: str) -> list[str]:
        paths = (file_or_directory, *self._files.list_children(file_or_directory))
        suffixes = (".yaml", ".yml", ".gotmpl")
        return [file for file in paths if file in self._files.files and file.endswith(suffixes)]


def is_helmfile(path: str, text: str) -> bool:
    """Return whether a file is a helmfile, going by its name and its top-level keys."""
    if _HELMFILE_PATH.search(path):
        return bool(_RELEASES_KEY.search(text))
    if not path.endswith((".yaml", ".yml", ".yaml.gotmpl")) or "values" in posixpath.basename(path):
        return False

    # With a name such as `clusters/eu.yaml`, a `releases` key alone isn't enough evidence.
    text = f"\n{text}"
    has_settings = "\nhelmDefaults:" in text or "\nrepositories:" in text
    return has_settings and "\nreleases:" in text and " chart:" in text


def read_helmfile_names(root: str) -> PathNames:
    """Return the names in a root's path, ignoring the word `helmfile`.

    >>> read_helmfile_names("web/helmfile-prod.yaml")
    PathNames(deployment='web', environment='prod', cluster='')
    """
    path = re.sub(r"\.ya?ml(\.gotmpl)?$", "", root)
    names = (re.sub(r"^helmfiles?(\.d$|[-_.]|$)", "", name) for name in path.split("/"))
    return read_names("/".join(filter(None, names)))


def _find_root(file: str) -> str:
    directory = posixpath.dirname(file)
    return directory if posixpath.basename(directory) == _DIRECTORY else file


def _list_sections(keys: str, text: str) -> list[str]:
    r"""Return the text under each top-level key that matches the regular expression `keys`.

    >>> _list_sections("bases", "bases:\n- envs.yaml\nreleases: []")
    ['\n- envs.yaml']
    """
    inner_line = r"\n(?!\w|---).*+"  # starts neither a top-level key nor a document
    return re.findall(rf"(?m)^(?:{keys}):(.*+(?>{inner_line})*+)", text)


def _read_environments(helmfile: str) -> Iterator[str]:
    text = _TEMPLATE_LINE.sub("", simplify(helmfile))
    for section in _list_sections("environments", text):
        yield from _list_outer_keys(section)


def _list_outer_keys(section: str) -> Iterator[str]:
    r"""Yield the outermost keys of a YAML map in flow or block style.

    >>> list(_list_outer_keys("{prod: {values: [a]}, dev: {}}"))
    ['prod', 'dev']
    >>> list(_list_outer_keys("\n  prod:\n    values: [a]"))
    ['prod']
    """
    if section.lstrip().startswith("{"):
        depth = 0
        for token in _BRACE_OR_KEY.finditer(section):
            if token[0] == "{":
                depth += 1
            elif token[0] == "}":
                depth -= 1
            elif depth == 1:
                yield token[1]
    elif first_line := re.search(r"\n( ++)\S", section):
        outer_indent = first_line[1]
        yield from (key for indent, key in _INDENTED_KEY.findall(section) if indent == outer_indent)
