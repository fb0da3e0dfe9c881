"""What counts as a secret, in each format: see docs/reference/secrets.md."""

import gzip
import json
from base64 import b64encode
from typing import Any

import pytest

from foretell.frozen import replace
from foretell.kubernetes.diff import compare
from foretell.model.results.change import Action
from foretell.policy.input import make_policy_input
from foretell.secrets.documents import list_unquoted_parts
from foretell.secrets.masking import Secrets
from foretell.secrets.names import SecretNames
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.result import make_plan_result
from foretell.testing.agents import make_context, make_side
from tests.support.kubernetes.manifests import config_map, secret, stream
from tests.support.terraform.plan_samples import change, document, list_result_texts, output

MASK = "(sensitive value)"
TOKEN = "q8Zt1VnR4kLw9XbC2mYd"


def render_plan(*changes: Any) -> str:
    return "\n".join(list_result_texts(make_plan_result(parse(document(*changes)))))


def creation(address: str, after: Any, *marked: str) -> Any:
    return change(address, "create", None, after, after_sensitive=dict.fromkeys(marked, True))


def deletion(address: str, before: Any, *marked: str) -> Any:
    return change(address, "delete", before, None, before_sensitive=dict.fromkeys(marked, True))


@pytest.mark.parametrize(
    "secret_document",
    [
        '{"username":"app","password":"kJhGtRfDeSwQzXcV"}',
        "username: app\npassword: kJhGtRfDeSwQzXcV\n",
        "Server=db.test;User Id=app;Password=kJhGtRfDeSwQzXcV",
        "postgres://app:kJhGtRfDeSwQzXcV@db.test/app",
        b64encode(b'{"username":"app","password":"kJhGtRfDeSwQzXcV"}').decode(),
    ],
)
def test_masks_copies_of_a_password_from_a_sensitive_document(secret_document: str) -> None:
    text = render_plan(
        creation("aws_secretsmanager_secret_version.db", {"text": secret_document}, "text"),
        creation("aws_instance.a", {"user_data": "run-agent app kJhGtRfDeSwQzXcV"}),
    )
    assert "kJhGtRfDeSwQzXcV" not in text
    assert "run-agent app ***" in text


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("q8Zt1VnR4kLw9XbC2mYd", "run-agent ***"),
        ("a=b;c=d9Xq1", "run-agent ***"),
        ("eu-west-1", "run-agent eu-west-1"),
        ("sg-0a1b2c3d,sg-0a1b2c3e", "run-agent sg-0a1b2c3d,sg-0a1b2c3e"),
        ("ghcr.io/acme/web", "run-agent ghcr.io/acme/web"),
        ("vpc-0a1b2c3d", "run-agent vpc-0a1b2c3d"),
        ("arn:aws:iam::123456789012:role/app", "run-agent arn:aws:iam::123456789012:role/app"),
        ("registry.test/shop/web:1.9.0", "run-agent registry.test/shop/web:1.9.0"),
    ],
)
def test_shows_only_known_names_of_a_parameter_store(value: str, expected: str) -> None:
    parameter = {"name": "/pay/token", "type": "String", "value": value}
    text = render_plan(
        creation("aws_ssm_parameter.t", parameter, "value"),
        creation("aws_instance.a", {"user_data": f"run-agent {value}"}),
    )
    assert expected in text


def test_shows_the_names_of_destroyed_objects() -> None:
    key = "Zm9vYmFyYmF6cXV4MTIzNDU2Nzg5MA=="
    connection = f"AccountName=stacme001;AccountKey={key}"
    login = json.dumps({"password": "Birch-Saddle-77", "dbInstanceIdentifier": "orders-2031"})
    account = json.dumps({"project_id": "shop-412309", "private_key": "a7-Secret-b8"})
    text = render_plan(
        deletion(
            "azurerm_storage_account.data",
            {"name": "stacme001", "primary_connection_string": connection},
            "primary_connection_string",
        ),
        deletion("aws_db_instance.this", {"identifier": "orders-2031"}),
        deletion("aws_secretsmanager_secret_version.v", {"secret_string": login}, "secret_string"),
        creation("google_project_iam_member.e", {"project": "shop-412309"}),
        creation(
            "google_service_account_key.k",
            {"private_key": b64encode(account.encode()).decode()},
            "private_key",
        ),
        deletion(
            "aws_s3_bucket.b",
            {"bucket": "payments-invoices", "tags": {"Owner": "payments"}},
            "tags",
        ),
        creation("x.copies", {"a": f"key {key}", "b": "Birch-Saddle-77", "c": "a7-Secret-b8"}),
    )
    for name in ("stacme001", "orders-2031", "shop-412309", "payments-invoices"):
        assert f'"{name}"' in text
    for value in (key, "Birch-Saddle-77", "a7-Secret-b8", connection):
        assert value not in text
    assert f"primary_connection_string = {MASK}" in text


