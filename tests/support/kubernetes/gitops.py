"""Plan two versions of a repository with the agents `kustomize` and `manifests`."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from tempfile import mkdtemp
from typing import Any

from foretell.engine.agent.interface import Agent, AgentTools
from foretell.frozen import replace
from foretell.kubernetes.source_agents.directory_agent import DirectoryAgent, KustomizeAgent
from foretell.model.diagnostic import describe_diagnostics
from foretell.model.inputs.context import ApplicationResource, Checkout, Revisions
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import NO_GUESSES, Guesses
from foretell.model.plan import ResourceId
from foretell.model.results.result import Done
from foretell.reasons import Reason
from foretell.testing.agents import make_context, make_side, plan_until_done
from tests.support.git import Files, write_files

CANARY = "canary-51c7-secret"
URL = "https://git.example.test/acme/fleet.git"

DEPLOYMENT = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 1
  template: {spec: {containers: [{name: web, image: "web:1"}]}}
"""
OVERLAY = {
    "base/web.yaml": DEPLOYMENT,
    "base/kustomization.yaml": "resources: [web.yaml]",
    "overlays/production/kustomization.yaml": "namespace: shop\nresources: [../../base]",
}
SCALED = {"base/web.yaml": DEPLOYMENT.replace("replicas: 1", "replicas: 2")}
CHART = {
    "charts/web/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0",
    "charts/web/values.yaml": "{a: chart, b: chart, c: chart, d: chart}",
    "charts/web/templates/values.yaml": (
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: {{ .Release.Name }}}\n"
        "data: {{ toJson .Values }}"
    ),
}
_API_VERSIONS = {
    "Application": "argoproj.io/v1alpha1",
    "ApplicationSet": "argoproj.io/v1alpha1",
    "ArtifactGenerator": "source.extensions.fluxcd.io/v1beta1",
    "GitRepository": "source.toolkit.fluxcd.io/v1",
    "HelmChart": "source.toolkit.fluxcd.io/v1",
    "HelmRelease": "helm.toolkit.fluxcd.io/v2",
    "HelmRepository": "source.toolkit.fluxcd.io/v1",
    "Kustomization": "kustomize.toolkit.fluxcd.io/v1",
    "OCIRepository": "source.toolkit.fluxcd.io/v1",
    "ResourceSet": "fluxcd.controlplane.io/v1",
    "ResourceSetInputProvider": "fluxcd.controlplane.io/v1",
}


def manifest(kind: str, name: str, **fields: Any) -> str:
    """Return a YAML document. `fields` are the `spec` of a custom resource."""
    body = {"spec": fields} if kind in _API_VERSIONS else fields
    lines = "".join(f"{key}: {json.dumps(value)}\n" for key, value in body.items())
    version = _API_VERSIONS.get(kind, "v1")
    return f"---\napiVersion: {version}\nkind: {kind}\nmetadata: {{name: {name}}}\n{lines}"


def describe_preexisting(done: Done) -> str:
    """Return the standing notes that the diagnostics become."""
    return "\n".join(
        str(text)
        for text in describe_diagnostics(
            diagnostic for diagnostic in done.diagnostics if diagnostic.is_preexisting
        )
    )


def list_reasons(done: Done, *, preexisting: bool = False) -> list[tuple[Reason, str]]:
    """Return the sorted reasons and subjects of either the new or the pre-existing diagnostics."""
    return sorted(
        (diagnostic.reason, diagnostic.subject)
        for diagnostic in done.diagnostics
        if diagnostic.is_preexisting == preexisting and not diagnostic.is_plain_note
    )


def join_details(
    done: Done, reason: Reason, subject: str | None = None, *, preexisting: bool = False
) -> str:
    """Return the details of either the new or the pre-existing diagnostics with this reason.

    Args:
        subject: The title of an object, "" for the target itself, or None for any subject.
    """
    return "\n".join(
        diagnostic.detail
        for diagnostic in done.diagnostics
        if diagnostic.reason is reason
        and diagnostic.is_preexisting == preexisting
        and subject in (None, diagnostic.subject)
    )


def list_changes(done: Done) -> list[str]:
    return sorted(f"{change.action} {change.title}" for change in done.results[0].resources)


@dataclass(frozen=True)
class Planner:
    """Plans with the permissions of a server."""

    tools: AgentTools
    directory: Path

    def make_context(
        self,
        files: Files,
        edits: Files,
        application: str = "",
        applications: tuple[str, ...] = (),
        guesses: Guesses = NO_GUESSES,
        **config: Any,
    ) -> DispatchContext:
        sides = []
        for content in (files, {**files, **edits}):
            root = mkdtemp(dir=self.directory)
            write_files(Path(root), content)
            sides.append(replace(make_side(config, checkout=Checkout(root, "")), guesses=guesses))
        context = make_context("manifests", current=sides[0], proposed=sides[1])
        refs = tuple(ApplicationResource(ResourceId(name), name, name) for name in applications)
        return replace(context, application=application, applications=refs)

    async def kustomize(self, files: Files, edits: Files, **config: Any) -> Done:
        config = {"path": "overlays/{{ environment.name }}", **config}
        return (
            await plan_until_done(
                KustomizeAgent(self.tools), self.make_context(files, edits, **config)
            )
        )[0]

    async def manifests(self, files: Files, edits: Files, **config: Any) -> Done:
        config = {"path": "cluster", "repoAliases": [URL], **config}
        return (
            await plan_until_done(
                DirectoryAgent(self.tools), self.make_context(files, edits, **config)
            )
        )[0]

    async def commit(
        self,
        files: Files,
        edits: Files,
        agent: Callable[[AgentTools], Agent] = DirectoryAgent,
        *,
        plans_all: bool = False,
        **config: Any,
    ) -> Done:
        """Plan the two versions as revisions of one repository."""
        defaults = {"path": "cluster", "repoAliases": [URL]} if agent is DirectoryAgent else {}
        config = {**defaults, **config}
        context = self.make_context(files, edits, **config)
        base, head = (side and side.checkout for side in (context.current, context.proposed))
        assert base
        assert head
        context = replace(context, revisions=Revisions(base, head), plans_all=plans_all)
        return (await plan_until_done(agent(self.tools), context))[0]
