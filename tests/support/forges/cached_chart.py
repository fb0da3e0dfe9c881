"""A chart whose download the CI templates must cache."""

import io
import json
import tarfile

import yaml

from tests.support.helm.chart_server import Server

MAIN, PULL = "refs/heads/main", "refs/pull/7/merge"


def publish_chart(server: Server, name: str) -> dict[str, str]:
    """Serve a chart `part`, and return the files of a chart at `name` that needs it."""
    package, text = io.BytesIO(), f"{{apiVersion: v2, name: part, version: 1.0.0}} # {name}"
    with tarfile.open(fileobj=package, mode="w:gz") as archive:
        member = tarfile.TarInfo("part/Chart.yaml")
        member.size = len(text)
        archive.addfile(member, io.BytesIO(text.encode()))
    index = {"entries": {"part": [{"version": "1.0.0", "urls": ["part.tgz"]}]}}
    server.pages |= {"/index.yaml": json.dumps(index).encode(), "/part.tgz": package.getvalue()}
    dependency = {"name": "part", "version": "1.0.0", "repository": server.url}
    chart = {"apiVersion": "v2", "name": name, "version": "1.0.0", "dependencies": [dependency]}
    return {f"{name}/Chart.yaml": yaml.safe_dump(chart), f"{name}/templates/NOTES.txt": ""}
