"""Read and watch the objects of one scenario on the API server."""

import json
import time
from collections.abc import Callable
from dataclasses import dataclass

from foretell.prose import ObjectKey
from tests.real.kubernetes.conformance.scenario import KINDS, LABEL, Json
from tests.support.kubernetes.api_server import Kubernetes
from tests.support.waiting import TIMEOUT

_LABELED = ("Application", "ApplicationSet", "CustomResourceDefinition", "Namespace", "Secret")
"""The kinds that are cluster-scoped, or in Argo CD's namespace."""
_LARGE = ("Application", "CustomResourceDefinition")
"""The API server decodes all scenarios' objects for one list, which is slow for these kinds."""


def format_title(item: Json) -> str:
    metadata = item["metadata"]
    return ObjectKey(item["kind"], metadata.get("namespace", ""), metadata["name"]).title


def is_terminating(item: Json) -> bool:
    return "deletionTimestamp" in item["metadata"]


def _format_collection(kind: str, namespace: str = "") -> str:
    version, plural = KINDS[kind]
    group = f"/apis/{version}" if "/" in version else f"/api/{version}"
    return f"{group}/namespaces/{namespace}/{plural}" if namespace else f"{group}/{plural}"


@dataclass(frozen=True, slots=True)
class LiveObjects:
    """The objects in a scenario's namespaces, and those with its label. `text` has its files."""

    kubernetes: Kubernetes
    namespace: str
    text: str

    def list_kind(self, kind: str, namespace: str = "") -> list[Json]:
        """Return the objects of a kind, sorted by name."""
        if kind.startswith(_LARGE) and kind not in self.text:
            return []
        if kind in _LABELED:
            path, selector = _format_collection(kind), f"{LABEL}={self.namespace}"
        else:
            path, selector = _format_collection(kind, namespace or self.namespace), ""
        response = self.kubernetes.request_json("GET", path, params={"labelSelector": selector})
        return [{**item, "kind": kind} for item in response["items"]]

    def read_all(self) -> dict[str, Json]:
        """Wait until no deletion is in progress, and return the objects by title."""
        while True:
            namespaces = [item["metadata"]["name"] for item in self.list_kind("Namespace")]
            objects = {
                format_title(item): item
                for kind in KINDS
                for namespace in (self.namespace, *namespaces)
                for item in self.list_kind(kind, namespace)
            }
            terminating = next(filter(is_terminating, objects.values()), None)
            if terminating is None:
                return objects
            self.wait_for(terminating, lambda item: True)

    def apply(self, item: Json, manager: str) -> None:
        """Apply an object with server-side apply."""
        self.kubernetes.request_json(
            "PATCH",
            self._format_path(item),
            params={"fieldManager": manager},
            headers={"Content-Type": "application/apply-patch+yaml"},
            content=json.dumps(item),
        )

    def patch(self, item: Json, patch: Json, subresource: str = "") -> None:
        """Merge `patch` into an object, unless a controller has deleted it."""
        response = self.kubernetes.http.patch(
            self._format_path(item) + subresource,
            headers={"Content-Type": "application/merge-patch+json"},
            content=json.dumps(patch),
        )
        assert response.is_success or response.status_code == 404, response.text

    def annotate(self, item: Json, key: str, value: str) -> None:
        self.patch(item, {"metadata": {"annotations": {key: value}}})

    def wait_for(self, item: Json, is_ready: Callable[[Json], bool]) -> Json | None:
        """Return an object when it's ready. If it's being deleted, return None when it's gone."""
        deadline = time.monotonic() + TIMEOUT
        uid, name = item["metadata"]["uid"], item["metadata"]["name"]
        path = self._format_path(item).rpartition("/")[0]
        query = {"fieldSelector": f"metadata.name={name}"}
        while time.monotonic() < deadline:
            listing = self.kubernetes.request_json("GET", path, params=query)
            if [other["metadata"]["uid"] for other in listing["items"]] != [uid]:
                return None
            item = {**listing["items"][0], "kind": item["kind"]}
            if not is_terminating(item) and is_ready(item):
                return item
            version = item["metadata"]["resourceVersion"]
            watch = {**query, "watch": "1", "resourceVersion": version, "timeoutSeconds": "5"}
            with self.kubernetes.http.stream("GET", path, params=watch) as response:
                for event in map(json.loads, response.iter_lines()):
                    changed = event["object"]
                    if event["type"] != "MODIFIED":
                        break
                    if not is_terminating(changed) and is_ready(changed):
                        return dict(changed)
        raise AssertionError(f"timed out waiting for {format_title(item)}: {item}")

    def _format_path(self, item: Json) -> str:
        metadata = item["metadata"]
        collection = _format_collection(item["kind"], metadata.get("namespace", ""))
        return f"{collection}/{metadata['name']}"
