"""Masking follows a Helm value into a Secret, whatever the template does with it."""

import hashlib
import json
import uuid
from collections.abc import Callable, Mapping
from itertools import product

import pytest

from foretell.cli.shared.options import Output
from foretell.cli.shared.output import write_report
from foretell.model.status.commit_report import CommitReport
from tests.support.canary import assert_absent
from tests.support.everyday.outputs import print_all_formats
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import ROUTES, App
from tests.support.everyday.server import plan_in_both
from tests.support.git import Files

EXPRESSIONS = {
    "printf": 'printf "v1|%s|eu" VALUE',
    "glued": 'printf "id%sx" VALUE',
    "join": 'list "north" VALUE "south" | join ";"',
    "tpl": 'tpl "<item>{{ VALUE }}</item>" $',
    "yamlList": 'list "north" VALUE | toYaml',
    "json": 'dict "name" VALUE | toJson',
    "file": 'printf "listen 80\\nseed %s\\n" VALUE',
    "urlPath": 'printf "https://hooks.example.com/in/id-%s/send" (urlquery VALUE)',
    "twice": 'printf "v1|%s" VALUE | b64enc',
    "nested": 'printf "v1|%s" (VALUE | b64enc | b64enc)',
    "replace": 'printf "v1|%s" (replace "-" "" VALUE)',
    "upper": 'printf "v1|%s" (upper VALUE)',
}
CANARY_SHAPES: Mapping[str, Callable[[bytes], str]] = {
    "Uuid": lambda noise: str(uuid.UUID(bytes=noise[:16])),
    "Words": lambda noise: f"plum-harbor-{int.from_bytes(noise[:2]):05}-lantern",
    "Sentence": lambda noise: f"my {int.from_bytes(noise[:2])} red cats & dogs",
}


def make_canaries(revision: str) -> dict[str, str]:
    """Return a different value for each expression and shape, under a neutral key."""
    canaries = {}
    for expression, shape in product(EXPRESSIONS, CANARY_SHAPES):
        noise = hashlib.sha256(f"{revision} {expression} {shape}".encode()).digest()
        canaries[expression + shape] = CANARY_SHAPES[shape](noise)
    return canaries


def make_secret(expressions: Mapping[str, str]) -> dict[str, str]:
    """Return a chart's template for a Secret with these entries."""
    lines = ["apiVersion: v1", "kind: Secret", "metadata: {name: extra}", "data:"]
    lines += [f"  {key}: {{{{ {text} | b64enc }}}}" for key, text in expressions.items()]
    return {"templates/extra.yaml": "\n".join(lines) + "\n"}


async def plan_in_all_formats(shop: Shop, files: Files, edits: Files) -> tuple[Run, str]:
    """Plan a pull request. Also return all that the job prints or posts, in every format."""
    reports: list[CommitReport] = []

    def write_and_keep(report: CommitReport, output: Output) -> None:
        reports.append(report)
        write_report(report, output)

    shop.monkeypatch.setattr("foretell.cli.shared.output.write_report", write_and_keep)
    run = await shop.plan(files, edits, "--no-validate")
    assert run.code == 0, run.comment

    (report,) = reports
    for output in Output:
        write_report(report, output)
    return run, run.text + "".join(shop.capsys.readouterr())


MATRIX_SECRET = make_secret(
    {
        name + shape: EXPRESSIONS[name].replace("VALUE", f".Values.{name}{shape}")
        for name, shape in product(EXPRESSIONS, CANARY_SHAPES)
    }
)


@pytest.mark.parametrize("deployer", ROUTES)
async def test_a_value_inside_a_secret_is_masked_in_every_output(
    shop: Shop, database: str, deployer: str
) -> None:
    old = make_canaries("base")
    new = make_canaries("head")
    write = ROUTES[deployer]
    branches = shop.propose(
        write({"web": App(old, files=MATRIX_SECRET)}),
        write({"web": App(new | {"greeting": "visible-4-all"}, files=MATRIX_SECRET)}),
    )

    if deployer == "helmfile":  # a server doesn't run a repository's helmfile
        pull_request = await shop.plan_pull_request(branches)
    else:
        pull_request = await plan_in_both(shop, database, branches)
    output = pull_request.text + await print_all_formats(shop)

    assert "visible-4-all" in pull_request.comment
    for canary in (*old.values(), *new.values()):
        assert_absent(canary, output)


@pytest.mark.parametrize("deployer", ["helm", "flux"])
async def test_an_ordinary_setting_of_a_secret_config_file_is_shown(
    shop: Shop, database: str, deployer: str
) -> None:
    def write(receiver: str, seed: str) -> dict[str, str]:
        values = {"config": {"route": {"receiver": receiver}, "seed": seed}}
        files = make_secret({"config.yaml": "toYaml .Values.config"})
        return ROUTES[deployer]({"web": App(values, files=files)})

    branches = shop.propose(write("team-billing", "canary-1"), write("team-nobody", "canary-2"))
    result = await plan_in_both(shop, database, branches)

    assert "receiver: team-billing" in result.text
    assert "receiver: team-nobody" in result.text
    assert_absent("canary-", result.text)


