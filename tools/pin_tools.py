"""Pin the archives of the versions in files such as `system/tools.json`, for all platforms.

Usage: python tools/pin_tools.py FILE...

To update a tool, change its `version` in the file, and run `make pin-tools`. Archives of
envtest are kept: take their URLs and checksums from `envtest-releases.yaml` in controller-tools.
"""

import asyncio
import sys
from pathlib import Path

import msgspec

from foretell.frozen import replace
from foretell.system.conda import Channel
from foretell.system.toolchain import PLATFORMS, Pin, read_pins

CHANNEL = Channel("conda-forge")


async def update_pin(pin: Pin) -> Pin:
    kept = {archive.platform: archive for archive in pin.archives if not archive.is_in_channel}
    archives = []
    for platform in PLATFORMS.values():
        if archive := kept.get(platform) or await pin.search_index(CHANNEL, platform):
            archives.append(archive)
        else:
            print(f"{pin.package} {pin.version}: no package for {platform}", file=sys.stderr)
    return replace(pin, archives=tuple(archives))


async def main(files: list[str]) -> None:
    for file in map(Path, files):
        pins = {name: await update_pin(pin) for name, pin in read_pins(file).items()}
        file.write_bytes(msgspec.json.format(msgspec.json.encode(pins)) + b"\n")


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1:]))
