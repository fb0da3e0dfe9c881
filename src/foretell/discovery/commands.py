"""Write the shell command that renders a target, for users to compare with their pipeline."""

import json
import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping

from foretell.discovery.overrides import read_agent_config
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.inventory.load.schema import DiscoveryModel
from foretell.secrets.masking import Secrets
from foretell.text.nested import find_scalars
from foretell.text.wording import join_names

_SPECIAL_CHARACTER = re.compile(r"[.,=\[\\]")


def format_render_command(target: DiscoveredTarget, settings: DiscoveryModel) -> str:
    """Return the command to run at the top of the repository. Values like secrets are masked."""
    path = target.path or "."
    match target.tool:
        case Tool.HELM | Tool.APP_OF_APPS | Tool.REMOTE_CHART:
            words = _list_helm_arguments(target)
        case Tool.KUSTOMIZE:
            words = ["kustomize", "build", path]
        case Tool.HELMFILE:
            words = _list_helmfile_arguments(target)
        case Tool.JSONNET:
            words = ["jsonnet", path] if path.endswith(".jsonnet") else ["tk", "show", path]
        case _:
            words = ["kubectl", "apply", "--dry-run=client", "-o", "yaml", "-R", "-f", path]

    differences = []
    if target.exclude:
        differences.append(f"without {join_names(target.exclude)}")
    if overridden := read_agent_config(target, settings):
        differences.append(f"plus {join_names(sorted(overridden))} from `discovery.overrides`")
    command = shlex.join(words)
    return f"{command}  # {', '.join(differences)}" if differences else command


def _list_helm_arguments(target: DiscoveredTarget) -> list[str]:
    words = ["helm", "template", target.release_name]
    if target.tool is not Tool.REMOTE_CHART:
        words.append(f"./{target.path}" if target.path else ".")
    elif target.path.startswith("oci://"):
        words += [target.path, "--version", target.chart_version]
    else:
        repository, _, name = target.path.rpartition("/")
        words += [name, "--repo", repository, "--version", target.chart_version]

    words += ["-n", target.namespace]
    for file in target.files:
        words += ["-f", file]
    for key, value in _list_leaves(Secrets().mask_value(dict(target.values))):
        words += ["--set-json", f"{key}={json.dumps(value)}"]
    for key, file in sorted(target.set_files.items()):
        words += ["--set-file", f"{key}={file}"]
    return words


def _list_helmfile_arguments(target: DiscoveredTarget) -> list[str]:
    secrets = Secrets()
    words = []
    if variables := secrets.mask_value(dict(target.variables or {})):
        words = ["env", *(f"{name}={value}" for name, value in variables.items())]
    words += ["helmfile", "template", "-f", target.path, "-e", target.helmfile_environment]

    # helmfile looks for these files in its own directory.
    is_directory = target.path.endswith("helmfile.d")
    directory = target.path if is_directory else posixpath.dirname(target.path) or "."
    for file in target.files:
        words += ["--state-values-file", posixpath.relpath(file, directory)]
    for path, value in find_scalars(secrets.mask_value(dict(target.values))):
        steps = (f"[{step}]" if isinstance(step, int) else f".{_escape(step)}" for step in path)
        key = "".join(steps).removeprefix(".")
        if isinstance(value, str):
            words += ["--state-values-set-string", f"{key}={value}"]
        else:
            words += ["--state-values-set", f"{key}={json.dumps(value)}"]
    return words


def _list_leaves(values: Mapping[str, object], prefix: str = "") -> Iterator[tuple[str, object]]:
    r"""Yield each leaf with its key. Setting a whole map would replace that of a file.

    >>> print(*dict(_list_leaves({"ingress": {"enabled": True, "a.b/c": ["d"]}})))
    ingress.enabled ingress.a\.b/c
    """
    for name, value in values.items():
        key = prefix + _escape(name)
        if isinstance(value, Mapping):
            yield from _list_leaves(value, f"{key}.")
        else:
            yield key, value


def _escape(name: str) -> str:
    return _SPECIAL_CHARACTER.sub(r"\\\g<0>", name)
