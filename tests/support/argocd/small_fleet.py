"""An inventory and Applications for a repository of plain manifests."""

from tests.support.kubernetes.gitops import URL, manifest

INVENTORY = f"""
jobAgents: [{{name: manifests, type: manifests}}]
environments: [{{name: production}}]
resources: [{{identifier: eu-1}}]
deployments:
  - name: Fleet
    jobAgentConfig: {{path: cluster, applicationRows: true, repoAliases: ["{URL}"]}}
"""


def application(name: str) -> str:
    return manifest(
        "Application",
        name,
        source={"repoURL": URL, "path": name},
        destination={"name": "in-cluster", "namespace": "store"},
        syncPolicy={"automated": {"prune": True}},
    )
