"""Find the helmfiles that are deployed, and their environments, without evaluating them."""

import posixpath
import re
from collections.abc import Callable, Iterator

from foretell.discovery.names import PathNames, read_names
from foretell.discovery.references import find_helmfile_paths, simplify
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.text.paths import join

DEFAULT_ENVIRONMENT = "default"
_PATH = re.compile(r"(^|/)helmfile[^/]*(/[^/]+)?\.ya?ml(\.gotmpl)?$")
_RELEASES_KEY = re.compile(r"(?m)^(releases|helmfiles|bases):")
_KEY = re.compile(r"(?m)^( ++)[\"']?(\w[\w.-]*+)[\"']?:")
_FLOW_TOKEN = re.compile(r"[{}]|(?<![\w.-])(\w[\w.-]*+)[\"']?:")
_TEMPLATE_LINE = re.compile(r"(?m)^[ *]++$")
_DIRECTORY = "helmfile.d"


class Helmfiles:
    """The helmfiles of all revisions.

    `paths` has the patterns of the charts, values and manifests of each. `roots` are the files and
    `helmfile.d` directories that no other helmfile includes.
    """

    def __init__(self, files: RepositoryFiles, is_skipped: Callable[[str], bool]) -> None:
        self._files = files
        candidates = [path for path in sorted(files.files) if _is_helmfile(path, files)]
        self._parts = {path: self._find_parts(path) for path in candidates if not is_skipped(path)}
        included = {part for path, parts in self._parts.items() for part in parts - {path}}
        self.roots = sorted({_find_root(path) for path in self._parts if path not in included})
        self.paths = {
            file: [
                join(posixpath.dirname(start), pattern)
                for start in {path, file}  # the paths in a base start at the file that uses it
                for pattern in find_helmfile_paths(files.read(file))
            ]
            for path, parts in self._parts.items()
            for file in parts
        }

    def _find_parts(self, start: str) -> set[str]:
        """Return a helmfile with its bases and nested helmfiles, at any depth."""
        parts, pending = {start}, [start]
        while pending:
            file = pending.pop()
            text = "\n".join(_list_sections("bases|helmfiles", self._files.read(file)))
            for pattern in find_helmfile_paths(text):
                for path in self._files.find(join(posixpath.dirname(file), pattern)):
                    new = set(self._list_state_files(path)) - parts
                    parts |= new
                    pending += new
        return parts

    def _list_state_files(self, path: str) -> list[str]:
        paths = (path, *self._files.list_children(path))
        suffixes = (".yaml", ".yml", ".gotmpl")
        return [file for file in paths if file in self._files.files and file.endswith(suffixes)]

    def list_environments(self, root: str) -> dict[int, list[str]]:
        """Return the environments of a root in each revision that has it."""
        files = [file for file in self._list_state_files(root) if file in self._parts]
        parts = {part for file in files for part in self._parts[file]}
        declared = {
            position: {
                name
                for part in parts
                for name in _read_environments(self._files.revisions[position].read(part) or b"")
            }
            for position in self._files.list_revisions(root)
        }
        # helmfile deploys a file without environments only in the default one. That applies to
        # all revisions, or else a first environment would look like a removed target.
        has_default = not all(declared.values()) or not all(
            _list_sections("environments|bases", self._files.read(file)) for file in files
        )
        default = [DEFAULT_ENVIRONMENT] if has_default else []
        return {position: sorted({*names, *default}) for position, names in declared.items()}


def _is_helmfile(path: str, files: RepositoryFiles) -> bool:
    """Return whether a file has releases, and either a helmfile's name or another of its keys."""
    if _PATH.search(path):
        return bool(_RELEASES_KEY.search(files.read(path)))
    if not path.endswith((".yaml", ".yml", ".yaml.gotmpl")) or "values" in posixpath.basename(path):
        return False
    text = f"\n{files.read(path)}"
    has_settings = "\nhelmDefaults:" in text or "\nrepositories:" in text
    return has_settings and "\nreleases:" in text and " chart:" in text


def read_helmfile_names(root: str) -> PathNames:
    """Return the names in a path such as `web/helmfile-prod.yaml`, without the word `helmfile`."""
    path = re.sub(r"\.ya?ml(\.gotmpl)?$", "", root)
    names = (re.sub(r"^helmfiles?(\.d$|[-_.]|$)", "", name) for name in path.split("/"))
    return read_names("/".join(filter(None, names)))


def _find_root(file: str) -> str:
    directory = posixpath.dirname(file)
    return directory if posixpath.basename(directory) == _DIRECTORY else file


def _list_sections(keys: str, text: str) -> list[str]:
    """Return what follows each of these top-level keys, up to the next key or document."""
    return re.findall(rf"(?m)^(?:{keys}):(.*+(?>\n(?!\w|---).*+)*+)", text)


def _read_environments(content: bytes) -> Iterator[str]:
    text = _TEMPLATE_LINE.sub("", simplify(content.decode(errors="replace")))
    for section in _list_sections("environments", text):
        if section.lstrip().startswith("{"):
            depth = 0
            for token in _FLOW_TOKEN.finditer(section):
                depth += {"{": 1, "}": -1}.get(token[0], 0)
                yield from [token[1]] if token[1] and depth == 1 else []
        elif first_line := re.search(r"\n( ++)\S", section):
            yield from (name for indent, name in _KEY.findall(section) if indent == first_line[1])
