"""`foretell render`: print the objects that a revision deploys, or write them to a directory."""

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import quote

import typer

from foretell.cli.options import EXIT_ERROR, CommandExit
from foretell.cli.output import write
from foretell.cli.plan.command import InventoryOption, run_with_progress
from foretell.cli.plan.local import LocalPlanOptions, read_change
from foretell.cli.progress import ProgressCallback
from foretell.engine.in_memory import PlanRunner
from foretell.engine.local import open_runner
from foretell.errors import ForetellError, InvalidRequest
from foretell.kubernetes.agent.base import KubernetesAgent
from foretell.kubernetes.agent.manifests import MANIFEST
from foretell.kubernetes.sources.objects import parse_objects
from foretell.model.context import DispatchContext
from foretell.model.plan import PlanRequest
from foretell.model.result import Done
from foretell.reasons import Reason
from foretell.system.settings import read_settings
from foretell.system.tree import WORKTREE
from foretell.text.invisible import escape_invisible
from foretell.text.wording import join_names
from foretell.text.yaml import dump


@dataclass(frozen=True, slots=True)
class _Render:
    """`names` are the deployment, the environment, the resource and an application, if any."""

    names: tuple[str, ...]
    done: Done

    def list_objects(self, *, shows_secrets: bool) -> Iterator[dict[str, Any]]:
        for result in (item for item in self.done.results if item.kind == MANIFEST):
            if shows_secrets and result.unmasked:
                yield from result.unmasked.proposed
            else:
                yield from parse_objects(result.proposed, "the render")

    def list_problems(self) -> Iterator[str]:
        yield from filter(None, [self.done.failure])
        for diagnostic in self.done.diagnostics:
            if diagnostic.hides_objects and diagnostic.reason is not Reason.NEW_ERROR:
                subject = f" for {diagnostic.subject}" if diagnostic.subject else ""
                yield f"no render{subject}: {diagnostic.detail}"


def render(
    name: Annotated[
        str, typer.Argument(help="A deployment, an environment, a cluster or an application.")
    ] = "",
    file: InventoryOption = None,
    revision: Annotated[
        str, typer.Option("--revision", metavar="REVISION", help="The revision to render.")
    ] = WORKTREE,
    output_dir: Annotated[
        Path | None,
        typer.Option(metavar="DIRECTORY", help="Write each object to a file in a new directory."),
    ] = None,
    show_secrets: Annotated[
        bool, typer.Option("--show-secrets", help="Don't mask secrets.")
    ] = False,
) -> None:
    """Print the Kubernetes objects of a cluster or an application.

    NAME is any part of DEPLOYMENT/ENVIRONMENT/CLUSTER/APPLICATION. Without it, all are rendered.

    Exit codes: 1 if something can't be rendered, otherwise 0.
    """
    options = LocalPlanOptions(file, "HEAD" if revision == WORKTREE else revision, revision)
    renders = run_with_progress(partial(_render_targets, options, name))
    objects = [
        (item.names, value)
        for item in renders
        for value in item.list_objects(shows_secrets=show_secrets)
    ]
    if output_dir:
        _write_files(objects, output_dir)
    else:
        for names, value in objects:
            write(f"---\n# {escape_invisible('/'.join(names))}\n{dump(value)}".removesuffix("\n"))
    problems = [f"{'/'.join(item.names)}: {x}" for item in renders for x in item.list_problems()]
    for problem in problems:
        typer.echo(f"error: {escape_invisible(problem)}", err=True)
    raise CommandExit(EXIT_ERROR if problems else 0)


async def _render_targets(
    options: LocalPlanOptions, name: str, _progress: ProgressCallback
) -> list[_Render]:
    settings = read_settings().model_copy(update={"validate_objects": False})
    change = await read_change(options, settings)
    request = PlanRequest(change.tag, plans_all=True)
    async with open_runner(settings, has_rules=False) as runner:
        plans = [await runner.prepare(change.workspace, request, x) for x in change.all_inputs]
        if failure := next(filter(None, (plan.plan.message for plan in plans)), ""):
            raise InvalidRequest(failure)
        contexts = [item for plan in plans for item in plan.list_contexts() if item.proposed]
        # Only a render shows which applications a cluster has.
        named = [item for item in contexts if _matches(_name_target(item), name)]
        targets = await asyncio.gather(*(_render_target(runner, x) for x in named or contexts))
    renders = [item for target in targets for item in target]
    if selected := [item for item in renders if _matches(item.names, name)]:
        return selected
    known = join_names(["/".join(item.names) for item in renders], 20) or "none"
    raise InvalidRequest(f"found no Kubernetes target {name!r} (the repository has: {known})")


async def _render_target(runner: PlanRunner, context: DispatchContext) -> list[_Render]:
    """Plan the target as a new one, so that its objects are rendered and masked as in any plan."""
    agent, names = runner.agents.find(context.agent.type), _name_target(context)
    if not isinstance(agent, KubernetesAgent):
        return []
    compare = replace(context.compare, ignore=())
    context = replace(context, current=None, revisions=None, compare=compare)
    try:
        async with runner.concurrency:
            done = await agent.plan(context, None)
    except ForetellError as error:
        done = Done((), failure=error.message)
    assert isinstance(done, Done)
    return [_Render(names, done), *(_Render((*names, x), y) for x, y in done.applications.items())]


def _name_target(context: DispatchContext) -> tuple[str, ...]:
    side = context.side
    return side.deployment["slug"], side.environment["name"], side.resource["name"]


def _matches(names: Sequence[str], name: str) -> bool:
    return not name or f"/{name}/" in f"/{'/'.join(names)}/"


def _write_files(objects: Sequence[tuple[Sequence[str], dict[str, Any]]], directory: Path) -> None:
    """Write to a new directory, so that no file of a deleted object stays."""
    try:
        directory.mkdir(mode=0o700, parents=True)
        for names, value in objects:
            title = value["kind"], *map(value["metadata"].get, ("namespace", "name"))
            parts = (*names, "_".join(map(str, filter(None, title))))
            path = directory.joinpath(*(quote(x, safe="")[:200].lstrip(".") for x in parts))
            path.parent.mkdir(parents=True, exist_ok=True)
            with open(f"{path}.yaml", "a") as file:  # hooks can share a name
                file.write(f"---\n{dump(value)}")
    except OSError as error:
        raise InvalidRequest(
            f"--output-dir: cannot create {directory}: {error.strerror}"
        ) from error
