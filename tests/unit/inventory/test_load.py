"""Inventories are loaded from files, and problems have file, line and field."""

from datetime import timedelta
from pathlib import Path

import pytest

from foretell.errors import InvalidRequest, Problem
from foretell.inventory.load import LoadedInventory, load_inventory, parse_inventory
from foretell.model.inputs.inventory import CompareSettings, IgnoreEntry

INVENTORY = """\
workspace: shop
jobAgents:
  - name: helm
    type: helm
    config: {chart: charts/web}
environments:
  - name: production
    resourceSelector: resource.metadata.env == "production"
resources:
  - identifier: eu-1
    kind: Cluster
    version: v1
    metadata: {env: production}
    config: {namespace: web}
    variables: {replicas: 3, password: {env: DB_PASSWORD}}
deployments:
  - name: Web Shop
    jobAgentSelector: jobAgent.type == "helm"
    jobAgentConfig: {values: {image: "{{ release.version.tag }}"}}
    variables:
      - key: replicas
        default: 1
        values:
          - {value: 2, resourceSelector: 'resource.kind == "Cluster"', priority: 5}
      - key: nothing
        default: null
      - key: password
    plan: {enabled: true, timeout: 1m30s}
policies:
  - name: guard
    overrides: {role: admin, count: 2}
    rules:
      - planValidationOpa:
          name: no-deletes
          rego: package foretell
          enforcement: advisory
"""


def list_problems(text: str, **other_files: str) -> list[Problem]:
    with pytest.raises(InvalidRequest) as caught:
        parse_inventory({"shop.yaml": text, **other_files})
    return list(caught.value.problems)


def find_problem(text: str) -> Problem:
    (problem,) = list_problems(text)
    return problem


def test_a_file_is_loaded_completely() -> None:
    loaded = parse_inventory({"shop.yaml": INVENTORY})
    inventory = loaded.inventory
    assert loaded.workspace == "shop"
    (deployment,) = inventory.deployments
    assert deployment.slug == "web-shop"
    assert deployment.plan.timeout == timedelta(seconds=90)
    assert deployment.plan.enabled is True
    replicas, nothing, password = deployment.variables
    assert replicas.has_default
    assert replicas.values[0].priority == 5
    assert nothing.has_default
    assert nothing.default is None
    assert not password.has_default
    assert inventory.resources[0].variables["password"] == {"env": "DB_PASSWORD"}
    (policy,) = inventory.policies
    assert (policy.overrides_role, policy.overrides_count) == ("admin", 2)
    assert not policy.rules[0].mandatory


def test_the_same_file_has_the_same_ids() -> None:
    def list_ids(loaded: LoadedInventory) -> list[str]:
        return [str(item.id) for item in loaded.inventory.resources]

    assert list_ids(parse_inventory({"shop.yaml": INVENTORY})) == list_ids(
        parse_inventory({"elsewhere.yaml": INVENTORY})
    )
    other = parse_inventory({"shop.yaml": INVENTORY.replace("workspace: shop", "workspace: other")})
    assert not set(list_ids(other)) & set(list_ids(parse_inventory({"shop.yaml": INVENTORY})))


def test_ids_depend_only_on_the_ref() -> None:
    renamed = INVENTORY.replace("name: Web Shop", "name: The Shop\n    slug: web-shop")
    before = parse_inventory({"shop.yaml": INVENTORY}).inventory.deployments[0]
    after = parse_inventory({"shop.yaml": renamed}).inventory.deployments[0]
    assert (before.id, before.name) != (after.id, after.name)
    assert before.id == after.id


def test_json_that_is_not_yaml_is_accepted() -> None:
    """JSON writes an emoji as a surrogate pair, which libyaml rejects."""
    resource = r'{"identifier": "eu", "name": "\ud83d\ude00"}'
    (result,) = parse_inventory(
        {"shop.yaml": f'{{"resources": [\n{resource}]}}'}
    ).inventory.resources
    assert result.name == "\U0001f600"
    assert find_problem(f'{{"resources": [\n{resource}],\n"workspace": 1}}').where == "shop.yaml:1"


def test_an_unknown_key_is_reported_with_line_and_suggestion() -> None:
    assert str(find_problem("deployments:\n  - name: web\n    resourceSelektor: ''\n")) == (
        "shop.yaml:3: deployments[0].resourceSelektor: unknown key; "
        "did you mean 'resourceSelector'?"
    )


def test_a_problem_with_a_repeated_key_has_the_line_of_the_value_that_counts() -> None:
    assert str(find_problem("workspace: shop\nworkspace: NOT_A_SLUG\n")).startswith("shop.yaml:2:")


