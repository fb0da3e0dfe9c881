"""Find the job's checkout, and read a stack with the files that the job has prepared there.

`terraform/prepared.py` explains the terms.
"""

import asyncio
import os
import posixpath
from collections.abc import Sequence
from pathlib import Path

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected, InvalidRequest
from foretell.model.inputs.context import Checkout
from foretell.model.inputs.dispatch import DispatchContext
from foretell.system.planned_checkouts import PlannedCheckouts
from foretell.system.tree import find_work_tree
from foretell.terraform.cli_agent.config import TerraformConfig
from foretell.terraform.prepared import OPTION, JobFiles, make_missing_error
from foretell.terraform.repositories import LOCAL_REPOSITORY
from foretell.terraform.stack import Stack
from foretell.text.globs import matches_any
from foretell.text.paths import join


def find_checkout(context: DispatchContext, url: str) -> Path:
    """Return the absolute path of the user's work tree of the repository at `url`.

    If there is no work tree, return a relative path that is only a directory name, such as `infra`
    for `https://example.com/infra.git?ref=main`.
    """
    if url != LOCAL_REPOSITORY:
        url_without_query = url.partition("?")[0].rstrip("/")
        return Path(posixpath.basename(url_without_query).removesuffix(".git"))

    # A checkout without a revision is a copy of the uncommitted files, not the user's directory.
    commits = [checkout for checkout in context.revisions or () if checkout.revision]
    directory = Path(commits[0].repository) if commits else Path.cwd()
    try:
        return find_work_tree(directory.resolve())
    except InvalidRequest:
        return Path(directory.name)


def find_job_files(
    context: DispatchContext, config: TerraformConfig, tools: AgentTools, secrets: Sequence[Path]
) -> JobFiles | None:
    """Return the config's prepared files, or None if it lists none. `secrets` are private files."""
    if not config.prepared:
        return None

    checkout = find_checkout(context, config.repository.url)
    if not (tools.settings.is_local and checkout.is_absolute()):
        raise AgentRejected(
            "`prepared` needs the checkout of a job, with `repository.url: .`. A server can't "
            "prepare files: plan this stack in a CI job"
        )
    return JobFiles(checkout, config.prepared, (*tools.settings.private_paths, *secrets))


async def add_job_files(job_files: JobFiles | None, tree: Path, tools: AgentTools) -> Path:
    """Return the overlay of a commit's files, or those files if nothing is prepared."""
    if job_files is None:
        return tree
    return await tools.run_cache.call("", asyncio.to_thread, job_files.make_overlay, tree)


def explain_missing_files(context: DispatchContext, config: TerraformConfig, tree: Path) -> None:
    """Raise AgentRejected if `tree` lacks a variables or backend file that a job would prepare."""
    paths = (join(config.repository.path, name) for name in config.var_files + config.backend_files)
    for path in paths:
        if path.startswith(("/", "../")) or os.path.lexists(tree / path):
            continue
        if matches_any(path, config.prepared):
            raise make_missing_error(path)
        checkout = find_checkout(context, config.repository.url)
        if checkout.is_absolute() and os.path.isfile(checkout / path):
            raise AgentRejected(
                f"{path} isn't in git, so a plan doesn't get it. Commit it, or list it in {OPTION}"
            )


async def require_same_origins(
    context: DispatchContext, job_files: JobFiles, stack: Stack, tools: AgentTools
) -> None:
    """Raise AgentRejected if the job has prepared the stack's files for another commit."""
    planned = context.side.checkout
    if context.proposed is None or not (planned and planned.revision):
        return

    checked_out = Checkout(str(job_files.checkout), "HEAD")
    tree = await PlannedCheckouts(tools.settings).check_out(checked_out)
    for path, file in stack.prepared.items():
        origins = await asyncio.to_thread(job_files.read_origins, path, tree)
        if differing := sorted(origins.items() ^ file.origins.items()):
            raise AgentRejected(
                f"the prepared file {path} may be outdated, because the checkout has another "
                f"{differing[0][0]} than the commit to plan. Check out that commit, or merge the "
                "target branch into the pull request"
            )
