"""Parse the files of a Terraform module, and read the settings that need no input variables.

`interface.py` reads the settings that depend on a stack's variables and workspace.
"""

import posixpath
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from foretell.frozen import Frozen, replace
from foretell.terraform.graph.expressions import Evaluator, convert_to_text, is_known
from foretell.terraform.graph.syntax import HclBlock, convert_to_native, parse_file
from foretell.terraform.names import CONFIGURATION_SUFFIXES

LOCAL_SOURCE_PREFIXES: Final = ("./", "../")
"""A module's `source` is a directory only if it starts like this."""
_OVERRIDE_FILE: Final = re.compile(r"(?:^|_)override\.(?:tf|tofu)(?:\.json)?$")

type DirectoryReader = Callable[[str], Mapping[str, str]]
"""Returns the texts of the configuration and variables files in a directory, by file name."""


class ParsedModule(Frozen):
    """The top-level blocks of a module, merged with its override files.

    Attributes:
        blocks: By type and labels, such as `("variable", "region")`. Blocks with the same key,
            such as all `locals` blocks, are merged into one.
        text: All configuration files, concatenated, in the native syntax.
        is_valid: False if `blocks` can't be trusted: a file doesn't parse, or there is both an
            `a.tf` and an `a.tofu`, of which Terraform and OpenTofu load different ones.
    """

    blocks: Mapping[tuple[str, ...], HclBlock]
    text: str
    is_valid: bool

    def select(self, *prefix: str) -> dict[str, HclBlock]:
        """Return the blocks whose type and labels start with `prefix`, by their last label."""
        return {
            key[-1]: block for key, block in self.blocks.items() if key[: len(prefix)] == prefix
        }

    @property
    def local_expressions(self) -> Mapping[str, Any]:
        """The expressions of all `locals` blocks."""
        block = self.blocks.get(("locals",))
        return block.attributes if block else {}

    @property
    def settings_blocks(self) -> Sequence[HclBlock]:
        """The blocks in all `terraform` blocks, such as `backend`."""
        block = self.blocks.get(("terraform",))
        return block.blocks if block else ()

    @property
    def backend_blocks(self) -> list[HclBlock]:
        """The `backend` and `cloud` blocks."""
        return [block for block in self.settings_blocks if block.type in ("backend", "cloud")]


def parse_module(files: Mapping[str, str]) -> ParsedModule:
    """Parse the configuration files among the texts of a directory's files, by name."""
    names = [
        name for name in files if name.endswith(CONFIGURATION_SUFFIXES) and not name.startswith(".")
    ]
    # Override files come last, so that their attributes win.
    names.sort(key=lambda name: (bool(_OVERRIDE_FILE.search(name)), name))
    texts = [convert_to_native(name, files[name]) for name in names]
    parsed = [file for file in map(parse_file, texts) if file]

    has_twins = any(name.replace(".tofu", ".tf") in files for name in names if ".tofu" in name)
    is_valid = len(parsed) == len(names) and not has_twins
    return ParsedModule(_merge_blocks(parsed), "\n".join(texts), is_valid)


def _merge_blocks(files: Iterable[HclBlock]) -> dict[tuple[str, ...], HclBlock]:
    merged: dict[tuple[str, ...], HclBlock] = {}
    for file in files:
        for block in file.blocks:
            key = (block.type, *block.labels)
            if earlier := merged.get(key):
                attributes = {**earlier.attributes, **block.attributes}
                children = earlier.blocks + block.blocks
                merged[key] = replace(block, attributes=attributes, blocks=children)
            else:
                merged[key] = block
    return merged


def read_values(name: str, text: str) -> dict[str, Any] | None:
    """Return the values of a variables file or a backend file, or None if it's invalid."""
    file = parse_file(convert_to_native(name, text, has_variables=True))
    return evaluate_body(file, Evaluator()) if file else None


def evaluate_body(block: HclBlock, scope: Evaluator) -> dict[str, Any]:
    """Return the values of a block's attributes, and its nested blocks by their type."""
    values = scope.evaluate_attributes(block)
    return values | {child.type: evaluate_body(child, scope) for child in block.blocks}


def resolve_source(directory: str, source: str) -> str:
    """Return the directory of a local module that the module in `directory` calls."""
    return posixpath.normpath(f"/{directory}/{source}").lstrip("/")


def find_local_calls(directory: str, module: ParsedModule) -> dict[str, str]:
    """Return the directory of each local module that `module` calls, by the call's name."""
    calls = {}
    for name, block in module.select("module").items():
        source = convert_to_text(Evaluator().evaluate(block.attributes.get("source")))
        if source.startswith(LOCAL_SOURCE_PREFIXES) and is_known(source):
            calls[name] = resolve_source(directory, source)
    return calls


def list_guarded(
    directory: str, read_directory: DirectoryReader, callers: Sequence[str] = ()
) -> Iterator[str]:
    """Yield the addresses of the resource blocks with `prevent_destroy`, also in local modules.

    `callers` has the directories of the calling modules, and ends a cycle of calls.
    """
    module = parse_module(read_directory(directory))
    for block in module.blocks.values():
        if block.type == "resource" and _prevents_destroy(block):
            yield ".".join(block.labels)

    for name, child in find_local_calls(directory, module).items():
        if child not in callers:
            for address in list_guarded(child, read_directory, (*callers, directory)):
                yield f"module.{name}.{address}"


def _prevents_destroy(resource: HclBlock) -> bool:
    nodes = (child.attributes.get("prevent_destroy") for child in resource.blocks)
    return any(Evaluator().evaluate(node) is True for node in nodes)


def have_same_backend(base: Mapping[str, str], head: Mapping[str, str]) -> bool:
    """Return whether the files of two root modules provably configure the same backend."""
    base_backends = _read_literal_backends(base)
    return base_backends is not None and base_backends == _read_literal_backends(head)


def _read_literal_backends(files: Mapping[str, str]) -> list[Any] | None:
    """Return the `backend` and `cloud` blocks as comparable values, or None if they're unknown."""
    module = parse_module(files)
    if not module.is_valid or any(".tofu" in name for name in files):
        return None

    backends = [
        [block.type, *block.labels, evaluate_body(block, Evaluator())]
        for block in module.backend_blocks
    ]
    return backends if is_known(backends) else None
