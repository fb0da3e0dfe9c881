"""Find the units that a Terragrunt unit depends on, and the outputs that it reads from them."""

import posixpath
import re
from collections.abc import Iterable, Sequence, Set
from functools import lru_cache
from typing import Final, NamedTuple

from foretell.terraform.graph.expressions import UNKNOWN, is_known
from foretell.terraform.graph.states import merge_output_names
from foretell.terraform.graph.syntax import HclBlock, get_text, remove_comment_lines
from foretell.terraform.graph.unit_configs import MAX_CONFIGS, UnitConfig
from foretell.terraform.graph.unit_paths import UnitPathResolver
from foretell.terraform.names import UNIT_FILE
from foretell.text.nested import find_strings

_DEPENDENCY_USE: Final = re.compile(
    r"\bdependency\b(?![ \t]++[\w\"])"  # not a block's header, and not prose
    r"(?>\.([\w-]++)(?>\.outputs\.([\w-]++))?+)?+"  # as much of `.NAME.outputs.OUTPUT` as follows
)
_EACH_VALUE: Final = re.compile(r"each\.value(?:\.[\w-]++)*+")
_NOT_SPELLED_OUT: Final = ""
"""The name or the output in a `_DEPENDENCY_USE` that lacks it, and so may mean any."""


class Dependencies(NamedTuple):
    """The units that a unit depends on, by directory.

    Attributes:
        outputs: The outputs that it reads from each. None means any.
        guessed: Those that count only because a path can't be evaluated.
    """

    outputs: dict[str, frozenset[str] | None]
    guessed: frozenset[str]


def read_dependencies(
    configs: Iterable[UnitConfig],
    texts: Sequence[str],
    resolver: UnitPathResolver,
    *,
    unit_directory: str,
) -> Dependencies:
    """Return the dependencies of a unit.

    Args:
        configs: The files whose `dependency` and `dependencies` blocks count.
        texts: The code that may read the outputs, which can be in another file than the block.
    """
    dependencies: dict[str, frozenset[str] | None] = {}
    named = set[str]()
    for config in configs:
        for block in config.select("dependency", "dependencies"):
            if config.scope.evaluate(block.attributes.get("enabled")) is False:
                continue

            paths = _list_paths(config, block)
            named.update(_list_directories(config, paths - {UNKNOWN}, resolver))
            # A `dependencies` block has no label. It sets an order, but provides no outputs.
            outputs = find_read_outputs(texts, block.labels[0]) if block.labels else frozenset()
            for directory in _list_directories(config, paths, resolver):
                if directory != unit_directory:
                    earlier = dependencies.get(directory, frozenset())
                    dependencies[directory] = merge_output_names(outputs, earlier)
    return Dependencies(dependencies, frozenset(dependencies.keys() - named))


def _list_paths(config: UnitConfig, block: HclBlock) -> set[str]:
    """Return the paths that a block may have. `UNKNOWN` among them means any unit."""
    node = block.attributes.get("config_path") or block.attributes.get("paths")
    paths = set(config.list_strings(node))
    if node is None or config.scope.evaluate(node) != UNKNOWN:
        return paths

    # Terragrunt 1.2 repeats a block for each value of its `expansion`.
    expansion = next((child for child in block.blocks if child.type == "expansion"), None)
    if expansion is None:
        return paths or {UNKNOWN}
    values = config.scope.evaluate(expansion.attributes.get("for_each"))
    if _EACH_VALUE.fullmatch(get_text(node).strip()) and values is not None and is_known(values):
        return set(find_strings(values))
    return {UNKNOWN}


def _list_directories(config: UnitConfig, paths: Set[str], resolver: UnitPathResolver) -> list[str]:
    files = [path if path.endswith(UNIT_FILE) else f"{path}/{UNIT_FILE}" for path in sorted(paths)]
    return [posixpath.dirname(file) for file in resolver.resolve(config.directory, files)]


def find_read_outputs(texts: Iterable[str], name: str) -> frozenset[str] | None:
    """Return the outputs of a dependency that the texts read, or None if they may read any.

    >>> find_read_outputs(["id = dependency.vpc.outputs.id"], "vpc")
    frozenset({'id'})
    >>> find_read_outputs(['dependency "vpc" {}', "id = dependency.dns.outputs.id"], "vpc")
    frozenset()
    >>> find_read_outputs(["inputs = dependency.vpc.outputs"], "vpc") is None
    True
    >>> find_read_outputs(["id = dependency[local.name].outputs.id"], "vpc") is None
    True
    """
    outputs = frozenset(
        output
        for text in texts
        for dependency, output in _list_dependency_uses(text)
        if dependency in (name, _NOT_SPELLED_OUT)
    )
    return None if _NOT_SPELLED_OUT in outputs else outputs


@lru_cache(maxsize=MAX_CONFIGS)
def _list_dependency_uses(text: str) -> set[tuple[str, str]]:
    """Return the dependency's name and the output of each use."""
    return set(_DEPENDENCY_USE.findall(remove_comment_lines(text)))