async def test_the_values_of_a_skipped_or_missing_chart_are_left_out(
    shop: Shop, database: str
) -> None:
    seeds = {"web": "canary-weak", "api": "canary-frail"}
    secret = make_secret({"seed": ".Values.seed"})
    files = ROUTES["flux"]({name: App({"seed": seeds[name]}, files=secret) for name in seeds})
    web, api = (f"apps/{name}/release.yaml" for name in seeds)
    files[api] = files[api].replace("charts/api", "charts/missing")
    edits = {
        path: files[path].replace('"interval"', '"timeout": "9m", "interval"')
        for path in (web, api)
    }

    result = await plan_in_both(shop, database, shop.propose(files, edits))

    fields = {one["name"]: [field["path"] for field in one["fields"]] for one in result.changes}
    assert fields == {"web": ["spec.timeout"], "api": ["spec.timeout"]}
    output = result.text + await print_all_formats(shop)
    for seed in seeds.values():
        assert_absent(seed, output)


@pytest.mark.parametrize(
    ("deployer", "expression"),
    [
        ("helm", "htpasswd .Values.login .Values.gate"),
        ("flux", "htpasswd .Values.login .Values.gate"),
        ("flux", "print .Values.gate .Values.upstream | sha256sum"),
        ("helm", 'derivePassword 1 "long" .Values.gate .Values.login .Values.upstream'),
    ],
    ids=["helm-htpasswd", "flux-htpasswd", "flux-sha256sum", "helm-derivePassword"],
)
async def test_a_value_that_is_hashed_into_a_secret_is_masked(
    shop: Shop, deployer: str, expression: str
) -> None:
    def write(gate: str, number: int) -> dict[str, str]:
        values = {
            "gate": gate,
            "login": f"ops-user{number}",
            "upstream": f"db{number}.example.com",
            "greeting": f"visible-{number}-all",
        }
        return ROUTES[deployer]({"web": App(values, files=make_secret({"auth": expression}))})

    _, output = await plan_in_all_formats(
        shop, write("Tr0ub4dor&3x", 1), write("canary-q8Zt1VnR", 2)
    )

    assert_absent("Tr0ub4dor", output)
    assert_absent("canary-q8Zt1VnR", output)
    assert "visible-2-all" in output
    assert "ops-user2" in output
    assert "db2.example.com" in output


async def test_a_random_value_is_shown_if_no_secret_changes(shop: Shop) -> None:
    def write(build: str) -> dict[str, str]:
        return ROUTES["helm"]({"web": App({"build": build}, files=make_secret({"auth": '"a"'}))})

    shop.propose(write("q8Zt1VnR4kLw"), write("Bv85nHs1Jd63"))

    assert "Bv85nHs1Jd63" in await print_all_formats(shop)


@pytest.mark.parametrize("deployer", ["helm", "flux"])
async def test_an_unchanged_password_is_masked_beside_its_edited_user(
    shop: Shop, deployer: str
) -> None:
    def write(login: str) -> dict[str, str]:
        secret = make_secret({"auth": "htpasswd .Values.login .Values.gate"})
        return ROUTES[deployer](
            {"web": App({"gate": "Tr0ub4dor&3x", "login": login}, files=secret)}
        )

    shop.propose(write("alice"), write("operator"))
    output = await print_all_formats(shop)

    assert_absent("Tr0ub4dor", output)
    assert "operator" in output


@pytest.mark.parametrize("deployer", ["flux", "argo-cd"])
async def test_only_the_objects_of_another_release_show_that_a_value_is_public(
    shop: Shop, deployer: str
) -> None:
    def write(host: str) -> dict[str, str]:
        secret = make_secret({"auth": 'htpasswd "admin" .Values.gate'})
        web = App({"gate": "Tr0ub4dor&3x", "upstream": host}, files=secret)
        api = App({"gate": "Tr0ub4dor&3x", "greeting": host})
        return ROUTES[deployer]({"web": web, "api": api})

    shop.propose(write("pg15-primary"), write("pg16-primary"))
    output = await print_all_formats(shop)

    assert "GREETING: pg16-primary" in output
    assert "looks like a secret" not in output
    assert_absent("Tr0ub4dor", output)


INGRESS = """\
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec: {tls: [{secretName: {{ .Values.ingress.tls.secret }}}]}
"""


