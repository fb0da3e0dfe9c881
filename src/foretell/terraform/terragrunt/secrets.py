"""Find the secrets that Terragrunt has passed to Terraform without a `sensitive` mark.

`graph/unit_secrets.py` determines from the code which parts of a unit may be secret. This module
reads their values from the files that Terragrunt's commands have left in the unit's copy.
"""

import os
from collections.abc import Iterator, Mapping, Sequence, Set
from pathlib import Path
from typing import Any

from foretell.frozen import Frozen, NoRepr
from foretell.secrets.search import find_phrases
from foretell.terraform.graph.unit_secrets import ANY_LABEL
from foretell.terraform.graph.units import Unit
from foretell.terraform.plan.origins import SecretOrigins
from foretell.terraform.plan.unmarked import find_possible_credentials
from foretell.terraform.stack import DiskTree
from foretell.terraform.terragrunt.generated import find_filled_strings
from foretell.text.nested import find_strings, get_map


class EvaluatedUnit(Frozen):
    """A unit's values. `tree` and `module` are those of its `UnitCopy`.

    Attributes:
        rendered: The result of `terragrunt render`, or empty if that hasn't run.
        upstream_outputs: The result of `terraform output -json` for each upstream.
    """

    unit: Unit
    tree: Path
    module: Path
    rendered: NoRepr[Mapping[str, Any]]
    upstream_outputs: NoRepr[Sequence[Mapping[str, Any]]]

    def read_secrets(self) -> frozenset[str]:
        """Return the secrets without an origin that Terraform gets without a `sensitive` mark.

        These are the sensitive outputs of the upstreams that Terragrunt has read so far, and the
        possible credentials that any command fills into a generated file.
        """
        sensitive = [one.get("value") for _, one in self._list_outputs() if one.get("sensitive")]
        filled = list(self._list_filled_strings(self.unit.secret_generators))
        return frozenset({*find_strings(sensitive), *find_possible_credentials(filled)} - {""})

    def complete_origins(self, origins: SecretOrigins) -> SecretOrigins:
        """Add the strings of the origins that only Terragrunt can read."""
        unit = self.unit
        values: list[Any] = list(self._list_filled_strings(unit.quiet_generators))
        if unit.has_secret_inputs:
            for name, value in get_map(self.rendered, "inputs").items():
                # Foretell can't evaluate a secret source, so a value that it predicted isn't one.
                if name not in unit.public_inputs and value != unit.inputs.get(name):
                    values.append(value)
        if unit.has_secret_arguments:
            values += self._list_filled_arguments()

        outputs = ((name, output.get("value")) for name, output in self._list_outputs())
        return origins.add_values(values).add_outputs(outputs)

    def _list_outputs(self) -> Iterator[tuple[str, Mapping[str, Any]]]:
        """Yield the name and the JSON of each output of the upstreams."""
        for outputs in self.upstream_outputs:
            yield from ((name, get_map(outputs, name)) for name in outputs)

    def _list_filled_arguments(self) -> set[str]:
        """Return the variables' values in `extra_arguments` that the unit's files don't have."""
        blocks = get_map(self.rendered, "terraform", "extra_arguments")
        values: set[str] = set()
        for block in (get_map(blocks, label) for label in blocks):
            values.update(find_strings(block.get("env_vars")))
            for argument in find_strings(block.get("arguments")):
                if not argument.startswith("-") or argument.startswith("-var="):
                    values.add(argument.removeprefix("-var=").partition("=")[2])
        return values - find_phrases(values, self._read_configs())

    def _read_configs(self) -> str:
        return "\n".join(DiskTree(self.tree).read_text(path) or "" for path in self.unit.configs)

    def _list_filled_strings(self, labels: Set[str]) -> Iterator[str]:
        """Yield the strings that Terragrunt has filled into the files of some `generate` blocks."""
        disk = DiskTree(self.tree)
        generators = get_map(self.rendered, "generate")
        for label in generators:
            if labels.isdisjoint((label, ANY_LABEL)):
                continue

            template = self.unit.templates.get(label)
            if template is None:  # the block is in a file that the unit reads as config
                template = self._read_configs()

            # A command can print another token each time, so the plan's own file counts too.
            block = get_map(generators, label)
            path = os.path.relpath((self.module / str(block.get("path"))).resolve(), self.tree)
            for contents in (block.get("contents"), disk.read_text(path)):
                yield from find_filled_strings(path, str(contents or ""), template)
