"""Find out whether a plan of a stack would lack something that the team's own plan has."""

import posixpath
from collections.abc import Collection, Iterator, Sequence
from functools import partial

from foretell.engine.agent.interface import AgentTools
from foretell.inventory.secrets import SecretResolver
from foretell.model.context import DispatchContext
from foretell.system.git.changes import list_ignored
from foretell.terraform.graph.configuration import (
    CONFIGURATION_SUFFIXES,
    VAR_FILE_SUFFIXES,
    parse_module,
    read_values,
)
from foretell.terraform.graph.expressions import UNKNOWN, may_be_equal
from foretell.terraform.graph.workspaces import find_workspace_use
from foretell.terraform.local.commands import is_reserved_variable
from foretell.terraform.local.config import INPUT_PREFIX, TerraformConfig
from foretell.terraform.local.environment import find_checkout
from foretell.terraform.stack import Stack, is_generated
from foretell.text.paths import list_parents
from foretell.text.wording import join_names


async def run_preflight_checks(
    context: DispatchContext, config: TerraformConfig, stack: Stack, tools: AgentTools
) -> tuple[str, ...]:
    """Return the reasons why the result of a stack is unknown without planning it."""
    if ambiguity := context.side.guesses.ambiguity:
        return (ambiguity,)
    if problem := _find_job_options(config, tools.secrets):
        return (problem,)
    ignored: Sequence[str] = ()
    if (checkout := find_checkout(context, config.repository.url)).is_absolute():
        list_files = partial(list_ignored, checkout)
        ignored = await tools.cache.get_or_create(f"ignored-files:{checkout}", list_files)
    keys = set(context.side.agent_config)
    # An entry of `env` is a decision about its variable, even if it's for another environment.
    decided = {entry if isinstance(entry, str) else entry.name for entry in config.env}
    withheld = {x for x in tools.secrets.list_set_names() if not is_reserved_variable(x)} - decided
    return await tools.isolation.run(_list_problems, stack, keys, ignored, withheld)


def _find_job_options(config: TerraformConfig, environment: SecretResolver) -> str:
    """Describe a variable of the job with which Terraform would plan something else, if any."""
    if environment.is_set("TF_WORKSPACE") and config.workspace is None:
        return (
            "TF_WORKSPACE is set here, but Terraform doesn't get it. Set `workspace`, or unset it"
        )
    for name in ("TF_CLI_ARGS", "TF_CLI_ARGS_init", "TF_CLI_ARGS_plan"):
        options = environment.resolve({"env": name}).value if environment.is_set(name) else ""
        if "-var" in options or "-backend-config" in options:
            return (
                f"{name} is set here, but Terraform doesn't get it. Move its options to `vars`, "
                "`varFiles` or `backendConfig` in the inventory, and unset it"
            )
    return ""


def _list_problems(
    stack: Stack, keys: Collection[str], ignored: Sequence[str], withheld: Collection[str]
) -> tuple[str, ...]:
    problems = [] if stack.unit else list(_find_missing_keys(stack, keys))
    if names := _find_read_variables(stack, withheld):
        problems.append(
            f"the stack reads {join_names(names)} from the environment, which is set here, but "
            "which `env` doesn't pass to Terraform. Add it to `env` in the inventory, or unset it"
        )
    if needed := [path for path in ignored if _is_input(stack, path)]:
        problems.append(
            f"Terraform would read {join_names(needed)}, which git ignores, so a plan doesn't get "
            "it. Commit it, or pass variables as TF_VAR_… in `env` and move the file away"
        )
    return tuple(problems)


def _find_read_variables(stack: Stack, names: Collection[str]) -> list[str]:
    """Return those environment variables that would make a difference to a plan in a checkout."""
    patterns = stack.unit.variables - {UNKNOWN} if stack.unit else set()
    read = {name for name in names if any(may_be_equal(pattern, name) for pattern in patterns)}
    if any(name.startswith(INPUT_PREFIX) for name in names):
        read |= {INPUT_PREFIX + name for name in _list_open_inputs(stack)}.intersection(names)
    return sorted(read)


def _list_open_inputs(stack: Stack) -> set[str]:
    """Return the input variables that no file or option sets. Those win over the environment."""
    declared = set(stack.unit.inputs) if stack.unit else set()
    for directory in {stack.module, *(stack.unit.sources if stack.unit else ())}:
        declared.update(parse_module(stack.read_directory(directory)).select("variable"))
    assigned = set(stack.inputs)
    for path in stack.files:
        is_loaded = stack.loads_automatically(path) and posixpath.dirname(path) == stack.module
        if is_loaded or path in stack.var_files:
            assigned.update(read_values(path, stack.read_text(path)) or ())
    return declared - assigned


def _find_missing_keys(stack: Stack, keys: Collection[str]) -> Iterator[str]:
    """Ask about what an inventory that lists its deployments leaves open."""
    if "workspace" not in keys:
        modules = {posixpath.dirname(x) for x in stack.files if x.endswith(CONFIGURATION_SUFFIXES)}
        if any(find_workspace_use(stack.read_directory(directory)) for directory in modules):
            yield "the code uses `terraform.workspace`. Which is it? Set `workspace`"
    own = (path for path in stack.files if stack.module in list_parents(path))
    unused = [x for x in own if x.endswith(VAR_FILE_SUFFIXES) and not stack.loads_automatically(x)]
    if unused and "varFiles" not in keys:
        yield f"nothing passes {join_names(unused)}. Is that right? Set `varFiles`, even to []"


def _is_input(stack: Stack, path: str) -> bool:
    """Return whether Terraform would read a file at or below a path that the stack lacks."""
    if path in stack.files or is_generated(posixpath.basename(path)):
        return False
    is_own = posixpath.dirname(path) == stack.module
    if is_own and (path.endswith(CONFIGURATION_SUFFIXES) or stack.loads_automatically(path)):
        return True
    # Any stray file, such as `.DS_Store`, would match a name that is all unknown.
    patterns = (x for x in stack.read_paths if not x.endswith(f"/{UNKNOWN}") and x != UNKNOWN)
    return any(may_be_equal(pattern, path) for pattern in patterns) or any(
        pattern.startswith(f"{path}/") for pattern in stack.read_paths
    )
