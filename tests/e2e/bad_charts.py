"""A repository of broken charts, and an inventory with one target for each."""

from pathlib import Path
from typing import Any

from tests.support.git import commit_files

CANARY = "c4n4ry-s3cr3t-value"
CANARY_VARIABLE = "SHOP_DATABASE_PASSWORD"
_PLAIN = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\n"
_PASSWORD = "{{ .Values.database.password }}"
TEMPLATES = {
    "broken": "{{ if }}\n",
    "endless": "{{ range until 1000000 }}{{ range until 1000000 }}{{ $x := 1 }}{{ end }}{{ end }}",
    "large": '# {{ repeat 22000000 "x" }}\n' + _PLAIN,
    "leaky": f"{_PLAIN}data:\n  plain: {_PASSWORD}\n  url: postgresql://web:{_PASSWORD}@db/web\n"
    f"  encoded: {_PASSWORD.replace(' }}', ' | b64enc }}')}\n",
    "failing": f'{{{{ fail (printf "wrong password %s" {_PASSWORD[3:-3]}) }}}}\n',
}
_SECRET_VALUES = {"values": {"database": {"password": {"env": CANARY_VARIABLE}}}}


def write_charts(repository: Path) -> None:
    """Create a git repository with a chart for each of TEMPLATES."""
    for name, template in TEMPLATES.items():
        directory = repository / "charts" / name / "templates"
        directory.mkdir(parents=True)
        (directory / "all.yaml").write_text(template)
        (directory.parent / "Chart.yaml").write_text(
            f"apiVersion: v2\nname: {name}\nversion: 1.0.0\n"
        )
    commit_files(repository)


def make_agents(repository: Path) -> dict[str, dict[str, Any]]:
    """Return the agents by name. All but `fine` have a broken config."""

    def chart(path: str, **config: Any) -> dict[str, Any]:
        chart_config = {"chart": path, "repoURL": str(repository), **config}
        return {"type": "helm", "config": chart_config}

    def template(text: str) -> dict[str, Any]:
        return {"type": "test-runner", "config": {"delay": text}}

    return {
        "fine": {"type": "test-runner", "config": {}},
        "broken": chart("charts/broken"),
        "endless": chart("charts/endless", timeout="2s"),
        "failing": chart("charts/failing", **_SECRET_VALUES),
        "large": chart("charts/large"),
        "leaky": chart("charts/leaky", **_SECRET_VALUES),
        "missing": chart("charts/nowhere"),
        "elsewhere": chart("charts/leaky", repoURL="/etc"),
        "revision": chart("charts/leaky", revision="nowhere"),
        "undefined": template("{{ variables.nowhere }}"),
        "loop": template(
            "{% for a in range(99999) %}{% for b in range(99999) %}{% endfor %}{% endfor %}"
        ),
        "huge": template("{{ resource.identifier * 1000000000 }}"),
        "escape": template("{{ ''.__class__.__mro__ }}"),
    }


def make_inventory(repository: Path) -> dict[str, Any]:
    job_agents = make_agents(repository)
    return {
        "workspace": "shop",
        "jobAgents": [{"name": name, **agent} for name, agent in job_agents.items()],
        "environments": [{"name": "prod", "resourceSelector": "true"}],
        "resources": [{"identifier": name, "kind": "Cluster"} for name in job_agents],
        "deployments": [
            {
                "name": "Web",
                "slug": "web",
                "jobAgentSelector": "jobAgent.name == resource.identifier",
            }
        ],
    }
