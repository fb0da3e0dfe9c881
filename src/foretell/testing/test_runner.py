"""The agent `test-runner`, a fake for demos and benchmarks. Despite its name, this isn't a test.

Its result is a text with the target's name and version, so a new version is a change. Its config
can make it slow, large or failing.
"""

import asyncio
from collections.abc import Sequence
from datetime import timedelta
from typing import Annotated, Any, Final

from pydantic import BaseModel, BeforeValidator, Field

from foretell.engine.agent.config import ConfigReader, is_template_or_reference
from foretell.engine.agent.interface import Agent, AgentTools
from foretell.errors import AgentRejected
from foretell.inventory.validation import STRICT, FieldError
from foretell.model.digest import digest
from foretell.model.inputs.context import Side
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.plan import JsonObject
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.result import Done, Kind, KindResult, Outcome, Pending
from foretell.text.diff.unified import TextDiff, diff_texts
from foretell.text.durations import parse_duration

KIND = Kind("plan")
_MAX_BYTES = 20_000_000
_PADDING_LINE = "line {:08d}: unchanged\n"


def _convert_to_seconds(value: object) -> object:
    duration = parse_duration(value)
    return value if duration is None else duration.total_seconds()


class TestRunnerConfig(BaseModel):
    """`delay` is in seconds, `size` in bytes for each side.

    Templates render to strings, so strings are converted to numbers and booleans.
    """

    __test__ = False  # pytest collects classes whose name begins with Test
    model_config = {**STRICT, "strict": False}

    delay: Annotated[
        float,
        Field(ge=0, le=3600),
        BeforeValidator(_convert_to_seconds, json_schema_input_type=float | str),
    ] = 0
    """The time to wait before the result, or between polls. Write seconds, or a duration such as
    `5m`."""
    pending_rounds: Annotated[int, Field(ge=0, le=1000)] = 0
    """How many times the agent is polled before it returns a result."""
    fail: bool = False
    """Whether the target fails."""
    size: Annotated[int, Field(ge=0, le=_MAX_BYTES)] = 0
    """The size of each generated text in bytes."""


CONFIG: Final = ConfigReader("test-runner", TestRunnerConfig)


class TestRunner(Agent):
    """A fake agent for trying out and benchmarking Foretell without a deployment tool."""

    __test__ = False
    type = "test-runner"
    config_reader = CONFIG
    timeout = timedelta(minutes=5)
    repository_keys = frozenset({"fail"})

    def __init__(self, tools: AgentTools) -> None:
        self._tools = tools

    def find_config_errors(self, config: JsonObject, *, partial: bool) -> Sequence[FieldError]:
        """Return the errors in `config`."""
        return CONFIG.find_errors(config, partial=partial)

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        """Return Pending `pendingRounds` times, then succeed or fail.

        Each round takes `delay` seconds. If `pendingRounds` is 0, sleep for `delay` seconds once.
        """
        config = CONFIG.read(await self._render_config(context.side))
        past_rounds = int((state or {}).get("round", 0))
        if past_rounds < config.pending_rounds:
            message = f"round {past_rounds + 1} of {config.pending_rounds}"
            return Pending({"round": past_rounds + 1}, timedelta(seconds=config.delay), message)

        if config.delay and not config.pending_rounds:
            await asyncio.sleep(config.delay)
        if config.fail:
            raise AgentRejected("the test runner failed, as its config says (fail: true)")
        return Done((_make_result(context, config.size),))

    async def _render_config(self, side: Side) -> Any:
        """Return the config with its templates rendered."""
        config = dict(side.agent_config)
        if not any(map(is_template_or_reference, config.values())):
            return config
        return await self._tools.templates.render(config, side.build_template_variables())


def _make_result(context: DispatchContext, size: int) -> KindResult:
    current = _make_content(context.current, size)
    proposed = _make_content(context.proposed, size)
    diff = diff_texts(current, proposed)
    return KindResult(
        kind=KIND,
        current=current,
        proposed=proposed,
        has_changes=current != proposed,
        content_hash=digest("h1", proposed),
        diff=diff.text,
        additions=diff.additions,
        deletions=diff.deletions,
        resources=_make_changes(context, current, proposed, diff),
    )


def _make_content(side: Side | None, size: int) -> str:
    """Return the target's name and version, padded to about `size` bytes."""
    if side is None:
        return ""
    target = f"{side.environment.get('name')}/{side.resource.get('identifier')}"
    text = f"target: {target}\nversion: {side.version.tag}\n"
    line_count = (size - len(text)) // len(_PADDING_LINE.format(0))
    return text + "".join(_PADDING_LINE.format(number) for number in range(line_count))


def _make_changes(
    context: DispatchContext, current: str, proposed: str, diff: TextDiff
) -> tuple[ResourceChange, ...]:
    """Return a single change for the whole target, or () if the sides are equal."""
    if current == proposed:
        return ()

    if not current:
        action = Action.ADD
    elif not proposed:
        action = Action.DELETE
    else:
        action = Action.MODIFY

    return (
        ResourceChange(
            kind="Target",
            name=str(context.side.resource.get("identifier", "")),
            action=action,
            before=current,
            after=proposed,
            diff=diff.text,
            additions=diff.additions,
            deletions=diff.deletions,
            result_kind=KIND,
        ),
    )
