"""After a failed render, an unchanged value is in no output, and not in a server's database."""

from itertools import product
from typing import Any

import pytest

from tests.support.canary import assert_absent
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import ROUTES, App
from tests.support.everyday.server import plan_in_both

CANARY = "kiwi-7391-lantern"
# No successful render uses the canary, so nothing identifies it as a secret.
TEMPLATE = """\
{{- if eq .Values.mode "broken" }}
apiVersion: v1
kind: Secret
metadata: {name: {{ fail "no name" }}}
stringData: {seed: {{ .Values.lock.seed }}}
{{- else if eq .Values.mode "incomplete" }}
# {{ required "set the zone" .Values.zone }}
{{- end }}
"""
LOCK = {"seed": f"https://hooks.example.com/{CANARY}", "size": 2}
EDITS: dict[str, tuple[dict[str, Any], dict[str, Any]]] = {
    "head fails": ({"mode": "idle", "lock": LOCK}, {"mode": "broken", "lock": LOCK}),
    "base fails": ({"mode": "broken", "lock": LOCK}, {"mode": "idle", "lock": LOCK}),
    "required": ({"mode": "idle", "lock": LOCK}, {"mode": "incomplete", "lock": LOCK}),
    "renamed parent": ({"mode": "broken", "lock": LOCK}, {"mode": "broken", "lokc": LOCK}),
}


@pytest.mark.parametrize(
    ("route", "edit"),
    # A repaired release has no old values, so its diff withholds none.
    [case for case in product(["flux", "helm"], EDITS) if case != ("helm", "base fails")],
)
async def test_an_unchanged_value_is_withheld_everywhere(
    shop: Shop, database: str, route: str, edit: str
) -> None:
    base, head = (
        ROUTES[route]({"web": App(values, files={"templates/lock.yaml": TEMPLATE})})
        for values in EDITS[edit]
    )

    run = await plan_in_both(shop, database, shop.propose(base, head))

    assert_absent(CANARY, run.text)
    assert ("lokc" if edit == "renamed parent" else "idle") in run.comment


async def test_the_values_of_a_deleted_release_are_withheld(shop: Shop, database: str) -> None:
    broken = App({"mode": "broken", "lock": LOCK}, files={"templates/lock.yaml": TEMPLATE})
    files = ROUTES["flux"]({"web": broken})

    run = await plan_in_both(shop, database, shop.propose(files, {"clusters/prod/web.yaml": None}))

    assert "HelmRelease" in [change["kind"] for change in run.changes], run.comment
    assert_absent(CANARY, run.text)