@pytest.mark.parametrize("name", ["text", "connection_string"])
@pytest.mark.parametrize(
    "template",
    [
        "Driver={x};PWD={%s}",
        "jdbc:sqlserver://db:1433;user=app;password=%s",
        "jdbc:oracle:thin:app/%s@db:1521",
        "cache:6380,password=%s,ssl=True",
        "[a]\npassword=%s\n[b]\npassword=other",
        "Bearer %s",
        "https://in.test/hook?%s",
    ],
)
def test_masks_copies_of_a_password_in_any_notation(name: str, template: str) -> None:
    values = {name: template % TOKEN, "copy": f"run {TOKEN}"}
    assert TOKEN not in render_plan(creation("x.a", values, name))


@pytest.mark.parametrize(
    "password", ["BlueHorseStaple", "ajeiwoqnuvke", "1234-5678-9012", "c3Vuc2hpbmU="]
)
def test_a_long_password_is_not_a_common_value(password: str) -> None:
    values = {"password": password, "copy": f"run {password}"}
    assert password not in render_plan(creation("x.a", values))


@pytest.mark.parametrize(
    "value",
    [
        f"# password: {TOKEN}\na: 1",
        f'curl --token {TOKEN} -H "Accept: x"',
        f'a: "x\\npassword: {TOKEN}"\nb: 1',
        f'db {{ password = "{TOKEN}" }}',
        f"ENV API_TOKEN {TOKEN}",
        f"requirepass {TOKEN}",
        f"app:{TOKEN}@tcp(db)/app",
        f"https://{TOKEN}:x-oauth-basic@git.test/",
        f"run --password=a,{TOKEN}",
        f"kind: Secret\ndata:\n  any: {b64encode(TOKEN.encode()).decode()}",
        {"connStr": TOKEN},
        {"Name": "DB_PASSWORD", "Value": TOKEN},
        {"header_name": "X-Api-Key", "header_value": TOKEN},
        {"password": {"type": "string", "default": TOKEN}},
    ],
)
def test_masks_an_unmarked_secret_and_its_copy(value: Any) -> None:
    assert TOKEN not in render_plan(creation("x.a", {"any": value, "copy": TOKEN}))


@pytest.mark.parametrize(("script", "is_masked"), [(f"run {TOKEN}", True), ("run", False)])
def test_masks_compressed_text_with_a_secret(script: str, is_masked: bool) -> None:
    packed = b64encode(gzip.compress(script.encode())).decode()
    assert Secrets(values=[TOKEN]).mask_value(packed) == (MASK if is_masked else packed)


def test_an_output_named_actions_is_masked_like_any_other() -> None:
    outputs = {"actions": output("update", "old", TOKEN, after_sensitive=True)}
    text = "\n".join(list_result_texts(make_plan_result(parse(document(outputs=outputs)))))
    assert "(sensitive value, changed)" in text
    assert TOKEN not in text


def compress(*members: str) -> str:
    return b64encode(b"".join(gzip.compress(text.encode(), mtime=0) for text in members)).decode()


def make_dashboard(panels: int) -> str:
    panel = {"type": "timeseries", "datasource": {"type": "prometheus", "uid": "${datasource}"}}
    panel_list = [{"id": n, "title": f"Disk {n}", **panel} for n in range(panels)]
    return json.dumps({"dashboard": {"panels": panel_list}}, indent=4)


