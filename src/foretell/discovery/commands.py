"""Write the shell command that renders a target, for users to compare with their pipeline."""

import json
import posixpath
import shlex
from collections.abc import Iterator, Mapping

from foretell.discovery.overrides import read_agent_config
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.helm.integers import find_integers, format_key
from foretell.secrets.masking import Secrets
from foretell.text.nested import FieldPath, find_scalars, get_at
from foretell.text.wording import join_names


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
    values = Secrets().mask_value(dict(target.values))
    integers = find_integers(values)  # `--set-json` would turn them into floats
    passed_with_set = set(integers)
    for path, value in _list_leaves(values):
        if path not in passed_with_set:
            words += ["--set-json", f"{format_key(path)}={json.dumps(value)}"]
    for path in integers:
        words += ["--set", f"{format_key(path)}={get_at(values, path)}"]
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
        key = format_key(path)
        if isinstance(value, str):
            words += ["--state-values-set-string", f"{key}={value}"]
        else:
            words += ["--state-values-set", f"{key}={json.dumps(value)}"]
    return words


def _list_leaves(
    values: Mapping[str, object], parent: FieldPath = ()
) -> Iterator[tuple[FieldPath, object]]:
    """Yield each scalar or list with its path. Setting a whole map would replace that of a file.

    >>> dict(_list_leaves({"ingress": {"enabled": True, "hosts": ["a"]}}))
    {('ingress', 'enabled'): True, ('ingress', 'hosts'): ['a']}
    """
    for name, value in values.items():
        if isinstance(value, Mapping):
            yield from _list_leaves(value, (*parent, name))
        else:
            yield (*parent, name), value
