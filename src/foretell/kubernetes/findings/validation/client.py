"""Send objects to the private API server that validates a change, and remove them again.

It differs from an ordinary Kubernetes client in two ways:

- Manifests are untrusted. They must not make the server open a connection, or reach another
  endpoint through a name such as `web/proxy`. `_write` enforces that.
- The server has no controllers, so the client sets the status that admission depends on.
"""

import asyncio
import re
from enum import Enum
from urllib.parse import quote

from foretell.errors import Unavailable
from foretell.frozen import Frozen
from foretell.kubernetes.findings.validation.dry_run import (
    CLAIM,
    POLICY_GROUP,
    QUOTA,
    MissingApi,
    make_object,
)
from foretell.kubernetes.objects.identity import CRD, NAMESPACE, KubeObject, read_group_kind
from foretell.system.api_server import ApiServer
from foretell.system.net.http import UNAVAILABLE_STATUSES, Response
from foretell.text.exact_json import dumps
from foretell.text.nested import get_field, get_map, get_maps

POLL_SECONDS = 0.02
_PATH_SEGMENT = re.compile(r"(?!\.\.?$)[^/%]+")
"""A name that is safe in a URL: neither `.` nor `..`, and without `/` or `%`."""
_DRY_RUN = {"dryRun": "All"}
_ROLES = "/apis/rbac.authorization.k8s.io/v1/clusterroles"
_PRERELEASE = re.compile(r"v\d++(?:alpha|beta)\d++")
_NEVER_STORED = {
    # The server would connect to what these name.
    (POLICY_GROUP, "MutatingWebhookConfiguration"),
    (POLICY_GROUP, "ValidatingWebhookConfiguration"),
    ("apiregistration.k8s.io", "APIService"),
    # These would outlive the session, or change the other objects.
    (POLICY_GROUP, "MutatingAdmissionPolicy"),
    (POLICY_GROUP, "MutatingAdmissionPolicyBinding"),
    ("networking.k8s.io", "ServiceCIDR"),
    ("networking.k8s.io", "IPAddress"),
}


class _Operation(Enum):
    """A way to write an object. The value is the request's content type."""

    CREATE = "application/json"
    APPLY = "application/apply-patch+yaml"
    MERGE = "application/merge-patch+json"


class _Resource(Frozen):
    """The plural name of a kind, and whether its objects are in a namespace."""

    plural: str
    is_namespaced: bool


def is_accepted(response: Response) -> bool:
    """Return whether the request succeeded."""
    return response.status < 300


def get_namespace(value: KubeObject) -> str:
    """Return the namespace that an object is sent to, if its kind has one."""
    return str(value["metadata"].get("namespace") or "default")