@pytest.mark.parametrize("prefix", ["", "content: "])
@pytest.mark.parametrize(
    "members",
    [
        [make_dashboard(500) + TOKEN],
        ["a\n" * 5_000 + TOKEN],
        ["a\n" * 2**19 + TOKEN],
        ["".join(f"{n:0100}" for n in range(45_000)) + TOKEN],
        ["first member", TOKEN],
    ],
    ids=["dashboard", "repetitive", "very repetitive", "large", "two members"],
)
def test_masks_compressed_text_with_a_secret_at_its_end(prefix: str, members: list[str]) -> None:
    masked = Secrets(values=[TOKEN]).mask_value(prefix + compress(*members))
    assert masked == (f"{prefix}***" if prefix else MASK)


@pytest.mark.parametrize("prefix", ["", "content: "])
@pytest.mark.parametrize("panels", [500, 5_000])
def test_a_compressed_dashboard_stays_readable(prefix: str, panels: int) -> None:
    value = prefix + compress(make_dashboard(panels))
    assert Secrets(values=[TOKEN]).mask_value(value) == value


@pytest.mark.parametrize("prefix", ["", "content: "])
def test_shows_that_compressed_text_changed_if_it_cannot_be_searched(prefix: str) -> None:
    before, after = ({"v": prefix + compress("a\n" * 2**19 + end)} for end in ("old", "new"))
    text = render_plan(change("x.a", "update", before, after))
    assert "H4sI" not in text
    assert ("(sensitive part changed)" if prefix else "(sensitive value, changed)") in text


@pytest.mark.parametrize(
    "values",
    [
        {"secretName": "MyShopProdSecret2024"},
        {"tokenExpiresIn": "15m", "cookie_domain": "shop.test"},
        {"secret_id": "prod/db", "tlsSecret": "k8s-tls"},
        {"sealed-secrets": {"image": {"tag": "v0.9.1"}}},
    ],
)
def test_shows_settings_about_secrets(values: Any) -> None:
    assert Secrets().mask_value(values) == values


@pytest.mark.parametrize("attribute", ["bucket", "function_name", "cluster_identifier"])
@pytest.mark.parametrize(
    "tags",
    [{"Any": "k8s-logs-7f3a9c"}, {"Team": "k8s-logs"}, {"k8s-logs": "x"}, {"Any": "all_logs"}],
)
def test_a_marked_tag_hides_no_name(attribute: str, tags: dict[str, str]) -> None:
    text = render_plan(deletion("x.all_logs", {attribute: "k8s-logs-7f3a9c", "tags": tags}, "tags"))
    assert "x.all_logs" in text
    assert '"k8s-logs-7f3a9c"' in text


def test_configured_names_apply_to_any_value() -> None:
    secrets = Secrets(SecretNames(mask=("tlsSecret",), show=("site",)))
    masked = secrets.mask_value({"tlsSecret": "web-tls", "tokens": {"site": TOKEN}})
    assert masked == {"tlsSecret": MASK, "tokens": {"site": TOKEN}}


def test_titles_and_warnings_have_no_secret() -> None:
    objects = stream(secret(stringData={"any": TOKEN}), secret(), config_map(f"web-{TOKEN}"))
    comparison = compare("", objects)
    assert "web-***" in [change.name for change in comparison.changes]
    assert TOKEN not in repr(comparison)


@pytest.mark.parametrize(
    ("before", "after", "note"),
    [
        ("token=one\ntoken=two", "token=two\ntoken=one", "sensitive part changed"),
        (["token=one", "token=two"], ["token=two", "token=one"], "sensitive part changed"),
        ({"token=one": "x"}, {"token=two": "x"}, "a masked part changes"),
        ("token=one", "token=***", "a masked part changes"),
    ],
)
def test_masking_hides_no_change(before: Any, after: Any, note: str) -> None:
    sides = [stream(config_map("web", any=value)) for value in (before, after)]
    (modified,) = compare(sides[0], sides[1]).changes
    assert modified.action is Action.MODIFY
    assert note in repr(modified)


def test_rules_get_no_password_from_the_config_of_a_resource() -> None:
    side = replace(make_side({}), resource={"config": {"password": TOKEN, "region": "eu"}})
    policy_input = make_policy_input(make_context("helm", current=None, proposed=side), [])
    assert policy_input["resource"] == {"config": {"password": MASK, "region": "eu"}}


