"""`--terraform-json`: save the masked plan of each stack, for tools such as Checkov.

    plans/
    ├── shop+prod+main.foretell.json    DEPLOYMENT+ENVIRONMENT+RESOURCE, each percent-encoded
    └── foretell-plans.txt              the files that a scanner must find, one on each line

The list also names the affected stacks that have no plan, so that a pipeline can fail for them. It
is written last, and only if all stacks are known and all plans are saved.

The directory may be in the checkout of a pull request, which can add files and links to it.
"""

import json
import os
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import typer

from foretell.errors import InvalidRequest
from foretell.model.invocation import Invocation, Status
from foretell.model.plan import InvocationId, PlanStatus
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.state import InvocationState, TargetState
from foretell.planning.local import locate_inventory
from foretell.planning.options import ResultsCallback
from foretell.text.wording import pluralize

_SUFFIX: Final = ".foretell.json"
_LIST_FILE: Final = "foretell-plans.txt"


def make_terraform_json_writer(directory: Path, inventory: Path | None) -> ResultsCallback:
    """Delete the files of an earlier run now, in case this one fails.

    Raises:
        InvalidRequest: The directory can't be used. The returned function raises this too.
    """
    checkout, _ = locate_inventory(inventory)
    _clear(directory, checkout)
    return partial(_save_plans, directory=directory, checkout=checkout)


def _clear(directory: Path, checkout: Path) -> None:
    """Create the directory, and delete Foretell's files in it."""
    for path in (directory, *directory.parents):
        if path.is_symlink() and path.parent.resolve().is_relative_to(checkout.resolve()):
            raise InvalidRequest(
                f"--terraform-json: {path} is a symbolic link in the repository, which could lead "
                "anywhere. Choose another directory"
            )

    try:
        directory.mkdir(parents=True, exist_ok=True)
        for file in (directory / _LIST_FILE, *directory.glob(f"*+*+*{_SUFFIX}")):
            file.unlink(missing_ok=True)
    except OSError as error:
        message = f"--terraform-json: cannot write {error.filename}: {error.strerror}"
        raise InvalidRequest(message) from error


async def _save_plans(
    plans: Sequence[PlanReport],
    invocations: Mapping[InvocationId, Invocation],
    directory: Path,
    checkout: Path,
) -> None:
    _clear(directory, checkout)  # Terraform has run the change's code since the first time

    documents = {}
    missing = set()
    for name, stack in _list_stacks(plans):
        is_unchanged = {result.has_changes for result in stack.results} == {False}
        if document := _get_document(invocations.get(stack.id)):
            documents[name] = document
        elif stack.evidence.is_affected and not is_unchanged:
            missing.add(name)

    try:
        for name, document in documents.items():
            _create_file(directory / name, json.dumps(document))
        if all(plan.status is PlanStatus.COMPLETED for plan in plans):
            names = sorted(missing.union(documents))
            _create_file(directory / _LIST_FILE, "".join(f"{name}\n" for name in names))
    except OSError as error:  # the pull request still needs its report
        typer.echo(f"warning: cannot save the plans in {directory}: {error.strerror}", err=True)
        return

    summary = f"saved {pluralize(len(documents), 'Terraform plan')} in {directory}"
    if missing:
        summary += f", but none for {pluralize(len(missing), 'affected stack')}"
    typer.echo(summary, err=True)


def _list_stacks(plans: Sequence[PlanReport]) -> Iterator[tuple[str, InvocationState]]:
    """Yield the file name and the invocation of each enabled stack."""
    for plan in plans:
        targets = [rollup.target for rollup in plan.targets]
        for target in targets:
            for invocation in target.invocations:
                if invocation.agent.is_terraform and invocation.status is not Status.UNSUPPORTED:
                    parts = plan.deployment_slug, *_identify(invocation, target, targets)
                    yield "+".join(quote(part, safe="") for part in parts) + _SUFFIX, invocation


def _identify(
    invocation: InvocationState, target: TargetState, targets: Sequence[TargetState]
) -> Iterator[str]:
    """Yield the environment and the resource, and more only if these aren't unique."""
    yield target.environment_name
    yield target.resource_name

    name = target.environment_name, target.resource_name
    if len({one.ref for one in targets if (one.environment_name, one.resource_name) == name}) > 1:
        yield target.resource_identifier
    if len(target.invocations) > 1:
        yield invocation.agent.name
    if target.is_base_config:
        yield "base"


def _get_document(invocation: Invocation | None) -> Any:
    """Return the masked plan, or None if there is none that a scanner can read.

    HCP Terraform's redacted format has no `planned_values`, so a scanner would find no resources.
    """
    for result in invocation.results if invocation else ():
        if result.policy and "planned_values" in result.policy.proposed:
            return result.policy.proposed
    return None


def _create_file(path: Path, text: str) -> None:
    """Write a file that only its owner can read. The mode "x" follows no link."""
    with open(path, "x", encoding="utf-8", opener=partial(os.open, mode=0o600)) as file:
        file.write(text)
