"""Have the real controllers apply a commit, and wait until they have finished.

Deployers get a commit one after another, in the order of their names. If a result depends on
timing, Foretell shows the worse one, so such a scenario names its deployers in the worse order.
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
from tests.real.kubernetes.conformance.scenario import NS, ROOT, URL, Json, Scenario
from tests.real.kubernetes.conformance.servers import Servers
from tests.support.argocd.repository import Repository
from tests.support.git import Files
from tests.support.waiting import TIMEOUT

_MAX_STEPS = 30


class Controller(ABC):
    """Deploys the repository of one scenario."""

    deployer_kinds: ClassVar[tuple[str, ...]]
    field_manager: ClassVar[str]

    def __init__(self, servers: Servers, namespace: str, scenario: Scenario) -> None:
        self.servers = servers
        self.objects = LiveObjects(servers.kubernetes, namespace, repr(scenario))
        self.repository = servers.directory / namespace
        self.url = f"{servers.git_url}/{namespace}"

    @abstractmethod
    def reconcile(self, deployer: Json, revision: str) -> str:
        """Wait until the controller has handled a deployer once more. Return its error, or ""."""

    @abstractmethod
    def wait_until_synced(self) -> None:
        """Wait until the controller has noticed that the cluster matches a valid commit."""

    def bootstrap(self) -> None:
        """Create the namespace and the root deployer."""
        self.objects.apply(
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.objects.namespace}},
            "tests",
        )
        for item in yaml.safe_load_all((self.repository / ROOT).read_text()):
            self.objects.apply(item, self.field_manager)

    def deploy(self, revision: str) -> list[str]:
        """Reconcile each deployer, and again whenever it changes. Return the deployers' errors."""
        errors: dict[str, str] = {}
        for _ in range(_MAX_STEPS):
            deployers = {_describe(deployer): deployer for deployer in self._list_deployers()}
            waiting = next((state for state in deployers if state not in errors), None)
            if waiting is None:
                return [errors[state] for state in deployers if errors[state]]
            errors[waiting] = self.reconcile(deployers[waiting], revision)
        raise AssertionError(f"the deployers keep changing: {list(errors)}")

    def _list_deployers(self) -> list[Json]:
        deployers = (item for kind in self.deployer_kinds for item in self.objects.list_kind(kind))
        return sorted(deployers, key=lambda deployer: deployer["metadata"]["name"])


def _describe(deployer: Json) -> str:
    """Return a text that changes if a deployer is edited, deleted or replaced."""
    return json.dumps([deployer["metadata"]["uid"], is_terminating(deployer), deployer["spec"]])


def _find_condition(deployer: Json, **wanted: str) -> str:
    """Return the message of the condition that has these fields, or ""."""
    conditions = get_maps(deployer, "status", "conditions")
    return next((item["message"] for item in conditions if wanted.items() <= item.items()), "")


class ArgoController(Controller):
    """Argo CD. The test asks for refreshes, as a webhook does, and starts manual syncs."""

    deployer_kinds = ("Application", "ApplicationSet")
    field_manager = "argocd-controller"

    def reconcile(self, deployer: Json, revision: str) -> str:
        if deployer["kind"] == "ApplicationSet":
            return self._refresh_set(deployer)
        application = self._refresh(deployer)
        if application and "automated" not in get_map(application, "spec", "syncPolicy"):
            self.objects.patch(deployer, {"operation": {"sync": {}}})
            application = self.objects.wait_for(deployer, _is_idle)
        if application and _get_operation(application) != _get_operation(deployer):
            # Argo CD refreshes after a sync. That must not fetch the next commit out of turn.
            application = self._refresh(deployer)
        if application is None:
            return ""
        operation = _get_operation(application)
        if operation.get("phase") in ("Failed", "Error"):
            return str(operation["message"])
        kinds = ("ComparisonError", "InvalidSpecError")
        return "".join(_find_condition(application, type=kind) for kind in kinds)

    def wait_until_synced(self) -> None:
        # Argo CD compares with a cache of the cluster, which can lag behind its own sync. It would
        # then sync the next commit even if that changes nothing, and run its hooks.
        for application in self.objects.list_kind("Application"):
            self.objects.wait_for(
                application, lambda item: get_field(item, "status", "sync", "status") == "Synced"
            )

    def _refresh(self, application: Json) -> Json | None:
        key = "argocd.argoproj.io/refresh"
        self.objects.annotate(application, key, "normal")
        return self.objects.wait_for(
            application, lambda item: not _has_annotation(item, key) and _is_idle(item)
        )

    def _refresh_set(self, deployer: Json) -> str:
        def find_error(item: Json) -> str:
            return _find_condition(item, type="ErrorOccurred", status="True")

        key = "argocd.argoproj.io/application-set-refresh"
        self.objects.annotate(deployer, key, "true")
        refreshed = self.objects.wait_for(
            deployer, lambda item: not _has_annotation(item, key) or bool(find_error(item))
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

    deployer_kinds = ("Kustomization",)
    field_manager = "kustomize-controller"

    def __init__(self, servers: Servers, namespace: str, scenario: Scenario) -> None:
        super().__init__(servers, namespace, scenario)
        self._requests = count()
        self._releases: set[str] = set()

    def deploy(self, revision: str) -> list[str]:
        archive = self.servers.directory / f"{revision}.tar.gz"
        command = ["git", "archive", f"--output={archive}", f"{revision}^{{tree}}"]
        subprocess.run(command, cwd=self.repository, check=True)
        return [*super().deploy(revision), *filter(None, self._run_releases())]

    def reconcile(self, deployer: Json, revision: str) -> str:
        self._publish(deployer["spec"]["sourceRef"]["name"], revision)
        # The first pass only adds the finalizer, but counts as an answer.
        self.objects.wait_for(deployer, lambda item: "finalizers" in item["metadata"])
        request = str(next(self._requests))
        self.objects.annotate(deployer, "reconcile.fluxcd.io/requestedAt", request)
        handled = self.objects.wait_for(
            deployer, lambda item: get_field(item, "status", "lastHandledReconcileAt") == request
        )
        return _find_condition(handled or {}, type="Ready", status="False")

    def wait_until_synced(self) -> None:
        """Return at once, because Flux compares with the API server itself."""

    def _publish(self, source: str, revision: str) -> None:
        name = f"{revision}.tar.gz"
        artifact = {
            "path": name,
            "url": f"{self.servers.files_url}/{name}",
            "revision": f"main@sha1:{revision}",
            "digest": f"sha256:{sha256((self.servers.directory / name).read_bytes()).hexdigest()}",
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


def commit(controller: Controller, files: Files) -> str:
    repository, namespace = Repository(controller.repository), controller.objects.namespace
    for template, content in files.items():
        name = template.replace(NS, namespace)
        if content is None:
            (repository.directory / name).unlink()
        else:
            repository.write(name, str(content).replace(URL, controller.url).replace(NS, namespace))
    return repository.commit()
