"""Find the tools that plan the example."""

from pathlib import Path

from foretell.errors import ToolUnusable
from foretell.system.settings import Settings


async def find_demo_helm(settings: Settings) -> Path:
    """Return helm. Unlike a plan, the demo replaces an outdated helm on PATH with the pinned one.

    Raises InvalidRequest if it can't be downloaded.
    """
    from foretell.kubernetes.helm.client import inspect_helm
    from foretell.system.toolchain import HELM, Toolchain

    toolchain = Toolchain(settings)
    if settings.helm:
        return settings.helm

    try:
        helm = await inspect_helm(await toolchain.find(HELM))
    except ToolUnusable:
        return await toolchain.find_pinned(HELM)
    return helm.path


async def ensure_opentofu(settings: Settings) -> None:
    """Download OpenTofu unless it's on PATH, and check that it runs on this machine.

    Raises AgentError.
    """
    from foretell.system.toolchain import TOFU, Toolchain
    from foretell.terraform.cli import find_terraform

    executable = await Toolchain(settings).find(TOFU)
    await find_terraform(str(executable))
