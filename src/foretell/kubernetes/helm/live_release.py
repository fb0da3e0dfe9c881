"""Read the manifests and values of an installed release from its cluster."""

import json
import tempfile
from functools import partial
from pathlib import Path
from typing import Any

from foretell.errors import AgentRejected, AgentUnavailable
from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.helm.client import MAKE_RELATIVE, HelmBinary, HelmClient, format_helm_error
from foretell.kubernetes.helm.config import HelmConfig
from foretell.kubernetes.helm.values import parse_single_map
from foretell.system.isolation.scratch import get_scratch_directory
from foretell.system.net.allowed_servers import Network
from foretell.text.nested import get_map, get_maps

_KUBECONFIG = "kubeconfig"
_EXEC_KEYS = ("exec", "auth-provider")
_FILE_KEYS = ("tokenFile", "client-certificate", "client-key", "certificate-authority")
_PERMANENT_ERRORS = ("unauthorized", "forbidden", "invalid configuration", "x509")
"""Parts of helm's messages for errors that a retry doesn't fix."""


class LiveRelease(Frozen):
    """Manifests, hooks and values of the deployed revision.

    `note` is a warning if the latest revision isn't deployed, for example because it failed.
    """

    text: NoRepr[str]
    values: NoRepr[dict[str, Any]]
    note: str = ""


async def read_live_release(
    binary: HelmBinary, release_name: str, config: HelmConfig, network: Network
) -> LiveRelease | None:
    """Return the release from the cluster of `config.kubeconfig`, or None if there is none.

    Raises AgentUnavailable if the cluster can't be reached.
    """
    kubeconfig = config.kubeconfig or ""
    _check_kubeconfig(kubeconfig)

    with tempfile.TemporaryDirectory(dir=get_scratch_directory()) as name:
        helm = HelmClient(binary, Path(name), config.timeout).with_network(network)
        helm = helm.create_credentials_file(helm.directory / _KUBECONFIG, kubeconfig)
        query = partial(_query_release, helm, release_name, config.namespace)
        history = json.loads(await query("history", "--output=json") or "[]")
        if not history or history[-1]["status"] == "uninstalled":
            return None
        latest = history[-1]

        # After a failed upgrade, use the last successful revision. Without one, use the latest.
        deployed = [revision for revision in history if revision["status"] == "deployed"]
        number = (deployed or history)[-1]["revision"]
        revision_option = f"--revision={number}"
        manifests = [await query("get", part, revision_option) for part in ("manifest", "hooks")]
        values = await query("get", "values", revision_option, "--output=json")

    text = "\n---\n".join(manifest for manifest in manifests if manifest is not None)
    release = LiveRelease(text, json.loads(values or "null") or {})
    if latest["status"] == "deployed":
        return release
    note = (
        f"revision {latest['revision']} of the live release is {latest['status']}: the current side"
        f" is revision {number}, but the cluster may have objects from both revisions"
    )
    return replace(release, note=note)


async def _query_release(
    helm: HelmClient, release: str, namespace: str, *arguments: str
) -> str | None:
    """Return helm's output for a release, or None if there is no such release."""
    completed = await helm.run(
        *arguments,
        release,
        f"--namespace={namespace}",
        f"--kubeconfig={helm.directory / _KUBECONFIG}",
    )
    if completed.returncode == 0:
        return completed.stdout.decode("utf-8", "replace")

    reason = format_helm_error(completed, {helm.directory: MAKE_RELATIVE})
    if "release: not found" in reason:
        return None
    message = (
        f"helm could not read the live release {release} in namespace {namespace}: "
        f"{reason or f'status {completed.returncode}'}"
    )
    if any(phrase in reason.lower() for phrase in _PERMANENT_ERRORS):
        raise AgentRejected(f"{message}; check the kubeconfig and its permissions")
    raise AgentUnavailable(message)


def _check_kubeconfig(text: str) -> None:
    """Raise AgentRejected for a kubeconfig that runs commands or reads local files."""
    value = parse_single_map(text, "the kubeconfig")
    if not value:
        raise AgentRejected("the kubeconfig is invalid: expected one map")

    keys = _list_entry_keys(value, "user") | _list_entry_keys(value, "cluster")
    for key in sorted(keys):
        if key in _EXEC_KEYS:
            raise AgentRejected(
                f"the kubeconfig must not run a command ({key}): use a token or a certificate"
            )
        if key in _FILE_KEYS:
            inline_key = "token" if key == "tokenFile" else f"{key}-data"
            raise AgentRejected(
                f"the kubeconfig must not refer to a file ({key}): put its content in {inline_key}"
            )


def _list_entry_keys(kubeconfig: dict[str, Any], kind: str) -> set[str]:
    """Return the keys of all entries of one kind: `user` or `cluster`."""
    return {key for entry in get_maps(kubeconfig, f"{kind}s") for key in get_map(entry, kind)}
