"""Download the real Terraform providers that `providers.json` pins, as a filesystem mirror."""

import asyncio
import hashlib
from collections.abc import Iterable
from pathlib import Path

from foretell.system.conda import Channel, download, unpack_file
from foretell.system.settings import read_settings
from foretell.system.toolchain import Pin, read_pins
from tests.support.tools.build import get_cache_directory

PINS = read_pins(Path(__file__).with_name("providers.json"))
_NAMESPACE = "registry.terraform.io/hashicorp"
_GO_PLATFORMS = {
    "linux-64": "linux_amd64",
    "linux-aarch64": "linux_arm64",
    "osx-64": "darwin_amd64",
    "osx-arm64": "darwin_arm64",
}


def install_providers(names: Iterable[str]) -> Path:
    """Download the missing providers, and return a file for `TF_CLI_CONFIG_FILE`."""
    mirror = get_cache_directory() / "providers"
    for name in names:
        asyncio.run(_install(name, PINS[name], mirror))
    config = mirror / "mirror.tfrc"
    config.write_text(
        f'provider_installation {{\n  filesystem_mirror {{ path = "{mirror}" }}\n}}\n'
    )
    return config


def format_requirements(names: Iterable[str]) -> str:
    """Return the `terraform` block that selects these providers of the mirror."""
    lines = [
        f'    {name} = {{ source = "{_NAMESPACE}/{name}", version = "{PINS[name].version}" }}'
        for name in names
    ]
    return "\n".join(["terraform {", "  required_providers {", *lines, "  }", "}", ""])


async def _install(name: str, pin: Pin, mirror: Path) -> None:
    channel = Channel(read_settings().tool_channel)
    archive = await pin.find_archive(channel)
    platform = _GO_PLATFORMS[archive.platform]
    path = f"{_NAMESPACE}/{name}/{pin.version}/{platform}/{pin.package}_v{pin.version}"
    if (mirror / path).exists():
        return
    print(f"downloading {pin.package} {pin.version}", flush=True)
    content = await download(channel.locate(archive.platform, archive.file))
    if hashlib.sha256(content).hexdigest() != archive.checksum:
        raise ValueError(f"{archive.file} doesn't have the checksum in providers.json")
    (mirror / path).parent.mkdir(parents=True, exist_ok=True)
    unfinished = mirror / f".{name}"
    unpack_file(content, f"plugins/{path}", unfinished)
    unfinished.chmod(0o755)
    unfinished.rename(mirror / path)
