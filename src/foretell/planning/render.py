"""Render the Kubernetes objects of one revision, without comparing it with another.

Each target is planned as if it were new, so its objects are rendered and masked as in any plan. For
the name of an application, `RenderHints` lets the agent skip the sources that it doesn't need.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from typing import Any

from foretell.engine.in_memory import PlanRunner
from foretell.engine.local import TrustedFiles, open_runner
from foretell.errors import ForetellError, InvalidRequest
from foretell.frozen import Frozen, get_fields, replace
from foretell.kubernetes.agent.base import KubernetesAgent
from foretell.kubernetes.agent.manifests import MANIFEST
from foretell.kubernetes.sources.objects import parse_objects
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.hints import RenderHints
from foretell.model.plan import PlanRequest
from foretell.model.results.result import Done
from foretell.planning.change import PlannedChange
from foretell.planning.local import add_name_directories, read_local_change
from foretell.planning.names import (
    choose_directory,
    get_directory,
    get_last_part,
    get_path,
    make_unknown_name_error,
    matches,
    may_name_application,
    select_possible_parents,
)
from foretell.planning.options import LocalPlanOptions, PlanObserver
from foretell.prose import ObjectKey
from foretell.reasons import Reason
from foretell.system.settings import Settings

_OBJECT_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9.-]*")


class RenderedTarget(Frozen):
    """The render of a cluster, or of one Flux or Argo CD application in it.

    Attributes:
        names: The deployment, the environment and the resource, and then the application, if any.
        outcome: The plan of the target as a new one, in which every object is added.
    """

    names: tuple[str, ...]
    outcome: Done

    @property
    def full_name(self) -> str:
        return "/".join(self.names)

    @property
    def application(self) -> str:
        """The name of the application, or "" for the cluster itself."""
        return "".join(self.names[3:])

    def list_objects(self, *, shows_secrets: bool) -> Iterator[dict[str, Any]]:
        """Yield the Kubernetes objects."""
        for result in self.outcome.results:
            if result.kind != MANIFEST:
                continue
            if shows_secrets and result.unmasked:
                yield from result.unmasked.proposed
            else:
                yield from parse_objects(result.proposed, "the render")

    def list_problems(self) -> Iterator[tuple[ObjectKey | None, str]]:
        """Yield each reason why objects are missing, after its deployer if that is known."""
        if self.outcome.failure:
            yield None, self.outcome.failure

        for diagnostic in self.outcome.diagnostics:
            is_in_failure = diagnostic.reason is Reason.NEW_ERROR
            if diagnostic.hides_objects and not is_in_failure:
                subject = f" for {diagnostic.subject}" if diagnostic.subject else ""
                yield diagnostic.about, f"no render{subject}: {diagnostic.detail}"


@asynccontextmanager
async def open_head(
    options: LocalPlanOptions, settings: Settings, observer: PlanObserver
) -> AsyncIterator[tuple[PlanRunner, list[DispatchContext]]]:
    """Start the agents, and yield them with their input for each Kubernetes target."""
    settings = settings.model_copy(update={"validate_objects": False})
    change = await read_local_change(options, settings, observer.log, is_comparison=False)
    async with open_runner(settings, TrustedFiles(), has_rules=False) as runner:
        yield runner, await _list_contexts(change, runner)


async def render_head(
    options: LocalPlanOptions, name: str, settings: Settings, observer: PlanObserver
) -> list[RenderedTarget]:
    """Render the Kubernetes targets of the revision `options.head`.

    Args:
        name: Selects targets by consecutive parts of their `full_name`, or else by their
            directory. "" selects all.

    Raises:
        InvalidRequest: The targets can't be listed, or none matches `name`.
    """
    async with open_head(options, settings, observer) as (runner, contexts):
        paths = [get_path(context.side) for context in contexts]
        if matching := [context for context in contexts if matches(get_path(context.side), name)]:
            return await _render_all(runner, matching)

        directories = [get_directory(context.side) for context in contexts]
        candidates = add_name_directories(replace(options, name=name)).name_directories
        directory = choose_directory(candidates, directories)

        targets = []
        if directory is None or may_name_application(name, paths):
            parents = select_possible_parents(paths, name)
            clusters = [context for context in contexts if get_path(context.side) in parents]
            targets = await _render_all(runner, clusters, get_last_part(name))
            if selected := [target for target in targets if matches(target.names, name)]:
                return selected

        if directory is None:
            known = [*paths, *(target.names for target in targets)]
            raise make_unknown_name_error("Kubernetes target", name, known, directories)
        return await _render_all(
            runner, [context for context in contexts if get_directory(context.side) == directory]
        )


async def _render_all(
    runner: PlanRunner, contexts: list[DispatchContext], application: str = ""
) -> list[RenderedTarget]:
    groups = await asyncio.gather(*(render_target(runner, one, application) for one in contexts))
    return [target for group in groups for target in group]


async def _list_contexts(change: PlannedChange, runner: PlanRunner) -> list[DispatchContext]:
    """Return the agents' input for each Kubernetes target that exists at the head."""
    request = PlanRequest(change.tag, plans_all=True)
    prepared_plans = [
        await runner.prepare(change.workspace, request, inputs) for inputs in change.all_inputs
    ]

    contexts: list[DispatchContext] = []
    for prepared in prepared_plans:
        if prepared.plan.message:
            raise InvalidRequest(prepared.plan.message)
        contexts.extend(context for context in prepared.list_contexts() if context.proposed)
    return [
        context
        for context in contexts
        if isinstance(runner.agents.find(context.agent.type), KubernetesAgent)
    ]


async def render_target(
    runner: PlanRunner,
    context: DispatchContext,
    application: str = "",
    *,
    compares_environments: bool = False,
) -> list[RenderedTarget]:
    """Return the render of a target, followed by those of its applications.

    With the name of an `application`, the others may lack their objects.
    """
    agent = runner.agents.find(context.agent.type)
    assert isinstance(agent, KubernetesAgent)

    compare = replace(context.compare, ignore=())
    hints = RenderHints(
        **get_fields(replace(context.hints, exports=())),
        # A masked or shortened name isn't the one in the application's manifest.
        application=application if _OBJECT_NAME.fullmatch(application) else None,
        compares_environments=compares_environments,
    )
    as_new = replace(context, current=None, revisions=None, compare=compare, hints=hints)
    try:
        async with runner.concurrency:
            outcome = await agent.plan_masked(as_new, None)
    except ForetellError as error:
        outcome = Done((), failure=error.message)
    assert isinstance(outcome, Done)

    names = get_path(context.side)
    applications = [
        RenderedTarget((*names, name), application)
        for name, application in outcome.applications.items()
    ]
    return [RenderedTarget(names, outcome), *applications]
