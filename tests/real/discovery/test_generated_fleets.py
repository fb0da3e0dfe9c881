"""Foretell reports the changes that plain kustomize and helm render for each generated cluster.

CI runs a fixed sample. `make fuzz` sets FLEET_SEEDS to a large new one, as `FIRST:COUNT`. To repeat
a failure, set it to the seed in the test's id, followed by `:1`.
"""

import os
import re
from random import Random
from typing import Any, NamedTuple

import pytest

from foretell.reasons import Reason
from tests.support.everyday.plans import Run, Shop
from tests.support.kubernetes.generated_fleets import (
    edit_fleet,
    generate_fleet,
    render_fleet,
    write_fleet,
)

SAMPLE = {
    "Argo CD, nested, moved root": 0,
    "Argo CD, equal root names": 1,
    "Argo CD, merged clusters": 12,
    "Argo CD, equal Applications diverge": 1798904410139,
    "Flux, one cluster": 2,
    "Flux, bootstrapped": 8,
    "Flux, merged clusters": 9,
    "Flux, nested, moved root": 13,
}
"""Seeds, by the fleet that each generates."""


def list_seeds() -> list[int]:
    if "FLEET_SEEDS" not in os.environ:
        return list(SAMPLE.values())
    first, count = map(int, os.environ["FLEET_SEEDS"].split(":"))
    return list(range(first, first + count))


class Change(NamedTuple):
    """A changed object. `old` and `new` are the colors of a modified ConfigMap."""

    cluster: str
    title: str
    action: str
    old: str | None = None
    new: str | None = None


def make_change(cluster: str, title: str, old: Any, new: Any) -> Change:
    if not (old and new):
        return Change(cluster, title, "add" if new else "delete")
    old_color, new_color = (obj.get("data", {}).get("color") for obj in (old, new))
    return Change(cluster, title, "modify", old_color, new_color)


def list_reported(result: Run, clusters: list[str]) -> list[Change]:
    reported = []
    for target in result.targets:
        cluster = target["environmentName"] if len(clusters) > 1 else clusters[0]
        for change in (target.get("diff") or {}).get("resources") or ():
            title = f"{change['kind']}/{change['name']}"
            if change["action"] in ("add", "delete"):
                reported.append(Change(cluster, title, change["action"]))
            elif change["fields"]:  # a move between applications is listed, but changes no field
                colors = dict(re.findall(r"(?m)^([-+])  color: (\w+)$", change["diff"]))
                reported.append(Change(cluster, title, "modify", colors.get("-"), colors.get("+")))
    return reported


def check_merged_clusters(result: Run, expected: list[Change], reported: list[Change]) -> None:
    """Fail if a change is invented, or is neither in a diff nor named by a diagnostic."""
    assert {change.title for change in reported} <= {change.title for change in expected}

    shown = {change._replace(cluster="") for change in reported}
    rendered = {change._replace(cluster="") for change in expected}
    text = " ".join(f"{note.subject} {note.detail}" for note in result.diagnostics)
    for change in rendered - shown:
        kind, name = change.title.split("/")
        assert re.search(rf"{kind}/[\w-]+/{name}(?![\w-])", text), change
        assert result.risk in ("review", "unknown", "blocked")
        assert not result.document["headline"].startswith("No changes")


@pytest.mark.parametrize("seed", list_seeds())
async def test_each_cluster_gets_its_rendered_changes(shop: Shop, seed: int) -> None:
    random = Random(seed)
    base = generate_fleet(random)
    head = edit_fleet(random, base)
    old = render_fleet(base, shop.directory / "base")
    new = render_fleet(head, shop.directory / "head")
    expected = [
        make_change(*key, old.get(key), new.get(key))
        for key in old | new
        if old.get(key) != new.get(key)
    ]

    files = write_fleet(base)
    branches = shop.propose(files, {**dict.fromkeys(files), **write_fleet(head)})
    pull_request = await shop.plan_pull_request(branches, "--no-validate")
    everything = await shop.plan_on_laptop("--no-validate", "--all")

    for result in (pull_request, everything):
        reported = list_reported(result, list(base.root_files))
        if base.determines_clusters:
            assert sorted(reported, key=str) == sorted(expected, key=str)
            assert result.risk != "unknown"
            assert Reason.SHARED_OBJECT not in result.reasons
        else:
            check_merged_clusters(result, expected, reported)
