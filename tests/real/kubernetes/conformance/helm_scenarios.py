"""Scenarios for Flux's HelmReleases, which `helm upgrade` applies."""

from typing import Any

from tests.real.kubernetes.conformance.flux_scenarios import DEPLOYERS, flux
from tests.real.kubernetes.conformance.scenario import (
    NS,
    Scenario,
    chart,
    config,
    crd,
    deployment,
    document,
)
from tests.support.git import Files

KEEP = {"helm.sh/resource-policy": "keep"}


def release(name: str = "web", upgrade: dict[str, bool] | None = None, **fields: Any) -> str:
    source = {"kind": "GitRepository", "name": "root"}
    spec = {
        "interval": "1h",
        "chart": {"spec": {"chart": "chart", "sourceRef": source, "reconcileStrategy": "Revision"}},
        "upgrade": {"crds": "Skip", **(upgrade or {})},
        **fields,
    }
    return document("HelmRelease", {"name": name, "namespace": NS}, spec=spec)


def edit(files: Files, edits: Files, **spec: Any) -> Scenario:
    """Return a scenario with one HelmRelease that has these fields."""
    return flux({DEPLOYERS: release(**spec), **chart(), **files}, edits)


def template(name: str, text: str | None) -> Files:
    return {f"chart/templates/{name}.yaml": text}


def hook(name: str, phase: str, mode: str = "slow") -> Files:
    return template(name, config(name, mode, {"helm.sh/hook": phase}))


EXTRAS: Files = {**template("old", config("old")), **template("kept", config("kept", "a", KEEP))}

SCENARIOS = {
    "upgrade": edit(
        EXTRAS,
        {
            DEPLOYERS: release(values={"mode": "fast"}),
            **dict.fromkeys(EXTRAS),
            **template("new", config("new")),
            **template("a", f"{{{{ if .Release.IsUpgrade }}}}\n{config('upgrade')}{{{{ end }}}}"),
            **template("b", f"{{{{ if .Release.IsInstall }}}}\n{config('install')}{{{{ end }}}}"),
        },
    ),
    "uninstall": edit({**EXTRAS, "chart/crds/items.yaml": crd()}, {DEPLOYERS: None}),
    "release-name": edit(EXTRAS, {DEPLOYERS: release(releaseName="shop")}),
    "default-release-name": edit({}, {DEPLOYERS: release(releaseName="web")}),
    # An overridden default, the directory `crds`, and a disabled hook.
    "edits-without-effect": edit(
        {"chart/crds/items.yaml": crd(), "chart/crds/olds.yaml": crd("olds")},
        {
            "chart/values.yaml": "mode: fast",
            "chart/crds/items.yaml": crd(description="Changed"),
            "chart/crds/olds.yaml": None,
            "chart/crds/news.yaml": crd("news"),
            **hook("new", "pre-upgrade"),
        },
        values={"mode": "own"},
        upgrade={"disableHooks": True},
    ),
    "crd-leaves-templates": edit(
        template("items", crd()), {**template("items", None), "chart/crds/items.yaml": crd()}
    ),
    "hooks": edit(
        {**hook("setup", "pre-install"), **hook("old", "pre-install")},
        {
            **hook("setup", "pre-install", "fast"),
            **template("old", None),
            **hook("new", "pre-upgrade"),
        },
    ),
    "immutable": edit(template("web", deployment()), template("web", deployment(app="shop"))),
    "required-value": edit({}, template("check", '{{ required "set a host" .Values.host }}')),
}
