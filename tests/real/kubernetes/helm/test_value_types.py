"""A chart gets each value with the type that the real deployer gives it."""

import json
import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

from foretell.kubernetes.helm.client import HelmClient
from foretell.reasons import Reason
from tests.support.everyday.lists import list_changes, write_inventory
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.helm.value_types import (
    SET_VALUES,
    TYPES_CHART,
    VALUES_FILES,
    find_types,
    render_types,
)
from tests.support.kubernetes.gitops import manifest

SECRET_NUMBER = 73918264501


def run_tool(*command: object) -> dict[str, str]:
    output = subprocess.run(list(map(str, command)), check=True, capture_output=True).stdout
    return find_types(yaml.safe_load_all(output))


def list_chart(values: dict[str, Any]) -> dict[str, str]:
    entry = {"environments": ["prod"], "valuesFiles": VALUES_FILES, "values": values}
    return write_inventory({"types": entry})


def write_application(**helm: Any) -> dict[str, str]:
    source = {"repoURL": URL, "path": "types", "helm": helm}
    application = manifest("Application", "types", source=source, destination={"namespace": "a"})
    return {"apps/types.yaml": application} | write_inventory({"apps": ["prod"]})


@pytest.mark.parametrize("helm", ["helm3", "helm4"])
def test_the_integers_of_a_list_arrive_as_with_set(
    shop: Shop, real_tool: Callable[[str], Path], helm: str
) -> None:
    shop.monkeypatch.setenv("FORETELL_HELM", str(real_tool(helm)))
    values = {
        "replaced": 20270110,
        "limits": [2**63 - 1, -(2**63), 0],
        "rules": [{"port": 80, "name": "007", "ratio": 0.5}, [1, "2"]],
        "-a.b,c=[d\\": 20270111,
        "others": {"text": "20270112", "float": 1e7 + 0.5, "huge": 2**64, "on": True, "empty": ""},
    }
    shop.propose(TYPES_CHART | list_chart(values), {})

    expected = run_tool(
        real_tool(helm),
        "template",
        "./types",
        *(f"--values=types/{file}" for file in VALUES_FILES),
        f"--set-json=rules={json.dumps(values['rules'])},others={json.dumps(values['others'])}",
        "--set=replaced=20270110,limits={9223372036854775807,-9223372036854775808,0}",
        r"--set=rules[0].port=80,rules[1][0]=1,-a\.b\,c\=\[d\\=20270111",
    )

    assert expected["/replaced"] == "int64 20270110"
    assert expected["/second"] == "float64 2.0270103e+07"
    assert render_types(shop.capsys) == expected


@pytest.mark.parametrize("prefix", ["", "# Not JSON\n"], ids=["JSON", "YAML"])
def test_a_whole_float_of_a_list_stays_a_float(shop: Shop, prefix: str) -> None:
    files = {name: prefix + text for name, text in list_chart({"ratio": 2.0, "size": 2}).items()}
    shop.propose(TYPES_CHART | files, {})

    types = render_types(shop.capsys)

    assert (types["/ratio"], types["/size"]) == ("float64 2", "int64 2")


def test_the_values_of_a_helmfile_arrive_as_with_helmfile(shop: Shop) -> None:
    # An empty value depends on helmfile's version: see `test_newer_helmfile.py`.
    entries = [{"name": name, "value": value} for name, value in SET_VALUES if value]
    release = {
        "name": "types",
        "chart": "./types",
        "values": [*(f"types/{file}" for file in VALUES_FILES), {"inline": 20270106}],
        "set": [
            *entries,
            {"name": "number", "value": 20270115},
            {"name": "items", "values": [20270116, "007"]},
        ],
        "setString": [{"name": "text", "value": "20270117"}],
    }
    shop.propose(TYPES_CHART | {"helmfile.yaml": yaml.safe_dump({"releases": [release]})}, {})
    shop.monkeypatch.setenv("HOME", str(shop.directory))

    helm = f"--helm-binary={os.environ['FORETELL_HELM']}"
    expected = run_tool(os.environ["FORETELL_HELMFILE"], helm, "template", "--skip-deps")

    assert (expected["/number"], expected["/items/0"]) == ("int64 20270115", "int64 20270116")
    assert expected["/inline"] == "float64 2.0270106e+07"
    assert render_types(shop.capsys) == expected


async def test_a_number_that_only_changes_its_type_is_a_change(shop: Shop) -> None:
    before = write_application(valuesObject={"tag": 20270108})
    after = write_application(parameters=[{"name": "tag", "value": "20270108"}])

    plan = await shop.plan(TYPES_CHART | before, after)

    assert "prod: modify ConfigMap/types" in list_changes(plan)
    assert "float64 2.0270108e+07" in plan.comment
    assert "int64 20270108" in plan.comment


async def test_a_secret_integer_stays_off_the_command_line(shop: Shop) -> None:
    arguments: list[str] = []
    run_helm = HelmClient.run

    async def record(helm: HelmClient, *words: str, stdin: bytes | None = None) -> Any:
        arguments.extend(words)
        return await run_helm(helm, *words, stdin=stdin)

    shop.monkeypatch.setattr(HelmClient, "run", record)
    numbers = {"db.password": SECRET_NUMBER, "copy": SECRET_NUMBER, "db.port": 5432}
    parameters = [{"name": name, "value": str(number)} for name, number in numbers.items()]
    failure = {"types/templates/fail.yaml": '{{ fail (printf "got %v" .Values.db.password) }}'}

    plan = await shop.plan(TYPES_CHART | write_application(parameters=parameters), failure)

    assert {word for word in arguments if word.startswith("--set")} == {"--set=db.port=5432"}
    assert "got ***" in plan.text
    assert str(SECRET_NUMBER)[1:] not in plan.text


async def test_an_edit_of_a_long_secret_integer_is_not_rounded_away(shop: Shop) -> None:
    before, after = (list_chart({"password": 2**62 + offset}) for offset in (1, 2))
    shop.propose(TYPES_CHART | before, after)

    plan = await shop.plan_on_laptop()

    assert list_changes(plan) == {"prod: modify ConfigMap/types"}
    assert str(2**62)[1:10] not in plan.text


async def test_too_many_integers_for_a_command_line_are_unknown(shop: Shop) -> None:
    parameters = [{"name": "n" * 900, "value": "{" + ",".join("1" * 600) + "}"}]

    plan = await shop.plan(
        TYPES_CHART | write_application(), write_application(parameters=parameters)
    )

    assert "600 integers" in plan.get_diagnostic(Reason.LIMIT).detail
