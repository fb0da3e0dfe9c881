"""Find the invocations that share their renders, so that one worker runs them (ADR 9).

A wrong guess costs only time: a worker caches renders by their real inputs.
"""

import hashlib
import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from foretell.engine.agent.interface import Agents
from foretell.engine.store.rows import Job, PlannedTarget, Step
from foretell.model.context import Side
from foretell.model.invocation import Status

MAX_GROUP_SIZE = 250
"""Each target also needs its own rules and results. For more targets, another render pays off."""
_TEMPLATE_START = re.compile(r"\{[{%]")
_VARIABLE = re.compile(
    r"""\b(?:environment|resource|variables|version)\b(?:\.\w+|\[\\*["'][\w./-]+\\*["']\])*"""
)
_KEY = re.compile(r"""(?<=["'])[\w./-]+(?=\\*["'])|\w+""")


def make_invoke_jobs(targets: Sequence[PlannedTarget], agents: Agents) -> list[Job]:
    """Return a job for each invocation to run. Jobs that share their renders have a `group`."""
    ids_by_key: defaultdict[str, list[str]] = defaultdict(list)
    for invocation in (invocation for target in targets for invocation in target.invocations):
        if invocation.status is not Status.COMPUTING:
            continue
        context, agent = invocation.context, agents.find(invocation.agent.type)
        key: str = invocation.id
        if context and agent and agent.shares_renders:
            sides = [side and _list_inputs(side) for side in (context.current, context.proposed)]
            key = hashlib.sha256(ascii((agent.type, sides)).encode()).hexdigest()
        ids_by_key[key].append(invocation.id)
    groups = (
        ids[start : start + MAX_GROUP_SIZE]
        for ids in ids_by_key.values()
        for start in range(0, len(ids), MAX_GROUP_SIZE)
    )
    return [
        Job(Step.INVOKE, id, group=ids[0] if len(ids) > 1 else "") for ids in groups for id in ids
    ]


def _list_inputs(side: Side) -> tuple[Any, ...]:
    """Return the config of a side, with the target's values that its templates refer to.

    Rendering the templates would be exact, but would take a child process for each target.
    """
    config, variables = repr(side.agent_config), side.build_template_variables()
    templates = (text.partition("}}")[0] for text in _TEMPLATE_START.split(config)[1:])
    paths = sorted({path for template in templates for path in _VARIABLE.findall(template)})
    values = dict(_look_up(variables, path) for path in paths)
    return config, values, side.checkout, side.deployment.get("slug")


def _look_up(value: Any, path: str) -> tuple[str, Any]:
    """Return the longest start of the path that exists, and its value. A method may follow it."""
    keys = []
    for key in _KEY.findall(path):
        if not isinstance(value, Mapping) or key not in value:
            break
        keys.append(key)
        value = value[key]
    return ".".join(keys), value