class DryRunClient:
    """A client for one validation. Its methods raise Unavailable if the server doesn't respond.

    Writing a kind that isn't served raises KeyError: test for that with `find_missing_api`.

    Attributes:
        stored: The objects that it has written, by URL path, in the order of their creation.
    """

    def __init__(self, server: ApiServer) -> None:
        self.stored: dict[str, KubeObject] = {}
        self._http = server.http
        self._built_in_groups = server.api_versions
        self._resources: dict[str, dict[str, _Resource]] = {}  # by API version, then by kind

    async def find_missing_api(self, value: KubeObject) -> MissingApi | None:
        """Return why the server can't take the object, or None if it serves its kind."""
        api_version = str(value["apiVersion"])
        kind = value["kind"]
        if kind in await self._discover(api_version):
            return None

        group = api_version.rpartition("/")[0]
        if group not in self._built_in_groups:
            has_crd = any(
                read_group_kind(stored) == CRD and _read_defined_kind(stored) == (group, kind)
                for stored in self.stored.values()
            )
            # The group of a CRD must have a dot, so `app/v1` can only be a mistake.
            return MissingApi.UNSERVED if has_crd or "." not in group else MissingApi.NO_CRD

        versions = self._built_in_groups[group]
        served_in = [version for version in versions if kind in await self._discover(version)]
        # A CronJob in `batch/v1beta1` is a plain mistake, because `batch/v1` serves the kind.
        known_versions = served_in or [api_version]
        is_prerelease = all(_PRERELEASE.search(version) for version in known_versions)
        return MissingApi.PRERELEASE if is_prerelease else MissingApi.UNSERVED

    def has_namespace(self, name: str) -> bool:
        """Return whether this client has stored the Namespace."""
        return f"/api/v1/namespaces/{name}" in self.stored

    async def is_namespaced(self, value: KubeObject) -> bool:
        """Return whether the object's kind is served, and has namespaces."""
        resource = (await self._discover(str(value["apiVersion"]))).get(value["kind"])
        return resource is not None and resource.is_namespaced

    async def apply(self, value: KubeObject, *, dry_run: bool = False) -> Response:
        """Use server-side apply."""
        return await self._write(_Operation.APPLY, value, body=value, dry_run=dry_run)

    async def create(self, value: KubeObject, *, dry_run: bool = False) -> Response:
        """Create an object as client-side apply does. Unknown fields only cause a warning."""
        return await self._write(_Operation.CREATE, value, body=value, dry_run=dry_run)

    async def apply_client_side(self, value: KubeObject) -> Response:
        """Create the object, or patch the version that this client has stored."""
        old = self.stored.get(await self._format_path(value))
        if old is None:
            return await self.create(value)
        return await self._write(_Operation.MERGE, value, body=_make_merge_patch(old, value))

    async def remove_job(self, value: KubeObject) -> None:
        """Delete the Job or Pod of this name, if this client has stored one."""
        path = await self._format_path(value)
        if value["kind"] in ("Job", "Pod") and path in self.stored:
            await self.remove(path)

    async def try_deletion(self, value: KubeObject) -> Response | None:
        """Dry-run the deletion of an object. Return None unless this client has stored it."""
        path = await self._format_path(value)
        if path not in self.stored:
            return None
        return _require_available(await self._http.request("DELETE", path, params=_DRY_RUN))

    async def remove(self, path: str) -> bool:
        """Delete a stored object, or reset a Namespace. Return whether that succeeded."""
        value = self.stored.pop(path)
        if read_group_kind(value) == NAMESPACE:
            # Without a controller, a deleted Namespace would stay in `Terminating` forever.
            bare = make_object("v1", "Namespace", value["metadata"]["name"])
            if value == bare:
                return True
            return is_accepted(await self._http.request("PUT", path, body=bare))

        options = {"propagationPolicy": "Background", "gracePeriodSeconds": "0"}
        response = await self._http.request("DELETE", path, params=options)
        if not is_accepted(response) and response.status != 404:
            return False  # Kubernetes' own objects, such as the class system-node-critical
        while read_group_kind(value) == CRD and is_accepted(await self._http.request("GET", path)):
            await asyncio.sleep(POLL_SECONDS)
        return True

    async def _discover(self, api_version: str) -> dict[str, _Resource]:
        """Return the served kinds. An untrusted `api_version` is requested only if it's listed."""
        is_listed = api_version in self._built_in_groups.get(api_version.rpartition("/")[0], ())
        if is_listed and api_version not in self._resources:
            listing = await self._http.request("GET", _format_prefix(api_version))
            self._resources[api_version] = {
                entry["kind"]: _Resource(entry["name"], entry["namespaced"])
                for entry in listing.json()["resources"]
                if "/" not in entry["name"] and "patch" in entry["verbs"]
            }
        return self._resources.get(api_version, {})

    async def _format_path(self, value: KubeObject) -> str:
        api_version = str(value["apiVersion"])
        resource = (await self._discover(api_version))[value["kind"]]
        scope = f"/namespaces/{_quote(get_namespace(value))}" if resource.is_namespaced else ""
        name = _quote(str(value["metadata"]["name"]))
        return f"{_format_prefix(api_version)}{scope}/{resource.plural}/{name}"

    async def _write(
        self, operation: _Operation, value: KubeObject, *, body: KubeObject, dry_run: bool = False
    ) -> Response:
        """Write the object `value`, by sending `body`: the object itself, or a patch."""
        name = str(value["metadata"]["name"])
        if not _PATH_SEGMENT.fullmatch(name):
            # No kind allows such a name, and in a URL it could select a subresource. To get the
            # server's own error for it, send it in the body of an empty ClusterRole instead.
            role = {"metadata": {"name": name}}
            return await self._http.request("POST", _ROLES, body=role, params=_DRY_RUN)

        kind = read_group_kind(value)
        path = await self._format_path(value)
        stores = not dry_run and kind not in _NEVER_STORED
        if kind == CRD and get_map(body, "spec"):  # the server would call a conversion webhook
            body = body | {"spec": body["spec"] | {"conversion": {"strategy": "None"}}}
        if not await self.is_namespaced(value):
            body = body | {"metadata": _without(body["metadata"], "namespace")}

        response = await self._send(operation, path, body, dry_run=not stores)
        if is_accepted(response) and stores:
            self.stored[path] = value
            if kind == CRD:
                await self._register_when_served(path, response.json())
            else:
                await self._set_status(path, response.json())
        return response

    async def _send(
        self, operation: _Operation, path: str, body: KubeObject, *, dry_run: bool
    ) -> Response:
        options = {"fieldManager": "foretell"}
        if operation is _Operation.APPLY:
            options["force"] = "true"
        if dry_run:
            options |= _DRY_RUN

        is_creation = operation is _Operation.CREATE
        collection_path, _, _ = path.rpartition("/")
        response = await self._http.request(
            "POST" if is_creation else "PATCH",
            collection_path if is_creation else path,
            body=dumps(body).encode(errors="replace"),
            headers={"Content-Type": operation.value},
            params=options,
        )
        return _require_available(response)

    async def _set_status(self, path: str, value: KubeObject) -> None:
        """Give a stored claim or quota the status that a controller would."""
        kind = read_group_kind(value)
        if kind == CLAIM:  # only a bound claim can be resized
            status = {"phase": "Bound", "capacity": get_map(value, "spec", "resources", "requests")}
        elif kind == QUOTA:
            # Usage starts at 0, and admission adds each stored object. Real usage can be higher.
            hard = get_map(value, "spec", "hard")
            used = get_map(value, "status", "used")
            status = {"hard": hard, "used": {key: used.get(key, "0") for key in hard}}
        else:
            return

        patch = _make_merge_patch({"status": get_map(value, "status")}, {"status": status})
        headers = {"Content-Type": _Operation.MERGE.value}
        await self._http.request("PATCH", f"{path}/status", body=patch, headers=headers)

    async def _register_when_served(self, path: str, crd: KubeObject) -> None:
        """Wait until a CRD is served, and register its kind. The caller sets the timeout."""
        while True:
            entries = get_maps(crd, "status", "conditions")
            conditions = {(entry["type"], entry["status"]) for entry in entries}
            if ("NamesAccepted", "False") in conditions:  # it conflicts with another CRD
                return
            if ("Established", "True") in conditions:
                self._register_crd(crd["spec"])
                return
            await asyncio.sleep(POLL_SECONDS)
            crd = (await self._http.request("GET", path)).json()

    def _register_crd(self, spec: KubeObject) -> None:
        group = spec["group"]
        kind = spec["names"]["kind"]
        if group in self._built_in_groups:  # a manifest must not redefine a built-in kind's URL
            return

        # An updated CRD may have stopped serving a version.
        for api_version, resources in self._resources.items():
            if api_version.startswith(f"{group}/"):
                resources.pop(kind, None)

        resource = _Resource(spec["names"]["plural"], is_namespaced=spec["scope"] == "Namespaced")
        for version in spec["versions"]:
            if version["served"]:
                self._resources.setdefault(f"{group}/{version['name']}", {})[kind] = resource