@pytest.mark.parametrize(
    ("text", "place"),
    [
        ("repoAliases: []", "under `discovery`"),
        ("discovery: {policies: []}", "at the top of the file"),
        ("kubeVersion: '1.33'", "`discovery.overrides.DEPLOYMENT.jobAgentConfig`"),
    ],
)
def test_a_misplaced_key_is_told_where_it_belongs(text: str, place: str) -> None:
    assert find_problem(text).message.endswith(place)


@pytest.mark.parametrize("entry", ["[]", "{environments: []}"])
def test_an_entry_without_environments_points_to_exclude(entry: str) -> None:
    problem = find_problem(f"discovery:\n  apps:\n    paths:\n      k8s: {entry}")

    assert str(problem).startswith("shop.yaml:4:")
    assert "`discovery.exclude`" in problem.message


@pytest.mark.parametrize(
    "url",
    [
        "https://robot:canary-Zq81@charts.example.com/web",
        "oci://canary-Zq81@registry.example.com/charts/web",
        "https://charts.example.com/web?token=canary-Zq81",
        "oci://registry.example.com/charts/web:1.0.0",
        "https://charts.example.com",
    ],
)
def test_the_url_of_a_listed_chart_has_a_name_and_no_credentials(url: str) -> None:
    problem = find_problem(f"discovery: {{apps: {{paths: {{'{url}': [prod]}}}}}}")

    assert "without credentials" in problem.message
    assert "canary-Zq81" not in str(problem)


def test_an_unknown_key_without_a_suggestion_lists_all_keys() -> None:
    assert find_problem("environments: [{name: a, zzz: 1}]").message == (
        "unknown key; expected one of metadata, name, resourceSelector"
    )


def test_a_missing_key_is_reported_with_its_location() -> None:
    problem = find_problem("deployments:\n  - name: a\n    variables:\n      - default: 1\n")
    assert str(problem) == ("shop.yaml:4: deployments[0].variables[0].key: missing, but required")


def test_a_wrong_type_is_reported_with_the_expected_one() -> None:
    assert str(find_problem("resources:\n- identifier: 1\n")) == (
        "shop.yaml:2: resources[0].identifier: expected a string, "
        "found a number (quote it to make it a string)"
    )
    assert find_problem("resources: {identifier: x}").message == "expected a list, found a map"


def test_all_problems_are_reported_at_once() -> None:
    problems = list_problems(
        "workspace: Not A Slug\nenvironments: [{}]\nresources: [{identifier: ''}]"
    )
    assert [problem.field for problem in problems] == [
        "workspace",
        "environments[0].name",
        "resources[0].identifier",
    ]


@pytest.mark.parametrize("duration", ["10", "-1m", "m", "''", "25h", "0s", "1.5h", "10 m"])
def test_an_invalid_duration_is_rejected(duration: str) -> None:
    problem = find_problem(f"deployments: [{{name: a, plan: {{timeout: {duration}}}}}]")
    assert problem.field == "deployments[0].plan.timeout"
    assert "expected a duration" in problem.message


@pytest.mark.parametrize(
    ("text", "seconds"), [("90s", 90), ("10m", 600), ("1h", 3600), ("24h", 86400)]
)
def test_durations_are_parsed(text: str, seconds: int) -> None:
    loaded = parse_inventory({"a.yaml": f"deployments: [{{name: a, plan: {{timeout: {text}}}}}]"})
    assert loaded.inventory.deployments[0].plan.timeout == timedelta(seconds=seconds)


@pytest.mark.parametrize(
    ("template", "expected_text"),
    [
        ("{{ version.tag", "line 1: unexpected end of template"),
        ("{% if %}", "line 1: "),
        ("a-{{ verzion.tag }}", "'verzion' is not defined; available: deployment, environment"),
        ("{{ .Values.image }}", "'Values' is not defined"),
        ("{{ include 'a' . }}", "line 1: "),
    ],
)
@pytest.mark.parametrize(
    ("head", "field"),
    [
        ("jobAgents:\n- name: a\n  type: helm\n  config:", "jobAgents[0].config"),
        ("deployments:\n- name: a\n  jobAgentConfig:", "deployments[0].jobAgentConfig"),
    ],
)
def test_an_invalid_template_is_reported_with_its_location(
    head: str, field: str, template: str, expected_text: str
) -> None:
    problem = find_problem(f'{head}\n    values:\n      list:\n      - ok\n      - "{template}"\n')
    assert problem.field == f"{field}.values.list[1]"
    assert problem.where.endswith(f":{head.count(chr(10)) + 5}")
    assert problem.message.startswith("template: ")
    assert expected_text in problem.message


