"""Have the real controllers apply a commit, and wait until they have finished.

Owners get a commit one after another, in the order of their names. If a result depends on timing,
Foretell shows the worse one (ADR 27), so such a scenario names its owners in the worse order.
"""

import json
import subprocess
from abc import ABC, abstractmethod
from hashlib import sha256
from itertools import count
from typing import ClassVar

import yaml

from foretell.text.nested import get_field, get_map, get_maps
from tests.real.kubernetes.conformance.objects import LiveObjects, is_terminating
from tests.real.kubernetes.conformance.scenario import ROOT, Json, Scenario
from tests.real.kubernetes.conformance.servers import Servers
from tests.support.waiting import TIMEOUT

_MAX_STEPS = 30


class Controller(ABC):
    """Deploys the repository of one scenario."""

    owner_kinds: ClassVar[tuple[str, ...]]
    field_manager: ClassVar[str]

    def __init__(self, servers: Servers, namespace: str, scenario: Scenario) -> None:
        self.servers = servers
        self.objects = LiveObjects(servers.kubernetes, namespace, repr(scenario))
        self.repository = servers.folder / namespace
        self.url = f"{servers.git_url}/{namespace}"

    @abstractmethod
    def reconcile(self, owner: Json, revision: str) -> str:
        """Wait until the controller has handled an owner once more. Return its error, or ""."""

    def bootstrap(self) -> None:
        """Create the namespace and the root owner."""
        self.objects.apply(
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.objects.namespace}},
            "tests",
        )
        for item in yaml.safe_load_all((self.repository / ROOT).read_text()):
            self.objects.apply(item, self.field_manager)

    def deploy(self, revision: str) -> list[str]:
        """Reconcile each owner, and again whenever it changes. Return the owners' errors."""
        errors: dict[str, str] = {}
        for _ in range(_MAX_STEPS):
            owners = {_describe(owner): owner for owner in self._list_owners()}
            waiting = next((state for state in owners if state not in errors), None)
            if waiting is None:
                return [errors[state] for state in owners if errors[state]]
            errors[waiting] = self.reconcile(owners[waiting], revision)
        raise AssertionError(f"the owners keep changing: {list(errors)}")

    def _list_owners(self) -> list[Json]:
        owners = (item for kind in self.owner_kinds for item in self.objects.list_kind(kind))
        return sorted(owners, key=lambda owner: owner["metadata"]["name"])


def _describe(owner: Json) -> str:
    """Return a text that changes if an owner is edited, deleted or replaced."""
    return json.dumps([owner["metadata"]["uid"], is_terminating(owner), owner["spec"]])


def _find_condition(owner: Json, **wanted: str) -> str:
    """Return the message of the condition that has these fields, or ""."""
    conditions = get_maps(owner, "status", "conditions")
    return next((item["message"] for item in conditions if wanted.items() <= item.items()), "")


class ArgoController(Controller):
    """Argo CD. The test asks for refreshes, as a webhook does, and starts manual syncs."""

    owner_kinds = ("Application", "ApplicationSet")
    field_manager = "argocd-controller"

    def reconcile(self, owner: Json, revision: str) -> str:
        if owner["kind"] == "ApplicationSet":
            return self._refresh_set(owner)
        application = self._refresh(owner)
        if application and "automated" not in get_map(application, "spec", "syncPolicy"):
            self.objects.patch(owner, {"operation": {"sync": {}}})
            application = self.objects.wait_for(owner, _is_idle)
        if application and _get_operation(application) != _get_operation(owner):
            # Argo CD refreshes after a sync. That must not fetch the next commit out of turn.
            application = self._refresh(owner)
        if application is None:
            return ""
        operation = _get_operation(application)
        if operation.get("phase") in ("Failed", "Error"):
            return str(operation["message"])
        kinds = ("ComparisonError", "InvalidSpecError")
        return "".join(_find_condition(application, type=kind) for kind in kinds)

    def _refresh(self, application: Json) -> Json | None:
        key = "argocd.argoproj.io/refresh"
        self.objects.annotate(application, key, "normal")
        return self.objects.wait_for(
            application, lambda item: not _has_annotation(item, key) and _is_idle(item)
        )

    def _refresh_set(self, owner: Json) -> str:
        def find_error(item: Json) -> str:
            return _find_condition(item, type="ErrorOccurred", status="True")

        key = "argocd.argoproj.io/application-set-refresh"
        self.objects.annotate(owner, key, "true")
        refreshed = self.objects.wait_for(
            owner, lambda item: not _has_annotation(item, key) or bool(find_error(item))
        )
        return find_error(refreshed or {})


