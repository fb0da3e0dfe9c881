"""Build the container image with `make image`, and run it without a container engine."""

import fcntl
import json
import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.support.paths import ROOT
from tests.support.tools.build import get_cache_directory

NAME = "localhost/foretell:test"
_CACHED_STAGES = 5
"""How many untagged images stay in the cache. Each build adds up to four."""

# `buildah run` can't make the root read-only.
_MOUNT_AND_RUN = """
root=$1 user=$2
shift 2
mount --bind --read-only "$root" "$root"
mount --types tmpfs --options noexec tmpfs "$root/tmp"
mount --types proc proc "$root/proc"
mount --rbind /dev "$root/dev"
exec chroot "$root" setpriv --reuid="${user%:*}" --regid="${user#*:}" --clear-groups \
    --no-new-privs --pdeathsig=TERM env -i "$@"
"""


@dataclass(frozen=True, slots=True)
class Image:
    """The mounted files of the image, and the `config` object of its OCI configuration."""

    root: Path
    config: Mapping[str, Any]

    def make_command(self, *argv: str, **env: str) -> list[str]:
        """Return a command that runs `argv` as the image's user. Only /tmp is writable."""
        variables = [*self.config["Env"], *(f"{name}={value}" for name, value in env.items())]
        shell = ["unshare", "--mount", "sh", "-ec", _MOUNT_AND_RUN, "sh"]
        return [*shell, str(self.root), self.config["User"], *variables, *argv]


@contextmanager
def build_image(find: Callable[[str], Path], debian_root: Path) -> Iterator[Image]:
    """Build and mount the image, with the tools that are already built. Layers are cached."""
    storage = get_cache_directory() / "containers"
    buildah = [str(find("buildah")), f"--root={storage}/images", f"--runroot={storage}/run"]

    def run(*arguments: str) -> str:
        return subprocess.check_output([*buildah, *arguments], text=True).strip()

    storage.mkdir(parents=True, exist_ok=True)
    with (storage / "lock").open("w") as lock, tempfile.TemporaryDirectory() as tools:
        # A second test process waits, and then finds all layers in the cache.
        fcntl.flock(lock, fcntl.LOCK_EX)
        base = f"localhost/{debian_root.name}"
        if base not in run("images", "--format={{.Name}}").split():
            container = run("from", "scratch")
            run("add", container, str(debian_root), "/")
            run("commit", "--rm", container, base)

        for name in ("helm4", "kustomize", "opa", "kube-apiserver", "etcd", "kyverno"):
            shutil.copy2(find(name), tools)
        options = f"--build-arg BASE_IMAGE={base} --build-context tools={tools}"
        variables = [f"BUILDER={shlex.join(buildah)}", f"IMAGE={NAME}", f"BUILD_OPTIONS={options}"]
        env = os.environ | {"BUILDAH_ISOLATION": "chroot", "BUILDAH_LAYERS": "true"}
        subprocess.run(["make", "image", *variables], cwd=ROOT, env=env, check=True)
        container = run("from", NAME)
        # Newest first. Removing fails for an image that another test process still uses.
        for unused in run("images", "--quiet", "--filter=dangling=true").split()[_CACHED_STAGES:]:
            subprocess.run([*buildah, "rmi", unused], capture_output=True, check=False)

    try:
        config = json.loads(run("inspect", "--type=image", NAME))["OCIv1"]["config"]
        yield Image(Path(run("mount", container)), config)
    finally:
        run("rm", container)
