"""Download the pinned tools for the container image.

Usage: python tools/download_image_tools.py CHANNEL DIRECTORY
"""

import asyncio
import sys
from pathlib import Path

from foretell.system.conda import Channel
from foretell.system.toolchain import (
    ETCD,
    HELM,
    KUBE_APISERVER,
    KUSTOMIZE,
    KYVERNO,
    OPA,
    download_executable,
    read_pins,
)


async def main(location: str, directory: str) -> None:
    pins, channel = read_pins(), Channel(location)
    for name in (HELM.name, KUSTOMIZE.name, OPA.name, KUBE_APISERVER.name, ETCD.name, KYVERNO.name):
        archive = await pins[name].find_archive(channel)
        await download_executable(channel, archive, Path(directory, name))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
