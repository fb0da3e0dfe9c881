"""After a failed render, a possible secret is in no output, and not in a server's database."""

from typing import Any

import pytest

from tests.support.canary import assert_absent
from tests.support.everyday.outputs import print_all_formats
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
EDITS = {
    # Each release's old and new mode, the new name of `lock`, and its own canary.
    "head-fails": ("idle", "broken", "lock", "kiwi-7391-lantern"),
    "base-fails": ("broken", "calm", "lock", "lime-2648-lantern"),
    "required": ("quiet", "incomplete", "lock", "pear-5017-lantern"),
    "renamed-parent": ("broken", "broken", "lokc", "plum-8423-lantern"),
}


def make_app(mode: str, key: str, canary: str) -> App:
    lock = {"seed": f"https://hooks.example.com/{canary}", "size": 2}
    return App({"mode": mode, key: lock}, files={"templates/lock.yaml": TEMPLATE})


@pytest.mark.parametrize("route", ["flux", "helm"])
async def test_an_unchanged_value_is_withheld_everywhere(
    shop: Shop, database: str, route: str
) -> None:
    # A repaired release has no old values, so its diff withholds none.
    edits = {name: EDITS[name] for name in EDITS if (route, name) != ("helm", "base-fails")}
    base, head = {}, {}
    for name, (old, new, key, canary) in edits.items():
        base[name], head[name] = make_app(old, "lock", canary), make_app(new, key, canary)
    branches = shop.propose(ROUTES[route](base), ROUTES[route](head))

    run = await plan_in_both(shop, database, branches)

    for old, new, key, canary in edits.values():
        assert_absent(canary, run.text)
        for text in {old, new, key} - {"broken", "incomplete", "lock"}:
            assert text in run.comment


async def test_the_values_of_a_deleted_release_are_withheld(shop: Shop, database: str) -> None:
    files = ROUTES["flux"]({"web": make_app("broken", "lock", CANARY)})

    run = await plan_in_both(shop, database, shop.propose(files, {"clusters/prod/web.yaml": None}))

    assert "HelmRelease" in [change["kind"] for change in run.changes], run.comment
    assert_absent(CANARY, run.text)


@pytest.mark.parametrize("route", ROUTES)
async def test_a_new_password_is_masked_if_the_chart_fails(shop: Shop, route: str) -> None:
    def write(values: dict[str, Any]) -> dict[str, str]:
        return ROUTES[route]({"web": App(values, files={"templates/lock.yaml": TEMPLATE})})

    old = {"mode": "idle", "gate": "Canary2024!", "engine": "15.1-alpine3"}
    new = {"mode": "broken", "gate": "blue-canary-42", "engine": "16.2-alpine3"}
    new |= {"door": "my 2 red canaries sing", "team": "team-billing"}
    shop.propose(write(old), write(new))
    output = await print_all_formats(shop, exit_code=1)

    assert_absent("canar", output)
    for text in ("(sensitive value, changed)", "16.2-alpine3", "team-billing"):
        assert text in output


@pytest.mark.parametrize("route", ["flux", "argo-cd", "helmfile"])
async def test_a_new_password_is_masked_if_the_chart_is_unavailable(
    shop: Shop, database: str, route: str
) -> None:
    def write(gate: str) -> dict[str, str]:
        files = ROUTES[route]({"web": App({"gate": gate})})
        for path, text in files.items():
            if route == "flux":  # a source that no object defines
                files[path] = text.replace('"GitRepository"', '"HelmRepository"', "apps/" in path)
            elif route == "argo-cd" and path.endswith("web.yaml"):
                helm = f'"valuesObject": {{"gate": "{gate}"}}, "valueFiles"'
                files[path] = text.replace('"valueFiles"', helm)
        dependency = "dependencies: [{name: db, version: 1.0.0, repository: '@missing'}]\n"
        return files | {"charts/web/Chart.yaml": files["charts/web/Chart.yaml"] + dependency}

    branches = shop.propose(write("Canary2024!"), write("blue-canary-42"))
    if route == "helmfile":  # a server doesn't run a repository's helmfile
        run = await shop.plan_pull_request(branches)
    else:
        run = await plan_in_both(shop, database, branches)
    output = run.text + await print_all_formats(shop, exit_code=run.code)

    assert_absent("canary", output)
    assert "(sensitive value, changed)" in output