def test_masks_a_token_of_letters_in_the_path_of_a_marked_url() -> None:
    url = "https://in.test/hooks/ajeiwoqnuvkelorazuti"
    text = render_plan(creation("x.a", {"url": url, "copy": url}, "url"))
    assert "https://in.test/hooks/***" in text


@pytest.mark.parametrize(
    "attributes",
    [{"sshKey": TOKEN}, {"primary_key": TOKEN}, {"settings": f"Host=db;Api Key={TOKEN};Mode=a"}],
)
def test_masks_keys_with_less_common_names(attributes: Any) -> None:
    assert TOKEN not in render_plan(creation("x_service.a", attributes))


def test_shows_the_primary_key_of_a_table() -> None:
    assert "order_id" in render_plan(creation("x_table.a", {"primary_key": "order_id"}))


def test_masks_copies_of_data_that_string_data_overrides() -> None:
    manifests = f"""
{{apiVersion: v1, kind: Secret, metadata: {{name: s}}, stringData: {{a: x}},
 data: {{a: "{b64encode(TOKEN.encode()).decode()}"}}}}
---
{{apiVersion: v1, kind: ConfigMap, metadata: {{name: c}}, data: {{a: {TOKEN}}}}}
"""
    assert TOKEN not in compare("", manifests).head


def render_copy(marked: Any, copy: str) -> list[str]:
    """Return the output of both formats for a marked value and an unmarked one."""
    objects = stream(secret(stringData={"a": marked}), config_map("c", run=f"start {copy} now"))
    changes = creation("x.a", {"a": marked}, "a"), creation("x.b", {"run": f"start {copy} now"})
    return [compare("", objects).head, render_plan(*changes)]


@pytest.mark.parametrize(
    ("marked", "copy"),
    [
        *((value, value) for value in ("$UPERSECRET", "{{k9Xq}}", "my.secret.pass")),
        *((value, value) for value in ("1234-5678-9012-3456", "a3f9c17be2d4.hooks.net")),
        *((value, value) for value in ("BlueHorseStaple", "correct/horse/battery")),
        *((value, value) for value in ("deadbeefcafe", "ajeiwoqnuvke", "uqaxojiw", "correcthorse")),
        *((value, value) for value in ("ws-qhzkvmtrpwlxnbcd", "admin:1.2abc", "admin:1.2-abc")),
        *((value, value) for value in ("ajeiwoqnuvke.pem", f"git.test/bot:{TOKEN}")),
        (f'{{"project_id": "https://in.test/{TOKEN}"}}', TOKEN),
        (f"s.{TOKEN.lower()}.io", f"s.{TOKEN.lower()}.io"),
        ('{"password": "$UPERSECRET"}', "$UPERSECRET"),
        (TOKEN, TOKEN.encode().hex()),
        ({TOKEN: None}, TOKEN),
        (f"${{{TOKEN}}}", f"${{{TOKEN}}}"),
        (4111111111111111, "4111111111111111"),
        (f"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n{TOKEN}", TOKEN),
        (TOKEN, b64encode(gzip.compress(TOKEN.encode() * 3, mtime=0)).decode()),
    ],
)
def test_masks_copies_of_a_secret_that_looks_harmless(marked: Any, copy: str) -> None:
    for text in render_copy(marked, copy):
        assert "start *** now" in text
        assert copy not in text


@pytest.mark.parametrize(
    ("marked", "copy"),
    [
        *((value, value) for value in ("${cluster_name}", "123456789012", "db.svc", "t3.micro")),
        *((value, value) for value in ("1024Mi", "config.yaml", "application/json")),
        *((value, value) for value in ("postgresql", "rabbitmq", "project", "infrastructure")),
        *((value, value) for value in ("redis:7.2-alpine", "ghcr.io/acme/web:sha-3f9a1c7e5b2d")),
        (f"AccountName=st7f3a9c;AccountKey={TOKEN}", "st7f3a9c"),
        (f"postgres://app:{TOKEN}@a3f9c17be2d4.db.xyz/app", "a3f9c17be2d4.db.xyz"),
        ("title: '{{ .Labels.alert }}'\nretries: 3\n", "{{ .Labels.alert }}"),
    ],
)
def test_shows_copies_of_harmless_parts_of_a_secret(marked: str, copy: str) -> None:
    assert all(f"start {copy} now" in text for text in render_copy(marked, copy))