def _has_annotation(item: Json, key: str) -> bool:
    return key in get_map(item, "metadata", "annotations")


def _get_operation(application: Json) -> Json:
    return get_map(application, "status", "operationState")


def _is_idle(application: Json) -> bool:
    return "operation" not in application and _get_operation(application).get("phase") != "Running"


class FluxController(Controller):
    """Flux's kustomize-controller.

    The test serves the archives in place of source-controller, and runs helm in place of
    helm-controller. A GitRepository gets a commit when it's the turn of its first Kustomization.
    """

    owner_kinds = ("Kustomization",)
    field_manager = "kustomize-controller"

    def __init__(self, servers: Servers, namespace: str, scenario: Scenario) -> None:
        super().__init__(servers, namespace, scenario)
        self._requests = count()
        self._releases: set[str] = set()

    def deploy(self, revision: str) -> list[str]:
        archive = self.servers.folder / f"{revision}.tar.gz"
        command = ["git", "archive", f"--output={archive}", f"{revision}^{{tree}}"]
        subprocess.run(command, cwd=self.repository, check=True)
        return [*super().deploy(revision), *filter(None, self._run_releases())]

    def reconcile(self, owner: Json, revision: str) -> str:
        self._publish(owner["spec"]["sourceRef"]["name"], revision)
        # The first pass only adds the finalizer, but counts as an answer.
        self.objects.wait_for(owner, lambda item: "finalizers" in item["metadata"])
        request = str(next(self._requests))
        self.objects.annotate(owner, "reconcile.fluxcd.io/requestedAt", request)
        handled = self.objects.wait_for(
            owner, lambda item: get_field(item, "status", "lastHandledReconcileAt") == request
        )
        return _find_condition(handled or {}, type="Ready", status="False")

    def _publish(self, source: str, revision: str) -> None:
        name = f"{revision}.tar.gz"
        artifact = {
            "path": name,
            "url": f"{self.servers.files_url}/{name}",
            "revision": f"main@sha1:{revision}",
            "digest": f"sha256:{sha256((self.servers.folder / name).read_bytes()).hexdigest()}",
            "lastUpdateTime": "2026-01-01T00:00:00Z",
        }
        metadata = {"name": source, "namespace": self.objects.namespace}
        patch = {"status": {"artifact": artifact}}
        self.objects.patch({"kind": "GitRepository", "metadata": metadata}, patch, "/status")

    def _run_releases(self) -> list[str]:
        """Uninstall the releases that no HelmRelease names any more, and upgrade the others."""
        specs = {
            item["spec"].get("releaseName", item["metadata"]["name"]): item["spec"]
            for item in self.objects.list_kind("HelmRelease")
        }
        errors = [self._run_helm("uninstall", name) for name in self._releases - specs.keys()]
        self._releases = set(specs)
        return [*errors, *(self._upgrade(name, spec) for name, spec in specs.items())]

    def _upgrade(self, name: str, spec: Json) -> str:
        upgrade = get_map(spec, "upgrade")
        assert upgrade.get("crds") == "Skip", "helm upgrade has no other policy"
        options = ["--install", "--values=-", "--disable-openapi-validation"]
        options += [] if upgrade.get("disableTakeOwnership") else ["--take-ownership"]
        options += ["--no-hooks"] if upgrade.get("disableHooks") else []
        chart = self.repository / spec["chart"]["spec"]["chart"]
        values = json.dumps(get_map(spec, "values"))
        return self._run_helm("upgrade", name, str(chart), *options, stdin=values)

    def _run_helm(self, *arguments: str, stdin: str = "") -> str:
        kubeconfig = self.servers.kubernetes.kubeconfig
        process = subprocess.run(
            [self.servers.helm, *arguments, f"--namespace={self.objects.namespace}"],
            env={"HOME": str(kubeconfig.parent / "home"), "KUBECONFIG": str(kubeconfig)},
            input=stdin,
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
        )
        return process.stderr if process.returncode else ""