def test_templates_that_only_a_plan_can_check_are_accepted() -> None:
    text = "{{ resource.metadata.absent }}{% for x in range(3) %}{{ x }}{% endfor %}"
    parse_inventory({"a.yaml": f'deployments:\n- name: a\n  jobAgentConfig: {{chart: "{text}"}}\n'})


def test_a_selector_with_an_unknown_key_is_rejected() -> None:
    problem = find_problem('environments:\n- name: a\n  resourceSelector: resource.nme == "b"\n')
    assert problem.field == "environments[0].resourceSelector"
    assert "resource has no 'nme'; did you mean 'name'?" in problem.message


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("deployments: [{name: a, resourceSelector: environment.name == 'b'}]", "environment"),
        ("environments: [{name: a, resourceSelector: jobAgent.name == 'b'}]", "jobAgent"),
        (
            "deployments: [{name: a, variables: [{key: k, values: "
            "[{value: 1, resourceSelector: deployment.name == 'b'}]}]}]",
            "deployment",
        ),
    ],
)
def test_a_selector_with_an_unavailable_variable_is_rejected(text: str, name: str) -> None:
    problem = find_problem(text)
    assert problem.field.endswith(".resourceSelector")
    assert f"{name} is not available here; use " in problem.message


def test_an_invalid_selector_is_reported_with_its_location() -> None:
    problem = find_problem("environments:\n  - name: a\n    resourceSelector: 'resource.name =='\n")
    assert problem.where == "shop.yaml:3"
    assert problem.field == "environments[0].resourceSelector"


@pytest.mark.parametrize(
    ("kind", "first", "second"),
    [
        ("resource", "resources: [{identifier: a}]", "resources: [{identifier: a}]"),
        ("environment", "environments: [{name: a}]", "environments: [{name: a}]"),
        ("job agent", "jobAgents: [{name: a, type: x}]", "jobAgents: [{name: a, type: z}]"),
        ("policy", "policies: [{name: a}]", "policies: [{name: a}]"),
        ("deployment", "deployments: [{name: A b}]", "deployments: [{name: x, slug: a-b}]"),
    ],
)
def test_a_duplicate_name_is_reported_with_both_locations(
    kind: str, first: str, second: str
) -> None:
    with pytest.raises(InvalidRequest) as caught:
        parse_inventory({"one.yaml": first, "two.yaml": second})
    (problem,) = caught.value.problems
    assert problem.where == "two.yaml:1"
    assert f"{kind} 'a" in problem.message
    assert "already exists at one.yaml:1" in problem.message


def test_a_rule_has_either_text_or_a_file() -> None:
    rule = "policies: [{name: p, rules: [{planValidationOpa: {name: r%s}}]}]"
    assert "either rego" in find_problem(rule % "").message
    assert "either rego" in find_problem(rule % ", rego: package a, file: a.rego").message


def test_a_rule_file_is_read_relative_to_the_file_that_names_it() -> None:
    text = "policies: [{name: p, rules: [{planValidationOpa: {name: r, file: rules/a.rego}}]}]"
    files = {"inventory/p.yaml": text, "inventory/rules/a.rego": "package a"}
    assert parse_inventory(files).inventory.policies[0].rules[0].rego == "package a"


def test_a_missing_rule_file_is_reported() -> None:
    text = "policies:\n- name: p\n  rules: [{planValidationOpa: {name: r, file: a.rego}}]"
    assert "a.rego not found" in str(find_problem(text))
    assert find_problem(text).where == "shop.yaml:3"


def test_a_rule_file_outside_the_directory_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "secret.rego").write_text("package secret")
    directory = tmp_path / "inventory"
    directory.mkdir()
    (directory / "a.yaml").write_text(
        "policies: [{name: p, rules: [{planValidationOpa: {name: r, file: ../secret.rego}}]}]"
    )
    with pytest.raises(InvalidRequest) as caught:
        load_inventory([directory])
    assert "outside the inventory's directory" in str(caught.value)


def test_a_directory_is_read_as_one_inventory(tmp_path: Path) -> None:
    (tmp_path / "sub").mkdir()
    (tmp_path / ".hidden").mkdir()
    (tmp_path / "a.yaml").write_text("workspace: shop\nenvironments: [{name: one}]")
    (tmp_path / "sub" / "b.yml").write_text("environments: [{name: two}]")
    (tmp_path / ".hidden" / "c.yaml").write_text("environments: [{name: three}]")
    loaded = load_inventory([tmp_path])
    assert loaded.workspace == "shop"
    assert [environment.name for environment in loaded.inventory.environments] == ["one", "two"]