@pytest.mark.parametrize("key", ["name", "endpoint", "client_id"])
def test_a_descriptive_key_does_not_reveal_a_marked_value(key: str) -> None:
    objects = stream(secret(stringData={key: "blue-horse-9"}), config_map("c", a="blue-horse-9"))
    assert "blue-horse-9" not in compare("", objects).head
    values = {key: "blue-horse-9", "copy": "blue-horse-9"}
    assert "blue-horse-9" not in render_plan(creation("x.a", values, key))


def test_marks_apply_when_a_list_becomes_an_object() -> None:
    marks: Any = {"before_sensitive": {"a": [True]}, "after_sensitive": {"a": {"b": True}}}
    update = change("x.a", "update", {"a": ["old"]}, {"a": {"b": TOKEN}}, **marks)
    assert TOKEN not in render_plan(update)


def test_a_partly_sensitive_value_that_becomes_fully_sensitive_is_masked() -> None:
    marks: Any = {"before_sensitive": {"v": {"a": True}}, "after_sensitive": {"v": True}}
    update = change("x.a", "update", {"v": {"a": "x"}}, {"v": {"a": "x", "b": TOKEN}}, **marks)
    assert TOKEN not in render_plan(update)


def test_a_marked_host_hides_no_abbreviated_name() -> None:
    values = {"name": "kvshopprdneu", "url": "kvshopprdneu.vault.azure.net"}
    assert '"kvshopprdneu"' in render_plan(deletion("x.a", values, "url"))


def test_masks_a_token_that_became_a_key_of_a_secret() -> None:
    assert TOKEN not in compare("", stream(secret(stringData={TOKEN: None}))).head


@pytest.mark.parametrize("line_break", ["", "\n  "])
def test_masks_a_password_in_base64_in_embedded_yaml(line_break: str) -> None:
    encoded = b64encode(f"password: {TOKEN}".encode()).decode()
    encoded = encoded[:24] + line_break + encoded[24:]
    text = render_plan(creation("x.a", {"init": f"content: {encoded}\nmode: 1\n", "b": TOKEN}))
    assert "content: ***\n" in text
    assert "mode: 1" in text
    assert TOKEN not in text


def test_a_password_hides_no_name_that_contains_it() -> None:
    changes = deletion("x.a", {"name": "orders-db-1"}), creation("x.b", {"password": "orders-db"})
    assert "orders-db-1" in render_plan(*changes)


def test_a_password_hides_no_field_from_rules() -> None:
    field = "allowPrivilegeEscalation"
    objects = stream(secret(stringData={"password": field}), config_map("c") | {field: True})
    assert f"{field}: true" in compare("", objects).head


def test_the_user_of_a_url_is_readable_elsewhere() -> None:
    values = {"url": "https://deploy-bot@git.test/a", "run": "sudo -u deploy-bot"}
    assert "sudo -u deploy-bot" in render_plan(creation("x.a", values))


@pytest.mark.parametrize(
    "values",
    [
        {"passwords": {"user": "blue-horse-9", "secretName": "db-login"}},
        "passwords:\n  database: blue-horse-9\n  secretName: db-login\n",
        {"credentials": {"user": "db-login", "password": "blue-horse-9"}},
    ],
)
def test_the_keys_of_a_map_of_passwords_are_accounts(values: Any) -> None:
    text = render_plan(creation("x.a", {"any": values, "copy": "run blue-horse-9"}))
    assert "blue-horse-9" not in text
    assert "db-login" in text


@pytest.mark.parametrize(
    "name", ["kvshopprdneu", "st01shop02prd", "zahlungsverkehr", "acme-123456789012-logs"]
)
def test_shows_abbreviated_and_foreign_names(name: str) -> None:
    parameter = creation("x.p", {"value": name}, "value")
    assert f"{name}-old" in render_plan(parameter, deletion("x.a", {"name": f"{name}-old"}))
    assert name in render_plan(deletion("x.a", {"secret_id": name}))
    assert name in compare("", stream(config_map("c", tlsSecret=name))).head
    objects = stream(secret(stringData={"any": name}), config_map(name))
    assert name in [removed.name for removed in compare(objects, "").changes]
    for marked in (f"postgres://app:{TOKEN}@db/{name}", f"Server=tcp:{name}.test,1433;Pwd={TOKEN}"):
        assert all(name in text for text in render_copy(marked, name))


