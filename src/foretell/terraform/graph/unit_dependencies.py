"""Find the units that a Terragrunt unit depends on, and the outputs that it reads from them."""

import posixpath
import re
from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import Final

from tree_sitter import Node

from foretell.terraform.graph.expressions import UNKNOWN, is_known
from foretell.terraform.graph.states import merge_output_names
from foretell.terraform.graph.syntax import HclBlock, get_text, remove_comment_lines
from foretell.terraform.graph.unit_configs import CONFIG_FILE, MAX_CONFIGS, UnitConfig
from foretell.terraform.graph.unit_paths import UnitPathResolver

_DEPENDENCY_USE: Final = re.compile(
    r"\bdependency\b(?![ \t]++[\w\"])"  # not a block's header, and not prose
    r"(?>\.([\w-]++)(?>\.outputs\.([\w-]++))?+)?+"  # as much of `.NAME.outputs.OUTPUT` as follows
)
_EACH_VALUE: Final = re.compile(r"each\.value(?:\.[\w-]++)*+")
_NOT_SPELLED_OUT: Final = ""
"""The name or the output in a `_DEPENDENCY_USE` that lacks it, and so may mean any."""


def read_dependencies(
    configs: Iterable[UnitConfig],
    texts: Sequence[str],
    resolver: UnitPathResolver,
    *,
    unit_directory: str,
) -> dict[str, frozenset[str] | None]:
    """Return the outputs that the unit reads, by the other unit's directory. None means any.

    Args:
        configs: The files whose `dependency` and `dependencies` blocks count.
        texts: The code that may read the outputs, which can be in another file than the block.
    """
    dependencies: dict[str, frozenset[str] | None] = {}
    for config in configs:
        for block in config.select("dependency", "dependencies"):
            if config.scope.evaluate(block.attributes.get("enabled")) is False:
                continue

            # A `dependencies` block has no label. It sets an order, but provides no outputs.
            outputs = find_read_outputs(texts, block.labels[0]) if block.labels else frozenset()
            for directory in _list_directories(config, block, resolver):
                if directory != unit_directory:
                    earlier = dependencies.get(directory, frozenset())
                    dependencies[directory] = merge_output_names(outputs, earlier)
    return dependencies


def _list_directories(config: UnitConfig, block: HclBlock, resolver: UnitPathResolver) -> list[str]:
    """Return the directories of the units that a block may refer to."""
    node = block.attributes.get("config_path") or block.attributes.get("paths")
    names = config.list_strings(node)
    if node is not None and not names and not is_known(config.scope.evaluate(node)):
        # Such as `each.value` in a block with Terragrunt 1.2's `expansion`.
        names = _list_expanded(config, block, node) or [UNKNOWN]

    unit_files = [name if name.endswith(CONFIG_FILE) else f"{name}/{CONFIG_FILE}" for name in names]
    return [posixpath.dirname(file) for file in resolver.resolve(config.directory, unit_files)]


def _list_expanded(config: UnitConfig, block: HclBlock, path: Node) -> list[str]:
    """Return the values of a block's `for_each`, if its path is only such a value."""
    if not _EACH_VALUE.fullmatch(get_text(path).strip()):
        return []
    expansions = (child for child in block.blocks if child.type == "expansion")
    return [
        name
        for expansion in expansions
        for name in config.list_strings(expansion.attributes.get("for_each"))
    ]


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
