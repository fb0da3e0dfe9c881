"""Write the shell command that renders a target, for users to compare with their pipeline."""

import json
import re
import shlex
from collections.abc import Iterator, Mapping

from foretell.discovery.overrides import read_agent_config
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.inventory.load.schema import DiscoveryModel
from foretell.secrets.masking import Secrets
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
            words = ["helmfile", "template", "-f", path, "-e", target.helmfile_environment]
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
    for assignment in _list_assignments(Secrets().mask_value(dict(target.values))):
        words += ["--set-json", assignment]
    for key, file in sorted(target.set_files.items()):
        words += ["--set-file", f"{key}={file}"]
    return words


def _list_assignments(values: Mapping[str, object], prefix: str = "") -> Iterator[str]:
    r"""Yield one assignment for each leaf. Setting a whole map would replace that of a file.

    >>> print(*_list_assignments({"ingress": {"enabled": True, "a.b/c": ["d"]}}))
    ingress.enabled=true ingress.a\.b/c=["d"]
    """
    for name, value in values.items():
        key = prefix + _SPECIAL_CHARACTER.sub(r"\\\g<0>", name)
        if isinstance(value, Mapping):
            yield from _list_assignments(value, f"{key}.")
        else:
            yield f"{key}={json.dumps(value)}"
