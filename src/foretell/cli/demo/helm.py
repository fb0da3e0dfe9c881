"""Find a helm that can render the example."""

from pathlib import Path

from foretell.errors import ProgramUnusable
from foretell.system.settings import Settings


async def find_demo_helm(settings: Settings) -> Path:
    """Return helm. Unlike a plan, the demo replaces an outdated helm on PATH with the pinned one.

    Raises InvalidRequest if it can't be downloaded.
    """
    from foretell.kubernetes.helm.client import inspect_helm
    from foretell.system.programs import HELM, Programs

    programs = Programs(settings)
    try:
        return settings.helm or (await inspect_helm(await programs.find(HELM))).path
    except ProgramUnusable:
        return await programs.find_pinned(HELM)
