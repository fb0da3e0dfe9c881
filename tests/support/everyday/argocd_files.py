"""Files of a small Argo CD repository."""

from typing import Any

from tests.support.kubernetes.gitops import DEPLOYMENT, URL, manifest

OVERLAY = "apps/web/prod/kustomization.yaml"
APP = {
    "foretell.yaml": f"discovery: {{repoAliases: ['{URL}']}}\n",
    "apps/web/base/web.yaml": DEPLOYMENT,
    "apps/web/base/kustomization.yaml": "resources: [web.yaml]",
    OVERLAY: "resources: [../base]\nimages: [{name: web, newTag: '1'}]",
}
BUMP = {OVERLAY: APP[OVERLAY].replace("'1'", "'2'")}


def make_spec(**source: Any) -> dict[str, Any]:
    source = {"repoURL": URL, "path": "apps/web/prod", **source}
    return {"source": source, "destination": {"namespace": "shop"}}


def application(**source: Any) -> dict[str, str]:
    return {"argo/web.yaml": manifest("Application", "web", **make_spec(**source))}


def application_set(path: str) -> dict[str, str]:
    template = {"metadata": {"name": "web-{{name}}"}, "spec": make_spec(path=path)}
    generators = [{"clusters": {"selector": {"matchLabels": {"tier": "edge"}}}}]
    return {
        "argo/web.yaml": manifest("ApplicationSet", "web", generators=generators, template=template)
    }


SWITCHED_OFF = {
    "argo/Chart.yaml": "apiVersion: v2\nname: argo\nversion: 1.0.0",
    "argo/values.yaml": "enabled: false",
    "argo/templates/web.yaml": "\n".join(
        ("{{ if .Values.enabled }}", *application().values(), "{{ end }}")
    ),
}
