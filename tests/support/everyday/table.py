"""The table of everyday edits: what each does, and where a route differs on purpose."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from foretell.frozen import replace
from foretell.model.diagnostic import is_unknown
from foretell.reasons import Reason
from tests.support.canary import assert_absent
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import ROUTES, TEMPLATE, App, Apps
from tests.support.everyday.server import plan_in_both

CANARY = "canary-83f1-Secret"
_DEPLOYER_KINDS = ("Application", "HelmRelease", "Kustomization")
"""Only Flux and Argo CD have these objects, so the table leaves out their own changes."""


@dataclass(frozen=True)
class Answer:
    """What a plan says. Changes and findings are sorted, with commas between them."""

    risk: str
    changes: str = ""
    findings: str = ""
    has_diagnostic: bool = False


@dataclass(frozen=True)
class Edit:
    """A change of the application `web`, or of the list of applications.

    It's planned through `routes`, and through each route in `differences`. That has the reason why
    a route answers otherwise, and the fields that differ.
    """

    routes: Sequence[str]
    after: Mapping[str, App | None]
    answer: Answer
    before: Apps = field(default_factory=dict)
    differences: Mapping[str, tuple[str, Mapping[str, Any]]] = field(default_factory=dict)


def _set(**values: Any) -> Apps:
    return {"web": App({"replicas": 2, **values})}


def _list_objects(effect: str, name: str) -> str:
    kinds = ("ConfigMap", "Deployment", "Secret", "Service")
    return ", ".join(f"{kind}/{name} {effect}" for kind in kinds)


def _merge(*lists: str) -> str:
    return ", ".join(sorted(item for text in lists for item in text.split(", ")))


_SCHEMA = {
    "values.schema.json": json.dumps(
        {"properties": {"replicas": {"description": "<= 5", "maximum": 5}}}
    ).replace("<", "\\u003c")
}
_OTHER_BRANCH = {"templates/app.yaml": TEMPLATE.replace("INTERVAL:", "PERIOD:")}
_DEPLOYMENT = "Deployment/web updated"
_LEFT_BEHIND = "helmfile leaves a release in the cluster unless it has `installed: false`"
GUESSED_ROUTES = ("helm", "kustomize", "helmfile")
_NOT_ROUTINE = dict.fromkeys(
    GUESSED_ROUTES, ("no list, Flux or Argo CD object states what is deployed", {"risk": "review"})
)

EDITS: Mapping[str, Edit] = {
    "image": Edit(
        ["argo-cd"],
        _set(tag="1.0.1"),
        Answer("routine", _DEPLOYMENT, "note restart"),
        _set(tag="1.0.0"),
        _NOT_ROUTINE,
    ),
    "major image": Edit(
        ["argo-cd"],
        _set(tag="2.0.0"),
        Answer("review", _DEPLOYMENT, "note restart"),
        _set(tag="1.0.0"),
    ),
    "replicas": Edit(["flux"], _set(replicas=3), Answer("review", _DEPLOYMENT)),
    "value": Edit(
        ["kustomize"],
        _set(greeting="hi"),
        Answer("review", "ConfigMap/web updated", "note no-restart"),
    ),
    "secret": Edit(list(ROUTES), _set(password=CANARY), Answer("review", "Secret/web updated")),
    "reference to a neighbor": Edit(
        ["argo-cd"],
        _set(settingsName="api"),
        Answer("review", _DEPLOYMENT, "note restart"),
        differences={
            "helm": (
                "each chart is a target of its own, which doesn't know the others",
                {"findings": "note missing-object, note restart"},
            )
        },
    ),
    "reference to nothing": Edit(
        ["helmfile"],
        _set(settingsName="wbe"),
        Answer("review", _DEPLOYMENT, "note missing-object, note restart"),
    ),
    "port name": Edit(
        ["flux"],
        _set(portName="web"),
        Answer("review", _DEPLOYMENT, "breaks missing-key-or-port, note restart"),
    ),
    "selector": Edit(
        ["argo-cd"], _set(tier="edge"), Answer("blocked", _DEPLOYMENT, "fails immutable-field")
    ),
    "chart version": Edit(
        ["flux"],
        {"web": App(version="1.0.1")},
        Answer("routine", _DEPLOYMENT),
        differences=_NOT_ROUTINE,
    ),
    "chart version with another template": Edit(
        ["argo-cd"],
        {"web": App(version="1.0.1", files=_OTHER_BRANCH)},
        Answer("review", _DEPLOYMENT),
    ),
    "value without an effect": Edit(
        ["helm", "flux"], _set(metrics={"interval": "5s"}), Answer("review")
    ),
    "image and a value without an effect": Edit(
        ["argo-cd"],
        _set(tag="1.0.1", metrics={"interval": "5s"}),
        Answer("review", _DEPLOYMENT, "note restart"),
        _set(tag="1.0.0"),
    ),
    "value that the schema forbids": Edit(
        ["helmfile"],
        {"web": App({"replicas": 9}, files=_SCHEMA)},
        Answer("blocked", has_diagnostic=True),
        {"web": App(files=_SCHEMA)},
        {
            "flux": (
                "the HelmRelease has the values, so it's a known change",
                {"has_diagnostic": False},
            )
        },
    ),
    "values file that only CI knows": Edit(
        ["kustomize"],
        {"web": App(files={"live.yaml": "replicas: 0"})},
        Answer("review", _DEPLOYMENT, "note downtime"),
        {"web": App(files={"live.yaml": "replicas: 5"})},
    ),
    "documentation": Edit(["helmfile"], {"web": App(files={"README.md": "# web"})}, Answer("none")),
    "added": Edit(["helm"], {"blog": App()}, Answer("review", _list_objects("created", "blog"))),
    "removed": Edit(
        ["argo-cd"],
        {"web": None},
        Answer("review", _list_objects("deleted", "web")),
        differences={"helmfile": (_LEFT_BEHIND, {"changes": _list_objects("kept", "web")})},
    ),
    "renamed": Edit(
        ["flux"],
        {"web": None, "site": App()},
        Answer("review", _merge(_list_objects("deleted", "web"), _list_objects("created", "site"))),
        differences={
            "helmfile": (
                _LEFT_BEHIND,
                {"changes": _merge(_list_objects("kept", "web"), _list_objects("created", "site"))},
            )
        },
    ),
}

FAST_CELL = ("replicas", "flux")
"""The edit and the route that `make test` runs."""


def summarize(run: Run) -> Answer:
    changes = {
        f"{change['kind']}/{change['name']} {change['effect']}"
        for change in run.changes
        if change["kind"] not in _DEPLOYER_KINDS
    }
    findings = {f"{finding['severity']} {finding['check']}" for finding in run.findings}
    is_open = any(target["hasChanges"] is None for target in run.targets)
    # A new render error is a known outcome, which the risk covers.
    has_diagnostic = is_open or is_unknown(
        diagnostic for diagnostic in run.diagnostics if diagnostic.reason is not Reason.NEW_ERROR
    )
    return Answer(run.risk, ", ".join(sorted(changes)), ", ".join(sorted(findings)), has_diagnostic)


async def check_cell(shop: Shop, database: str, edit_name: str, route: str) -> None:
    """Plan an edit on a laptop, in a pipeline and on a server. All must give the table's answer."""
    edit, write = EDITS[edit_name], ROUTES[route]
    apps = {"web": App(), "api": App(), "db": App(), **edit.before}
    proposed = {name: app for name, app in {**apps, **edit.after}.items() if app}
    before, after = write(apps), write(proposed)
    branches = shop.propose(before, dict.fromkeys(before.keys() - after.keys()) | after)
    _, differences = edit.differences.get(route, ("", {}))
    expected = replace(edit.answer, **differences)
    laptop, pipeline = await shop.plan_on_laptop(), await plan_in_both(shop, database, branches)
    assert summarize(pipeline) == expected, pipeline.comment
    assert summarize(laptop) == expected
    assert (laptop.code, laptop.messages) == (pipeline.code, pipeline.messages)
    assert_absent(CANARY, laptop.text + pipeline.text)