@pytest.mark.parametrize("deployer", ROUTES)
async def test_a_hashed_passphrase_is_masked_and_the_name_of_a_secret_is_not(
    shop: Shop, deployer: str
) -> None:
    def write(number: int) -> dict[str, str]:
        values = {
            "gate": f"my {number} red canaries sing",
            "door": f"blue-canary-{number}",
            "greeting": f"we have {number} shops",
            "mode": "relaxed" * number,
            "dbHost": f"db-main-0{number}",
            "ingress": {"tls": {"secret": f"shop-tls-{2023 + number}"}},
            "password": f"plum-{2023 + number}",
        }
        expressions = {
            "gate": 'htpasswd "admin" .Values.gate',
            "door": 'print "salt" .Values.door | sha256sum',
            "url": 'printf "postgres://%s/shop" .Values.dbHost',
        }
        files = make_secret(expressions) | {"templates/ingress.yaml": INGRESS}
        return ROUTES[deployer]({"web": App(values, files=files)})

    pull_request, output = await plan_in_all_formats(shop, write(1), write(2))

    assert_absent("canar", output)
    assert_absent("plum-202", output)
    assert "secretName: shop-tls-2024" in pull_request.comment
    assert "secretName: shop-tls-2025" in pull_request.comment
    assert "we have 2 shops" in pull_request.comment
    if deployer in ("helm", "flux"):  # the others have no diff of the values
        for line in ("gate: (sensitive value, changed)", "mode: relaxed", "dbHost: db-main-02"):
            assert line in output


@pytest.mark.parametrize("deployer", ["helm", "flux"])
async def test_plain_words_are_masked_if_a_secret_has_their_digest(
    shop: Shop, deployer: str
) -> None:
    def write(gate: str) -> dict[str, str]:
        secret = make_secret({"a": "sha256sum .Values.gate", "b": "sha1sum .Values.door"})
        values = {"gate": gate, "door": "silent canary nest"}
        return ROUTES[deployer]({"web": App(values, files=secret)})

    shop.propose(write("correct canary battery"), write("another canary staple"))
    output = await print_all_formats(shop)

    assert_absent("canary", output)
    assert "gate: (sensitive value, changed)" in output


CHECKSUM = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: proxy}
spec:
  template:
    metadata: {annotations: {checksum/gate: {{ print .Values.gate "salt" | sha256sum }}}}
"""


@pytest.mark.parametrize("deployer", ["helm", "flux", "argo-cd", "helmfile"])
async def test_plain_words_are_masked_if_a_secret_changes_and_no_other_object_has_them(
    shop: Shop, deployer: str
) -> None:
    def write(gate: str, door: str, greeting: str) -> dict[str, str]:
        hashed = {
            "gate": gate,
            "door": door,
            "path": f"/my/{door}",
            "lines": f"ab\ncanar\n{door[-2:]}",
        }
        values = hashed | {"greeting": greeting}
        secret = make_secret({key: f'htpasswd "admin" .Values.{key}' for key in hashed})
        app = App(values, files=secret | {"templates/proxy.yaml": CHECKSUM})
        files = ROUTES[deployer]({"web": app})
        inline = f'"valuesObject": {json.dumps(values)}, "valueFiles"'
        return {path: text.replace('"valueFiles"', inline) for path, text in files.items()}

    pull_request, output = await plan_in_all_formats(
        shop,
        write("correct canary battery", "canaries", "good morning"),
        write("another canary staple", "canarybird", "good evening"),
    )

    assert_absent("canar", output)
    assert "GREETING: good evening" in pull_request.comment


async def test_a_flux_variable_of_plain_words_inside_a_secret_is_masked(shop: Shop) -> None:
    def write(gate: str) -> dict[str, str]:
        files = ROUTES["flux"]({"web": App()})
        variables = f'"postBuild": {json.dumps({"substitute": {"GATE": gate}})}, "prune"'
        files["clusters/prod/web.yaml"] = files["clusters/prod/web.yaml"].replace(
            '"prune"', variables
        )
        files["apps/web/secret.yaml"] = (
            "apiVersion: v1\nkind: Secret\nmetadata: {name: gate, namespace: default}\n"
            "stringData:\n  gate: v1|${GATE}|eu\n"
        )
        return files

    shop.propose(write("correct canary battery"), write("another canary staple"))
    output = await print_all_formats(shop)

    assert_absent("canary", output)
    assert "GATE: (sensitive value, changed)" in output


async def test_a_hashed_parameter_is_masked_although_it_has_escapes(shop: Shop) -> None:
    def write(gate: str) -> dict[str, str]:
        secret = make_secret({"gate": 'htpasswd "admin" .Values.gate'})
        files = ROUTES["argo-cd"]({"web": App({"gate": "none"}, files=secret)})
        inline = f'"parameters": {json.dumps([{"name": "gate", "value": gate}])}, "valueFiles"'
        return {path: text.replace('"valueFiles"', inline) for path, text in files.items()}

    run = await shop.plan(write(r"one canary\, two"), write(r"red\canary, blue"), "--no-validate")

    assert_absent("canary", run.text)
    assert "value: (sensitive value, changed)" in run.comment