@pytest.mark.parametrize(
    "name", ["ShopS3BucketV2", "AppEC2InstanceRole", "Route53Zone", "myK8sCluster"]
)
def test_shows_destroyed_names_that_contain_acronyms(name: str) -> None:
    parameter = creation("x.p", {"value": name}, "value")
    assert name in render_plan(parameter, deletion("x.a", {"name": name}))


@pytest.mark.parametrize(
    "copy", [{"tags": {"Name": "blue-horse-9"}}, {"metadata": [{"name": "blue-horse-9"}]}]
)
def test_masks_a_password_in_tags_and_metadata(copy: Any) -> None:
    resource = creation("x.a", {"password": "blue-horse-9", **copy}, "password")
    assert "blue-horse-9" not in render_plan(resource)


def test_masks_a_password_that_only_resembles_a_name() -> None:
    values = {"password": "kvshopprdneu", "name": "kvshopprdneu"}
    assert "kvshopprdneu" not in render_plan(creation("x.a", values))


@pytest.mark.parametrize(
    ("name", "resource"),
    [
        ("shop-prod", deletion("x.a", {"metadata": [{"name": "shop-prod"}]})),
        ("shop-prod", deletion("x.a", {"tags": {"Name": "shop-prod"}})),
        ("shop-prod", deletion('x.a["shop-prod"]', {}) | {"index": "shop-prod"}),
        ("shop_prod", deletion("x.a", {"dataset_id": "shop_prod"})),
        ("prod/shop/db", deletion("x.a", {"name": "prod/shop/db"})),
        ("Shop DB Admins", deletion("x.a", {"name": "Shop DB Admins"})),
        ("shop01", deletion("x.a", {"name": "kvshop01prdneu"})),
    ],
)
def test_a_marked_parameter_hides_no_destroyed_object(name: str, resource: Any) -> None:
    assert name in render_plan(resource, creation("x.p", {"value": name}, "value"))


@pytest.mark.parametrize(
    "value", ["eastus2", "us-gov-west-1", "Standard_D2s_v3", "nginx:latest", "zahlungsverkehr.de"]
)
def test_shows_copies_of_regions_sizes_images_and_hosts(value: str) -> None:
    assert all(value in text for text in render_copy(value, value))


@pytest.mark.parametrize(
    "template",
    [
        "Driver={x};Pwd={%s};",
        "jdbc:oracle:thin:app/%s@db:1521",
        "[a]\nkey=%s\n[b]\nkey=other",
        "[a]\npassword = %s ; rotated",
        "db:5432:app:app:%s\ndb:5432:app:admin:other",
        "admin:%s",
        "STRIPE=%s",
    ],
)
def test_masks_copies_of_a_password_that_is_not_random(template: str) -> None:
    assert all("start *** now" in text for text in render_copy(template % "Sommer24!", "Sommer24!"))


@pytest.mark.parametrize(
    ("marked", "copy"),
    [
        (f'"app" "{TOKEN}"\n"admin" "other"', TOKEN),
        (f"https://{TOKEN}.hooks.test", f"https://{TOKEN}.hooks.test"),
        pytest.param("http://a/?next=" * 1000 + f"a&b={TOKEN}", TOKEN, id="deeply nested"),
    ],
)
def test_masks_copies_of_a_token_outside_of_any_field(marked: str, copy: str) -> None:
    assert all(TOKEN not in text for text in render_copy(marked, copy))


@pytest.mark.parametrize(
    "url",
    [
        f"https://db.test/a?path={TOKEN}",
        f"https://db.test/a?query={TOKEN}",
        f"https://db.test/a?token={TOKEN}&token=other",
        f"https://app:{TOKEN}@db.test/a?password=other",
    ],
)
def test_masks_copies_of_url_parts_that_share_a_name(url: str) -> None:
    assert all(TOKEN not in text for text in render_copy(url, TOKEN))


