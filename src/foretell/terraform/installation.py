"""Read what `init` has set up in a root module, and which state a plan file was made for.

An approval covers the backend, the providers, the downloaded modules and the state's lineage, but
`show -json` doesn't report these. So they're read from Terraform's own files: the data directory
(`.terraform`), the lock file, and the plan file, which is a zip archive with copies of the state.
"""

import json
import os
import re
import zipfile
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final

from foretell.errors import AgentRejected
from foretell.model.digest import digest
from foretell.system.tree import is_inside_any
from foretell.terraform.graph.outputs import list_saved_outputs
from foretell.terraform.names import CONFIGURATION_SUFFIXES, DATA_DIR, DEFAULT_WORKSPACE
from foretell.terraform.plan.approval import StackSetup, StateBackend
from foretell.terraform.plan.plan import REMOTE_STATE
from foretell.terraform.plan.stack_result import ReadOutput
from foretell.terraform.stack import digest_directory
from foretell.text.decoding import decode_for_search

LOCK_FILE: Final = ".terraform.lock.hcl"
_REMOVED_WITH_PROVISIONER: Final = re.compile(r'(?s)(?>.*?\bremoved\s*+[{/"]).*\bprovisioner\b')
"""The start of a `removed` block in HCL or JSON, and the word `provisioner` anywhere after it.

This errs on the side of matching, because a missed provisioner would run without permission.
"""
_JSON_ESCAPE: Final = re.compile(r"\\u([0-9a-fA-F]{4})")
_LINEAGE: Final = re.compile(rb'"lineage":\s*"([\w-]+)"')
_STATE_HEADER_BYTES: Final = 1024
_MAX_STATE_BYTES: Final = 512 * 1024**2


def read_installation(module: Path, data_dir: Path, workspace: str | None, top: Path) -> StackSetup:
    """Return what `init` has set up. Call it before `plan`, whose code can change the files.

    Raises AgentRejected if a module isn't below `top`.
    """
    downloads = data_dir / "modules"
    return StackSetup(
        backend=read_backend(data_dir, workspace),
        providers=_read_provider_locks(module / LOCK_FILE),
        modules={
            path.name: digest("module1", digest_directory(path)) for path in downloads.glob("*/")
        },
        has_removed_provisioner=_has_provisioner_in_removed_block(module, data_dir, top),
    )


def get_data_dir(module: Path, environment: Mapping[str, str]) -> Path:
    """Return the data directory of a root module, normally `.terraform`."""
    return module / (environment.get("TF_DATA_DIR") or DATA_DIR)


def find_workspace(data_dir: Path, environment: Mapping[str, str]) -> str | None:
    """Return the workspace that TF_WORKSPACE or `workspace select` has chosen, if any."""
    file = data_dir / "environment"
    selected = file.read_text("utf-8", "replace").strip() if os.path.isfile(file) else None
    return environment.get("TF_WORKSPACE") or selected


def read_backend(data_dir: Path, workspace: str | None) -> StateBackend:
    """Return the backend that `init` has recorded in the data directory, without null settings.

    If there is no valid record, the backend's type is "", as for a module without a backend block.
    """
    workspace = workspace or DEFAULT_WORKSPACE
    try:
        backend = json.loads(_read_text(data_dir / "terraform.tfstate"))["backend"]
        settings = {name: value for name, value in backend["config"].items() if value is not None}
        return StateBackend(str(backend["type"]), settings, workspace)
    except ValueError, LookupError, TypeError, AttributeError, RecursionError:
        return StateBackend(workspace=workspace)


def read_lineage(plan_file: Path) -> str:
    """Return the id of the state in a plan file, or "" if it's unreadable, as when encrypted."""
    match = _LINEAGE.search(_read_member(plan_file, "tfstate", _STATE_HEADER_BYTES))
    return match[1].decode() if match else ""


def read_previous_outputs(plan_file: Path) -> tuple[ReadOutput, ...]:
    """Return what the stack's last apply has read from other states. `show -json` omits that."""
    state = _read_member(plan_file, "tfstate-prev", _MAX_STATE_BYTES)
    return list_saved_outputs(state) if REMOTE_STATE.encode() in state else ()


def _read_member(plan_file: Path, name: str, max_bytes: int) -> bytes:
    try:
        with zipfile.ZipFile(plan_file) as archive, archive.open(name) as member:
            return member.read(max_bytes)
    except OSError, KeyError, zipfile.BadZipFile:
        return b""


def _read_text(file: Path) -> str:
    return decode_for_search(file.read_bytes()) if file.is_file() else ""


def _read_provider_locks(file: Path) -> dict[str, list[str]]:
    """Return the version and the checksums of each provider (Terraform, "Dependency Lock File").

    `init` adds an `h1:` checksum for the platform that it runs on, so those can differ between the
    plan and the apply. They're used only if a provider has no `zh:` checksums.
    """
    locks = {}
    for block in re.split(r'(?m)^provider "', _read_text(file))[1:]:
        name, _, body = block.partition('"')
        version = re.findall(r'version *= *"([^"]+)"', body)
        checksums = re.findall(r'"(zh:\w+)"', body) or re.findall(r'"(h1:[\w+/=]+)"', body)
        locks[name] = [*version, *sorted(checksums)]
    return locks


def _has_provisioner_in_removed_block(module: Path, data_dir: Path, top: Path) -> bool:
    """Return whether a `removed` block may have a provisioner. True if the files can't be read.

    This searches the modules' files, because a plan omits `removed` blocks.
    """
    try:
        texts = _read_module_files(list_module_directories(module, data_dir, top))
        return any(map(_REMOVED_WITH_PROVISIONER.match, texts))
    except OSError, ValueError, KeyError, TypeError, RecursionError:
        return True


def list_module_directories(root: Path, data_dir: Path, top: Path) -> set[Path]:
    """Return the root module and the installed ones. Raises AgentRejected for one outside `top`."""
    manifest = data_dir / "modules/modules.json"
    modules = json.loads(manifest.read_bytes())["Modules"] if manifest.exists() else None
    directories = {root, *(root / module["Dir"] for module in modules or ())}
    if not all(is_inside_any(directory, [top]) for directory in directories):
        raise AgentRejected(
            "a module is outside of the stack's copy: start its `source` with ./ or ../"
        )
    return directories


def _read_module_files(directories: Iterable[Path]) -> Iterator[str]:
    """Yield the text of each configuration file of the modules."""
    for directory in directories:
        for file in directory.glob("[!.]*"):
            if file.name.endswith(CONFIGURATION_SUFFIXES) and not file.is_dir():
                text = decode_for_search(file.read_bytes())
                # Decode escapes, or a JSON file could disguise a key as "\u0072emoved".
                yield _JSON_ESCAPE.sub(lambda escape: chr(int(escape[1], 16)), text)