def test_charts_and_rule_examples_in_the_directory_are_ignored(tmp_path: Path) -> None:
    for name, text in {
        "foretell.yaml": "workspace: shop\n",
        "charts/web/Chart.yaml": "name: web\n",
        "charts/web/templates/service.yaml": "{{ if .Values.service }}\n",
        "policies/no_deletes.rego": "package foretell\n",
        "policies/no_deletes.production.yaml": "input: {}\n",
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert load_inventory([tmp_path]).workspace == "shop"


def test_unrelated_yaml_files_are_reported_once() -> None:
    problems = list_problems("workspace: shop\n", **{"values.yaml": "image: x\nreplicas: 1\n"})
    assert [(problem.where, "not an inventory" in problem.message) for problem in problems] == [
        ("values.yaml:1", True)
    ]
    (misspelled,) = list_problems("workspace: shop\n", **{"b.yaml": "jobAgent: []\n"})
    assert "did you mean 'jobAgents'" in misspelled.message
    (inner,) = list_problems(
        "workspace: shop\n", **{"b.yaml": "environments: [{name: a, color: red}]"}
    )
    assert inner.field == "environments[0].color"


def test_files_with_different_workspaces_are_rejected() -> None:
    with pytest.raises(InvalidRequest) as caught:
        parse_inventory({"a.yaml": "workspace: a", "b.yaml": "workspace: b"})
    (problem,) = caught.value.problems
    assert (
        str(problem)
        == "b.yaml:1: workspace: 'b' differs from 'a' in a.yaml; an inventory has one workspace"
    )


@pytest.mark.parametrize("content", ["[1, 2", "- a\n- b\n", "text", "a: &a [*a]"])
def test_invalid_inventories_are_rejected(content: str) -> None:
    with pytest.raises(InvalidRequest) as caught:
        parse_inventory({"shop.yaml": content})
    assert "shop.yaml" in str(caught.value)


def test_an_empty_file_is_loaded_as_an_empty_inventory() -> None:
    assert parse_inventory({"a.yaml": "# nothing yet\n"}).inventory.deployments == ()


def test_missing_files_are_named(tmp_path: Path) -> None:
    with pytest.raises(InvalidRequest, match="nowhere not found"):
        load_inventory([tmp_path / "nowhere"])
    with pytest.raises(InvalidRequest, match=r"contains no \.yaml"):
        load_inventory([tmp_path])
    (tmp_path / "a.yaml").write_bytes(b"\xff\xfe\xfa")
    with pytest.raises(InvalidRequest, match="Save the file as UTF-8"):
        load_inventory([tmp_path])


WITH_IGNORE_RULES = """\
ignore:
  - {kind: Secret, names: [caBundle]}
maskNames: ["*password*"]
deployments:
  - {name: Web}
  - name: API
    plan:
      ignore: [{jq: [".spec.replicas"], group: apps}]
      maskNames: ["*password*", "*token*"]
"""


def test_global_ignore_rules_come_before_those_of_deployments() -> None:
    api, web = parse_inventory(
        {"a.yaml": WITH_IGNORE_RULES, "b.yaml": "maskNames: [DSN]\n"}
    ).inventory.deployments
    global_rule = IgnoreEntry(names=("caBundle",), kind="Secret")
    assert web.plan.compare == CompareSettings((global_rule,), ("*password*", "DSN"))
    assert api.plan.compare == CompareSettings(
        (global_rule, IgnoreEntry(jq=(".spec.replicas",), group="apps")),
        ("*password*", "DSN", "*token*"),
    )


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("ignore: [{kind: Secret}]", "shop.yaml:1: ignore[0]: ignores nothing"),
        ("ignore: [{pointers: [spec]}]", "shop.yaml:1: ignore[0].pointers[0]: expected a JSON"),
        ("ignore: [{pointer: [/spec]}]", "did you mean 'pointers'?"),
        (
            "deployments:\n  - name: Web\n    plan:\n      ignore:\n        - {pointers: ['/']}\n",
            "shop.yaml:5: deployments[0].plan.ignore[0].pointers[0]: expected a JSON pointer",
        ),
        ("maskNames: ['*']", "shop.yaml:1: maskNames[0]: expected a pattern"),
    ],
)
def test_an_invalid_ignore_rule_is_reported_with_its_location(text: str, expected: str) -> None:
    assert expected in str(find_problem(text))


@pytest.mark.parametrize("name", ["Foretellfile", ".foretellrc", "foretell.json"])
def test_a_file_is_read_whatever_its_name(tmp_path: Path, name: str) -> None:
    (tmp_path / name).write_text(INVENTORY)
    assert load_inventory([tmp_path / name]).inventory.policies
