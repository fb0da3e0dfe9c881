"""The value that a secret from the environment replaces is masked too."""

import gzip
import json
from base64 import b64encode
from collections.abc import Callable
from typing import Any
from urllib.parse import quote

import pytest

from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.redaction import MaskingRules, redact, redact_references
from tests.support.terraform.plan_samples import change, output, plan

OLD = "canary-q8Zt1VnR"
NEW = "Xk29fQ7mLp04ZtRw"
RULES = MaskingRules(secrets=frozenset({NEW}))
SHAPES: dict[str, Callable[[str, str], Any]] = {
    "nested": lambda seat, host: {"a": [{"seat": seat, "host": host}]},
    "set": lambda seat, host: sorted([seat, host, "b"]),
    "key": lambda seat, host: {seat: host},
    "command": lambda seat, host: f"run {host} --seat {seat} --fast",
    "changed neighbor": lambda seat, host: f"run {seat}@{host}",
    "url": lambda seat, host: f"https://{host}/in/{quote(seat)}/send",
    "file": lambda seat, host: f"host {host}\nseat {seat}\n",
    "json": lambda seat, host: json.dumps({"seat": seat, "host": host}).replace("&", r"\u0026"),
    "base64": lambda seat, host: [host, b64encode(f"run {seat}".encode()).decode()],
    "gzip": lambda seat, host: [host, b64encode(gzip.compress(seat.encode())).decode()],
}


def show(parsed: ParsedPlan, rules: MaskingRules = RULES) -> str:
    return json.dumps(redact(parsed, rules).document)


def update(old: Any, new: Any) -> Any:
    return change("n.a", "update", {"input": old}, {"input": new})


@pytest.mark.parametrize("old", [OLD, "canary0ub4dor&3x", "canary7-harbor"])
@pytest.mark.parametrize("shape", SHAPES)
def test_the_old_value_and_its_copies_are_masked(shape: str, old: str) -> None:
    embed = SHAPES[shape]
    rotation = update(embed(old, "old.example.com"), embed(NEW, "new.example.com"))

    shown = show(plan(rotation, change("n.b", "delete", {"input": f"copy {old} end"})))

    assert "canary" not in shown
    assert "copy *** end" in shown
    assert "old.example.com" in shown


def test_replacements_outputs_and_drift_reveal_a_rotation() -> None:
    assert OLD not in show(plan(change("n.a", "delete+create", {"a": OLD}, {"a": NEW})))
    assert OLD not in show(plan(outputs={"seat": output("update", OLD, NEW)}))
    assert OLD not in show(plan(resource_drift=[update(OLD, NEW)]))


@pytest.mark.parametrize("template", ["{}", "seat={}\nport=80"])
@pytest.mark.parametrize("old", ["my canary sings", f"{OLD}\ncanary-Bv85nHs1"])
def test_an_old_value_of_several_words_or_lines_is_masked(template: str, old: str) -> None:
    new = f"{NEW}\n{NEW[::-1]}" if "\n" in old else NEW
    rotation = update(template.format(old), template.format(new))

    assert "canary" not in show(plan(rotation), MaskingRules(secrets=frozenset({new})))


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (f"{NEW} build-4f9a1c7", f"{NEW} build-77ab019"),
        ("replicas=2\npool=team-blue", f"replicas=3\npool=team-red\nseat={NEW}"),
        ("eu-west-1", NEW),
        ("shop-prod", NEW),
    ],
    ids=["same secret", "added secret", "region", "another variable"],
)
def test_an_ordinary_old_value_stays_readable(old: str, new: str) -> None:
    shown = show(plan(update(old, new), variables={"stage": {"value": "shop-prod"}}))

    assert json.dumps(old.replace(NEW, "***")) in shown


def test_rules_get_the_old_value_because_an_author_can_choose_it() -> None:
    for_rules = redact_references(plan(update("cluster-admin", NEW)), RULES)

    assert for_rules.changes[0].before == {"input": "cluster-admin"}


LISTS: dict[str, Callable[[list[str]], Any]] = {
    "list": list,
    "lines": lambda texts: "\n".join(["start", *texts]),
    "json": lambda texts: json.dumps([{"value": text} for text in ["start", *texts]]),
}


@pytest.mark.parametrize("shape", LISTS)
@pytest.mark.parametrize("added", [[NEW], ["--seat", NEW]])
@pytest.mark.parametrize(
    "old",
    [
        "--require-tls",
        "--requireTLS",
        "--port=8080",
        "orders-primary",
        "db-main-02:5432",
        "ufw enable",
        OLD,
    ],
)
def test_a_removed_element_is_masked_only_if_it_could_be_a_credential(
    shape: str, added: list[str], old: str
) -> None:
    embed = LISTS[shape]

    shown = show(plan(update(embed([old]), embed(added))))

    assert (old in shown) == (old != OLD)


@pytest.mark.parametrize(
    "template",
    [
        '{"seat": "SEAT", "team": "team-billing", "upstream": "db-main-02"}',
        '{seat = "SEAT", team = "team-billing"}',
        "seat: SEAT\nteam: team-billing\n",
    ],
    ids=["json", "hcl", "yaml"],
)
def test_only_the_credentials_in_a_structured_secret_are_masked(template: str) -> None:
    rules = MaskingRules(secrets=frozenset({template.replace("SEAT", NEW)}))
    tags = change("n.b", "create", None, {"input": "team-billing db-main-02"})

    shown = show(plan(update(OLD, NEW), tags), rules)

    assert OLD not in shown
    assert NEW not in shown
    assert "team-billing db-main-02" in shown


def test_an_old_element_with_many_separators_is_masked() -> None:
    canary = "M6G49/7AQi=16S+m"

    assert canary not in show(plan(update([canary], [NEW])))
