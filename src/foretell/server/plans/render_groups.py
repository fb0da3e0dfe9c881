"""Group the agent calls that render the same manifests, so that one worker runs them.

If 100 clusters use one chart with the same values, it needs to be rendered only once. But renders
contain secrets, so they are cached only in a worker's memory. The clusters' invocations must
therefore go to the same worker.

Groups are estimated from the configs. A wrong guess costs only time, because the worker's cache
uses the real inputs.
"""

import hashlib
import re
from collections import defaultdict
from collections.abc import Mapping, Sequence

from foretell.engine.agent.interface import Agents
from foretell.engine.planned import PlannedInvocation, PlannedTarget
from foretell.model.inputs.context import Side
from foretell.model.invocation import Status
from foretell.server.store.queue import Job, Step

MAX_GROUP_SIZE = 250
"""Each invocation still evaluates rules and saves results. Above this, a second worker pays off."""

_TEMPLATE_START = re.compile(r"\{[{%]")
_VARIABLE = re.compile(
    r"""\b(?:environment|resource|variables|version)\b(?:\.\w+|\[\\*["'][\w./-]+\\*["']\])*"""
)
"""`resource.config.region` or `resource.metadata["a/b"]`. `repr` may have escaped the quotes."""
_KEY = re.compile(r"""(?<=["'])[\w./-]+(?=\\*["'])|\w+""")
"""One quoted or plain key of a `_VARIABLE`."""


def make_invoke_jobs(targets: Sequence[PlannedTarget], agents: Agents) -> list[Job]:
    """Return a job for each invocation to run. Jobs that share their renders have a `group`."""
    ids_by_key: defaultdict[str, list[str]] = defaultdict(list)
    for target in targets:
        for invocation in target.invocations:
            if invocation.status is Status.COMPUTING:
                ids_by_key[_make_render_key(invocation, agents)].append(invocation.id)

    jobs = []
    for ids in ids_by_key.values():
        for start in range(0, len(ids), MAX_GROUP_SIZE):
            members = ids[start : start + MAX_GROUP_SIZE]
            # Any unique name will do for a group. A single job needs none.
            group = members[0] if len(members) > 1 else ""
            jobs += [Job(Step.INVOKE, invocation_id, group=group) for invocation_id in members]
    return jobs


def _make_render_key(invocation: PlannedInvocation, agents: Agents) -> str:
    """Return a key that is equal for invocations that can probably share their renders."""
    context = invocation.context
    agent = agents.find(invocation.agent.type)
    if not (context and agent and agent.shares_renders):
        return invocation.id

    inputs = [side and _list_render_inputs(side) for side in (context.current, context.proposed)]
    return hashlib.sha256(ascii((agent.type, inputs)).encode()).hexdigest()


def _list_render_inputs(side: Side) -> tuple[object, ...]:
    """Return the values to hash for one revision: mainly its config and the variables it uses.

    Rendering the config's templates would be exact, but would take a child process for each target.
    """
    config_text = repr(side.agent_config)
    paths = set()
    for after_start in _TEMPLATE_START.split(config_text)[1:]:
        expression, _, _ = after_start.partition("}}")
        paths.update(_VARIABLE.findall(expression))

    variables = side.build_template_variables()
    used_values = dict(_look_up(variables, path) for path in sorted(paths))
    return config_text, used_values, side.checkout, side.deployment.get("slug")


def _look_up(value: object, path: str) -> tuple[str, object]:
    """Return the longest prefix of the path that exists, and its value. The rest may be a method.

    >>> _look_up({"resource": {"name": "eu"}}, "resource['name'].upper")
    ('resource.name', 'eu')
    """
    keys = []
    for key in _KEY.findall(path):
        if not isinstance(value, Mapping) or key not in value:
            break
        keys.append(key)
        value = value[key]
    return ".".join(keys), value
