"""Refuse a unit with a `terragrunt.autoinclude.hcl` if the installed Terragrunt would ignore it.

`graph/unit_loader.py` merges that file, as Terragrunt does since version 1.1. An older one would
plan other inputs, dependencies and hooks than those that Foretell reports, and that the team gets.

The experiment `stack-dependencies` of version 1.0.6 is no substitute. It ignores an upstream's file
when it locates that unit's state, and a unit can't use a `dependency` from its own file.
"""

from typing import Final

from foretell.errors import AgentRejected
from foretell.system.isolation.scratch import make_tool_tmp_dir
from foretell.terraform.cli import TerraformCli, run_tool
from foretell.terraform.graph.unit_configs import AUTOINCLUDE_FILE
from foretell.terraform.graph.units import Unit
from foretell.terraform.names import UNIT_FILE

_MARK: Final = "merged-by-autoinclude"


async def require_autoincludes(unit: Unit, terragrunt: TerraformCli) -> None:
    """Raise AgentRejected if `terragrunt` wouldn't merge the unit's `autoincludes`."""
    if unit.autoincludes and not await _merges_autoincludes(terragrunt):
        raise AgentRejected(
            f"{terragrunt.path} would ignore {min(unit.autoincludes)}: install Terragrunt 1.1 or "
            "newer on PATH, or delete that file"
        )


async def _merges_autoincludes(terragrunt: TerraformCli) -> bool:
    """Render a minimal unit, because not every build of Terragrunt reports its version."""
    with make_tool_tmp_dir() as directory:
        (directory / UNIT_FILE).touch()
        (directory / AUTOINCLUDE_FILE).write_text(f'inputs = {{ mark = "{_MARK}" }}\n')
        rendered = await run_tool(terragrunt.path, "render", "--json", f"--working-dir={directory}")
    return _MARK.encode() in rendered.stdout