def test_the_id_of_a_random_string_is_not_a_name() -> None:
    generator = deletion("random_string.a", {"id": "xkqzvwpt", "result": "xkqzvwpt"})
    assert "xkqzvwpt" not in render_plan(generator, creation("x.a", {"password": "xkqzvwpt"}))


def render_config_map(data: str, password: str = "") -> str:
    """Return the output for a ConfigMap with the YAML `data`, and a password in Helm values."""
    secrets = Secrets()
    secrets.collect({"password": password})
    manifest = f"apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: c}}\ndata:\n  {data}\n"
    return compare("", manifest, secrets=secrets).head


@pytest.mark.parametrize(
    ("template", "password", "part"),
    [
        ("a: %s", "{Winter2024}", "Winter2024"),
        ("a: %s", "{hunter}", "hunter"),
        ("a: %s", "{myPassword}", "myPassword"),
        ("a: %s", "{Winter2024,Summer2025}", "Summer2025"),
        ("a: %s", "[Winter2024]", "Winter2024"),
        ("a: %s", "Winter2024 #10", "Winter2024"),
        ("a: %s", "correcthorse #10", "correcthorse"),
        ("a: %s", "'Winter2024'", "Winter2024"),
        ("a: %s", "&x Winter2024", "Winter2024"),
        ("a: %s", "!!str Winter2024", "Winter2024"),
        ("a: %s", "4_815_162_342_108", "4815162342108"),
        ("a: login %s", "*Winter2024 #10", "Winter2024"),
        ("a: [%s]", "Winter2024,Summer2025", "Summer2025"),
    ],
)
def test_masks_a_copy_that_yaml_reshapes(template: str, password: str, part: str) -> None:
    assert part not in render_config_map(template % password, password)


@pytest.mark.parametrize("data", ["password: {abc}", "a: {name: DB_PASSWORD, value: {abc}}"])
def test_masks_a_password_in_braces_by_its_name(data: str) -> None:
    assert "abc" not in render_config_map(data)


@pytest.mark.parametrize("key", ["secretName", "username", "password", "value"])
def test_shows_an_empty_field_below_a_secret_name(key: str) -> None:
    assert f"{key}: null" in render_config_map(f"credentials: {{{key}: null}}")


def test_shows_copies_of_an_empty_fields_name() -> None:
    assert "b: service_role" in render_config_map(
        "secrets: {service_role: null}\n  b: service_role"
    )


def test_shows_that_a_password_in_braces_changes() -> None:
    before, after = (stream(config_map("c", password={text: None})) for text in ("abc", "xyz"))
    assert "+  password: (sensitive value, changed)" in compare(before, after).diff


def test_masks_the_end_of_a_password_that_a_secret_loses_as_a_comment() -> None:
    unquoted = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData:\n  a: Winter2024 #10"
    assert "#10" not in compare("", stream(unquoted, config_map("c", a="Winter2024 #10"))).head


def test_masks_a_password_that_looks_like_an_invalid_yaml_tag() -> None:
    assert "Winter2024" not in render_config_map("a: '!%C0%80 Winter2024'", "!%C0%80 Winter2024")


def test_lists_a_repeated_part_of_an_unquoted_secret_once() -> None:
    secret = "{Winter2024: [&a Summer2025, *a, *a]}"
    parts = list_unquoted_parts(secret, split_at_commas=False)
    assert sorted(filter(None, parts)) == ["Summer2025", "Winter2024", secret]


@pytest.mark.parametrize(
    ("key", "value", "is_readable"),
    [
        ("passwordsSecretKeystoreKey", "keystore-password", True),
        ("keyPasswordSecretKey", "key-password", True),
        ("keyPasswordSecretKey", "correct-horse", False),
        ("keyPasswordSecretKey", "xK9q2ZvR7mWp-password", False),
        ("secretKey", "keystore-password", False),
    ],
)
def test_shows_which_key_of_a_secret_has_a_password(
    key: str, value: str, is_readable: bool
) -> None:
    secrets = Secrets()
    secrets.collect({key: value})
    assert (secrets.mask_text(value) == value) is is_readable
