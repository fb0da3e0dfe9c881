"""Find the stacks whose result is unknown because of the hint `uncertain_prepared`.

These are the stacks that use such a file, and the readers of their outputs. No plan is needed, so
the job that comments can decide this without the one that runs Terraform.
"""

from collections.abc import Iterator

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected
from foretell.model.diagnostic import Diagnostic
from foretell.model.inputs.dispatch import DispatchContext
from foretell.reasons import Reason
from foretell.terraform.cli_agent.stacks import RepositoryStacks
from foretell.terraform.cli_agent.target_stack import read_side
from foretell.terraform.stack import list_unused_var_files
from foretell.text.globs import matches_any
from foretell.text.paths import find_reachable
from foretell.text.wording import join_names


async def diagnose_uncertain_files(
    context: DispatchContext, stacks: RepositoryStacks | None, tools: AgentTools
) -> Diagnostic | None:
    """Return why a stack is unknown, if it is. `stacks` is None if it's planned on its own."""
    patterns = context.hints.uncertain_prepared
    if paths := await _list_used_files(context, patterns, tools):
        return Diagnostic(
            Reason.PREPARED_SOURCE,
            f"{join_names(paths)} may change, because its real source may be a changed file that "
            f"no target reads. Correct its entry in `discovery.stacks.prepared`",
        )
    if stacks is None:
        return None

    def list_upstreams(name: str) -> Iterator[str]:
        links = stacks.graph.list_all_links(name)
        return (link.upstream for link in links if link.outputs != frozenset())

    _, *upstreams = find_reachable(stacks.names[context.invocation_id], list_upstreams)
    for name in upstreams:
        upstream = stacks.stacks[name]
        if upstream.is_target and await _list_used_files(upstream.context, patterns, tools):
            detail = f"this stack may read outputs of {name}, which has an unknown result"
            return Diagnostic(Reason.OTHER_STACK, detail)
    return None


async def _list_used_files(
    context: DispatchContext, patterns: tuple[str, ...], tools: AgentTools
) -> list[str]:
    try:
        stack = (await read_side(context, context.side, tools)).stack
    except AgentRejected:  # its plan reports the error
        return []
    unused = set(await tools.isolation.run(list_unused_var_files, stack)) - {*stack.backend_files}
    return [path for path in stack.prepared if path not in unused and matches_any(path, patterns)]
