"""Send objects to the private API server, and remove them again.

Source: the Kubernetes docs, "Kubernetes API Concepts" and "Server-Side Apply".
"""

import asyncio
import re
from dataclasses import dataclass
from urllib.parse import quote

from foretell.errors import Unavailable
from foretell.kubernetes.diff.identity import CRD, NAMESPACE, KubeObject, read_group_kind
from foretell.kubernetes.findings.validation.dry_run import CLAIM, POLICY_GROUP, QUOTA, DryRunStatus
from foretell.kubernetes.findings.validation.stand_ins import make_merge_patch
from foretell.system.api_server import ApiServer
from foretell.system.http import UNAVAILABLE_STATUSES, Response
from foretell.text.exact_json import dumps
from foretell.text.nested import get_field, get_map, get_maps

POLL_SECONDS = 0.02
_APPLY, _MERGE = "application/apply-patch+yaml", "application/merge-patch+json"
_PATH_SEGMENT = re.compile(r"(?!\.\.?$)[^/%]+")
_DRY_RUN = {"dryRun": "All"}
_ROLES = "/apis/rbac.authorization.k8s.io/v1/clusterroles"
_PRERELEASE = re.compile(r"v\d++(?:alpha|beta)\d++")
_NEVER_STORED = {
    # The server would connect to what these name.
    (POLICY_GROUP, "MutatingWebhookConfiguration"),
    (POLICY_GROUP, "ValidatingWebhookConfiguration"),
    ("apiregistration.k8s.io", "APIService"),
    # These would outlive a dry run, or change the other objects.
    (POLICY_GROUP, "MutatingAdmissionPolicy"),
    (POLICY_GROUP, "MutatingAdmissionPolicyBinding"),
    ("networking.k8s.io", "ServiceCIDR"),
    ("networking.k8s.io", "IPAddress"),
}


