"""`--policy-input`: save the input that rules get in a local plan, to write tests with it."""

from collections.abc import Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import typer

from foretell.errors import InvalidRequest
from foretell.model.invocation import Invocation
from foretell.model.plan import InvocationId
from foretell.model.status.plan_report import PlanReport
from foretell.planning.options import ResultsCallback
from foretell.policy.input import make_policy_input
from foretell.policy.plan_inputs import UnavailableInput, read_report_inputs
from foretell.text.wording import pluralize
from foretell.text.yaml import dump


def make_policy_input_writer(directory: Path) -> ResultsCallback:
    """Create the directory before anything is planned. Raises InvalidRequest if that fails."""
    try:
        directory.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise InvalidRequest(
            f"--policy-input: cannot create {directory}: {error.strerror}"
        ) from error
    return partial(_write_policy_inputs, directory=directory)


async def _write_policy_inputs(
    plans: Iterable[PlanReport], invocations: Mapping[InvocationId, Invocation], directory: Path
) -> None:
    """Write each invocation's policy input to a YAML file for `foretell policy test`."""
    written: set[Path] = set()

    async def read_input(invocation_id: InvocationId) -> Mapping[str, Any]:
        invocation = invocations[invocation_id]
        return make_policy_input(invocation.context, invocation.results)

    for plan in plans:
        async for policy_input in read_report_inputs(plan, read_input):
            if isinstance(policy_input, UnavailableInput):
                typer.echo(f"warning: {policy_input.target_name}: {policy_input.error}", err=True)
                continue

            name = f"{plan.deployment_slug}-{policy_input.file_stem}"
            if directory / f"{name}.yaml" in written:
                # The targets "a.b" and "a-b" have the same stem.
                name = f"{name}-{len(written)}"
            path = directory / f"{name}.yaml"
            path.write_text(dump({"input": policy_input.document}), encoding="utf-8")
            written.add(path)

    typer.echo(
        f"wrote the policy input to {directory} ({pluralize(len(written), 'file')})", err=True
    )
