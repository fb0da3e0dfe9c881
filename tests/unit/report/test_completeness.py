"""Each changed value is in the comment, is masked, only follows a version, or is said to be cut."""

import json
from random import Random
from typing import Any

import pytest

from foretell.kubernetes.diff.comparison import compare
from foretell.model.status.commit_report import CommitReport
from foretell.report.markdown.commit import format_commit_comment
from tests.support.report.golden_plans import Scenario, make_invocation, make_result, make_target

KINDS = ("Deployment", "Job", "Service", "ConfigMap", "Secret", "CustomResourceDefinition")


class RandomEdit:
    """Makes the two sides of objects. `expected` has the new values that a reviewer must see."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.version = self.random.choice(("1.4.1", "2.0.0"))
        self.expected: set[str] = set()

    def change(self, old: str, new: str) -> tuple[str, str]:
        """Return both sides of a value, which may stay. Some objects get the same new value."""
        if self.random.random() > 0.2:
            return old, old
        number = str(self.random.randint(10, 14))
        self.expected.add(new.replace("#", number))
        return old.replace("#", number), new.replace("#", number)

    def follow(self, prefix: str) -> tuple[str, str]:
        return f"{prefix}1.4.0", prefix + self.random.choice(("1.4.0", self.version))

    def make_object(self, name: str) -> dict[str, Any]:
        kind, host = self.random.choice(KINDS), "a-host-name-of-more-than-forty-characters.example"
        annotations: dict[str, Any] = {"example.com/host": self.change(host, f"{host}.zone#")}
        labels = {"helm.sh/chart": self.follow("web-"), "team": self.change("old", "team#")}
        body: dict[str, Any] = {}
        if kind == "Job":
            annotations["helm.sh/hook"] = "pre-upgrade"
        if kind in ("Deployment", "Job"):
            body = {"spec": {"template": {"spec": {"containers": [self.make_container()]}}}}
        elif kind == "ConfigMap":
            body = {"data": {"schema": self.change("schema#-1.4.0", f"schema#-{self.version}")}}
        elif kind == "Secret":
            body = {"stringData": {"password": ("canary-first-2291", "canary-second-7714")}}
        elif kind == "CustomResourceDefinition":
            schema = {"default": self.change("old", "default#")}
            body = {"spec": {"versions": [{"name": "v1", "schema": schema}]}}
        metadata = {"name": name, "labels": labels, "annotations": annotations}
        return {"apiVersion": "v1", "kind": kind, "metadata": metadata, **body}

    def make_container(self) -> dict[str, Any]:
        old, new = self.change("a.example/web:1.4.0", f"b.example/wipe#:{self.version}")
        return {
            "name": "main",
            "image": self.follow("a.example/web:") if old == new else (old, new),
            "ports": [{"containerPort": port} for port in range(1, 9)],  # these separate the hunks
            "volumeMounts": [{"subPath": self.change("db#-1.4.0", f"db#-{self.version}")}],
        }


def select_side(value: Any, side: int) -> Any:
    if isinstance(value, dict):
        return {key: select_side(child, side) for key, child in value.items()}
    if isinstance(value, list):
        return [select_side(element, side) for element in value]
    return value[side] if isinstance(value, tuple) else value


def make_report(edit: RandomEdit) -> CommitReport:
    targets = []
    for environment in ("dev", "staging", "prod")[: edit.random.randint(1, 3)]:
        objects = [edit.make_object(f"app{number}") for number in range(edit.random.randint(1, 9))]
        before, after = ("\n---\n".join(map(json.dumps, select_side(objects, x))) for x in (0, 1))
        result = make_result("manifest", *compare(before, after).changes)
        targets.append(make_target(environment, "eu", make_invocation(result)))
    return CommitReport.from_plan(Scenario(targets).report())


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(50))
def test_no_changed_value_is_left_out_silently(seed: int) -> None:
    edit = RandomEdit(seed)
    report = make_report(edit)
    comment = format_commit_comment(report)
    assert [value for value in edit.expected if value not in comment] == []
    assert "canary" not in comment
    short = format_commit_comment(report, 3000, footer="Cut for size.")
    assert "Cut for size." in short or all(value in short for value in edit.expected)
