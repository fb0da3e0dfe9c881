"""A minimal Debian system that stands in for public base images, so tests need no registry."""

import fcntl
import os
import shutil
import subprocess
from pathlib import Path

from tests.support.tools.build import MissingTool, get_cache_directory

SUITE = "trixie"
PACKAGES = "ca-certificates,curl,git"
# Slim images leave these out too.
UNUSED_DIRECTORIES = (
    "usr/share/doc",
    "usr/share/locale",
    "usr/share/man",
    "var/cache/apt",
    "var/lib/apt/lists",
)


def build_debian_root() -> Path:
    """Return the cached root directory. The first call builds it, which takes a few minutes.

    Raises MissingTool without root permissions or debootstrap.
    """
    if os.geteuid() != 0 or shutil.which("debootstrap") is None:
        raise MissingTool("container tests need root permissions and the package debootstrap")
    root = get_cache_directory() / f"debian-{SUITE}"
    root.parent.mkdir(parents=True, exist_ok=True)
    with root.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not root.exists():
            partial = root.with_suffix(".partial")
            shutil.rmtree(partial, ignore_errors=True)
            _bootstrap(partial)
            partial.rename(root)
    return root


def _bootstrap(root: Path) -> None:
    # With its own mount namespace, an interrupted debootstrap leaves nothing mounted.
    debootstrap = ["unshare", "--mount", "debootstrap", "--variant=minbase"]
    subprocess.run([*debootstrap, f"--include={PACKAGES}", SUITE, root], check=True)
    for directory in UNUSED_DIRECTORIES:
        shutil.rmtree(root / directory)
    # Trust the same CAs as this machine, which can be behind a company's proxy.
    certificates = "usr/local/share/ca-certificates"
    shutil.copytree(Path("/", certificates), root / certificates, dirs_exist_ok=True)
    subprocess.run(["chroot", root, "/usr/sbin/update-ca-certificates"], check=True)