def _require_available(response: Response) -> Response:
    if response.status in UNAVAILABLE_STATUSES:
        raise Unavailable(f"kube-apiserver responded with status {response.status}")
    return response


def _make_merge_patch(old: KubeObject, new: KubeObject) -> KubeObject:
    """Return a JSON merge patch (RFC 7386) with the effect of client-side apply.

    >>> _make_merge_patch({"data": {"a": "1"}}, {"data": {"b": "2"}})
    {'data': {'a': None, 'b': '2'}}
    """
    patch: KubeObject = dict.fromkeys(old.keys() - new.keys())
    for key, value in new.items():
        are_maps = isinstance(value, dict) and isinstance(old.get(key), dict)
        patch[key] = _make_merge_patch(old[key], value) if are_maps else value
    if get_field(patch, "strategy", "type") == "Recreate":
        # kubectl's strategic merge patch also clears a Deployment's default `rollingUpdate`.
        patch["strategy"] = {"rollingUpdate": None} | patch["strategy"]
    return patch


def _read_defined_kind(crd: KubeObject) -> tuple[str, str]:
    return get_field(crd, "spec", "group"), get_field(crd, "spec", "names", "kind")


def _format_prefix(api_version: str) -> str:
    return f"/apis/{api_version}" if "/" in api_version else f"/api/{api_version}"


def _quote(segment: str) -> str:
    return quote(segment, safe="", errors="replace")


def _without(mapping: KubeObject, key: str) -> KubeObject:
    return {name: value for name, value in mapping.items() if name != key}