@dataclass(frozen=True, slots=True)
class _Resource:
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
    """A client for one dry run. Raises Unavailable if the server doesn't respond.

    `stored` has the objects that it has written, by their path.
    """

    def __init__(self, server: ApiServer) -> None:
        self.stored: dict[str, KubeObject] = {}
        self._http, self._groups = server.http, server.api_versions
        self._resources: dict[str, dict[str, _Resource]] = {}

    async def find_missing_api(self, value: KubeObject) -> DryRunStatus | None:
        """Return why the server can't take the object, or None if it serves its kind."""
        api_version, kind = str(value["apiVersion"]), value["kind"]
        if kind in await self._discover(api_version):
            return None
        group = api_version.rpartition("/")[0]
        if group not in self._groups:
            is_defined = any(
                read_group_kind(item) == CRD and _read_defined_kind(item) == (group, kind)
                for item in self.stored.values()
            )
            return DryRunStatus.UNSERVED if is_defined or "." not in group else DryRunStatus.NO_CRD
        serving = [item for item in self._groups[group] if kind in await self._discover(item)]
        is_stable = any(not _PRERELEASE.search(item) for item in serving)
        is_uncertain = not is_stable and (serving or _PRERELEASE.search(api_version))
        return DryRunStatus.PRERELEASE if is_uncertain else DryRunStatus.UNSERVED

    async def is_namespaced(self, value: KubeObject) -> bool:
        """Return whether the object's kind is served, and has namespaces."""
        resource = (await self._discover(str(value["apiVersion"]))).get(value["kind"])
        return resource is not None and resource.is_namespaced

    async def apply(self, value: KubeObject, *, dry_run: bool = False) -> Response:
        """Use server-side apply."""
        return await self._write("PATCH", value, value, _APPLY, dry_run=dry_run)

    async def create(self, value: KubeObject, *, dry_run: bool = False) -> Response:
        """Create an object as client-side apply does. Unknown fields only cause a warning."""
        return await self._write("POST", value, value, "application/json", dry_run=dry_run)

    async def apply_client_side(self, value: KubeObject) -> Response:
        """Create the object, or patch the version that this client has stored."""
        old = self.stored.get(await self._format_path(value))
        if old is None:
            return await self.create(value)
        return await self._write("PATCH", value, make_merge_patch(old, value), _MERGE)

    async def remove(self, path: str) -> bool:
        """Delete a stored object, or reset a namespace. Return whether it's gone."""
        value = self.stored.pop(path)
        if read_group_kind(value) == NAMESPACE:
            # Deleting it takes a controller.
            bare = {"apiVersion": "v1", "kind": "Namespace"}
            body = bare | {"metadata": {"name": value["metadata"]["name"]}}
            return value == body or is_accepted(await self._http.request("PUT", path, body=body))
        options = {"propagationPolicy": "Background", "gracePeriodSeconds": "0"}
        response = await self._http.request("DELETE", path, params=options)
        if not is_accepted(response) and response.status != 404:
            return False  # Kubernetes' own objects, such as the class system-node-critical
        while read_group_kind(value) == CRD and is_accepted(await self._http.request("GET", path)):
            await asyncio.sleep(POLL_SECONDS)
        return True

    async def _discover(self, api_version: str) -> dict[str, _Resource]:
        """Return the kinds of an API version. Only what the server lists gets into a path."""
        is_listed = api_version in self._groups.get(api_version.rpartition("/")[0], ())
        if is_listed and api_version not in self._resources:
            listing = await self._http.request("GET", _format_prefix(api_version))
            self._resources[api_version] = {
                item["kind"]: _Resource(item["name"], item["namespaced"])
                for item in listing.json()["resources"]
                if "/" not in item["name"] and "patch" in item["verbs"]
            }
        return self._resources.get(api_version, {})

    async def _format_path(self, value: KubeObject) -> str:
        api_version = str(value["apiVersion"])
        resource = (await self._discover(api_version))[value["kind"]]
        scope = f"/namespaces/{_quote(get_namespace(value))}" if resource.is_namespaced else ""
        name = _quote(str(value["metadata"]["name"]))
        return f"{_format_prefix(api_version)}{scope}/{resource.plural}/{name}"

    async def _write(
        self,
        method: str,
        value: KubeObject,
        body: KubeObject,
        content_type: str,
        *,
        dry_run: bool = False,
    ) -> Response:
        if not _PATH_SEGMENT.fullmatch(name := str(value["metadata"]["name"])):
            # No kind allows such a name, and it could select a subresource such as `proxy`.
            role = {"metadata": {"name": name}}
            return await self._http.request("POST", _ROLES, body=role, params=_DRY_RUN)
        kind, path = read_group_kind(value), await self._format_path(value)
        dry_run = dry_run or kind in _NEVER_STORED
        if kind == CRD and get_map(body, "spec"):
            body = body | {"spec": body["spec"] | {"conversion": {"strategy": "None"}}}
        if not await self.is_namespaced(value):
            body = body | {"metadata": _without(body["metadata"], "namespace")}
        options = {"fieldManager": "foretell"}
        options |= {"force": "true"} if content_type == _APPLY else {}
        response = await self._http.request(
            method,
            path.rpartition("/")[0] if method == "POST" else path,
            body=dumps(body).encode(errors="replace"),
            headers={"Content-Type": content_type},
            params=options | (_DRY_RUN if dry_run else {}),
        )
        if response.status in UNAVAILABLE_STATUSES:
            raise Unavailable(f"kube-apiserver responded with status {response.status}")
        if is_accepted(response) and not dry_run:
            self.stored[path] = value
            await self._act_as_controller(path, response.json())
        return response

    async def _act_as_controller(self, path: str, value: KubeObject) -> None:
        """Give a stored object the status that it has in a real cluster."""
        kind, spec = read_group_kind(value), get_map(value, "spec")
        if kind == CRD:
            return await self._wait_for_crd(path, value)
        if kind == CLAIM:
            status = {"phase": "Bound", "capacity": get_map(spec, "resources", "requests")}
        elif kind == QUOTA:
            # Admission counts the stored objects. The real usage can only be higher.
            hard, used = get_map(spec, "hard"), get_map(value, "status", "used")
            status = {"hard": hard, "used": {key: used.get(key, "0") for key in hard}}
        else:
            return None
        patch = make_merge_patch({"status": get_map(value, "status")}, {"status": status})
        headers = {"Content-Type": _MERGE}
        await self._http.request("PATCH", f"{path}/status", body=patch, headers=headers)
        return None

    async def _wait_for_crd(self, path: str, crd: KubeObject) -> None:
        """Wait until a CRD is served, and remember its kind."""
        while True:
            items = get_maps(crd, "status", "conditions")
            conditions = {(item["type"], item["status"]) for item in items}
            if ("NamesAccepted", "False") in conditions:
                return
            if ("Established", "True") in conditions:
                break
            await asyncio.sleep(POLL_SECONDS)
            crd = (await self._http.request("GET", path)).json()
        spec = crd["spec"]
        if spec["group"] in self._groups:
            return
        for api_version, resources in self._resources.items():
            if api_version.startswith(f"{spec['group']}/"):
                resources.pop(spec["names"]["kind"], None)
        resource = _Resource(spec["names"]["plural"], spec["scope"] == "Namespaced")
        for version in (item["name"] for item in spec["versions"] if item["served"]):
            resources = self._resources.setdefault(f"{spec['group']}/{version}", {})
            resources[spec["names"]["kind"]] = resource


def _read_defined_kind(crd: KubeObject) -> tuple[str, str]:
    return get_field(crd, "spec", "group"), get_field(crd, "spec", "names", "kind")


def _format_prefix(api_version: str) -> str:
    return f"/apis/{api_version}" if "/" in api_version else f"/api/{api_version}"


def _quote(segment: str) -> str:
    return quote(segment, safe="", errors="replace")


def _without(mapping: KubeObject, key: str) -> KubeObject:
    return {name: item for name, item in mapping.items() if name != key}
