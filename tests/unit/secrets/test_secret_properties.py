"""Properties of masking that hold for any secret in any location."""

import json
import random
import re
import string
from base64 import b64encode
from collections.abc import Iterator
from typing import Any

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from foretell.kubernetes.diff import compare
from foretell.secrets.common_values import is_common_value
from foretell.secrets.names import NAMING_ATTRIBUTE
from foretell.secrets.randomness import resembles_name
from foretell.secrets.readable import may_be_object_name
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.result import make_plan_result
from tests.support.kubernetes.manifests import config_map, deployment, fuzz_settings, secret, stream
from tests.support.terraform.plan_samples import (
    REAL_PLANS,
    change,
    document,
    list_result_texts,
    render_all_outputs,
)

Path = tuple[str | int, ...]

USER_DATA = "#!/bin/sh\nrun-agent --stage production --api-token q8Zt1VnR4kLw\n"
POLICY = '{"Statement":[{"Action":"s3:GetObject","Resource":"arn:aws:s3:::shop-images/*"}]}'
DATABASE = {
    "identifier": "orders-2031",
    "engine": "postgres",
    "username": "orders",
    "password": "Birch-Saddle-77",
    "endpoint": "orders-2031.db.example.com:5432",
    "tags": {"Owner": "payments-team", "Purpose": "all orders since 2031"},
}
SERVER = {
    "ami": "ami-0a1b2c3d",
    "user_data": USER_DATA,
    "user_data_base64": b64encode(USER_DATA.encode()).decode(),
    "policy": POLICY,
    "environment": [{"name": "DATABASE_URL", "value": "postgres://orders:Birch-Saddle-77@db/app"}],
    "command": ["serve", "--level", "verbose", "--password", "Birch-Saddle-77"],
}
PLANS = [
    document(
        change("aws_db_instance.orders", "update", DATABASE, {**DATABASE, "engine": "mariadb"}),
        change("aws_instance.web", "create", None, SERVER),
        change("aws_instance.old", "delete", SERVER, None),
        change("x_copy.all", "create", None, {"database": DATABASE, "note": json.dumps(SERVER)}),
    ),
    *(json.loads(path.read_text()) for path in REAL_PLANS),
]
OBJECTS = [
    config_map("settings", **{"app.yaml": "stage: production\nregion: eu-west-1\n", "n": "a b c"}),
    deployment("web", template={"spec": {"containers": [{"name": "web", **SERVER}]}}),
]
ALPHABETS = (
    string.ascii_lowercase,
    string.ascii_lowercase + string.digits,
    "0123456789abcdef",
    string.ascii_letters,
    string.ascii_letters + string.digits,
    string.ascii_letters + string.digits + "!#%&+-_<>\"'\\{}$ é",
)


@st.composite
def random_secrets(draw: st.DrawFn) -> str:
    """Return a text like those that password generators make."""
    generator = random.Random(draw(st.integers(0, 2**32)))
    alphabet = draw(st.sampled_from(ALPHABETS))
    length = draw(st.sampled_from([8, 12, 20]))
    token = f"e{''.join(generator.choices(alphabet, k=length - 2))}d"
    assume(length == 20 or not is_common_value(token))  # the next test limits how often
    return token


@pytest.mark.parametrize("alphabet", ALPHABETS)
@pytest.mark.parametrize(("length", "max_share"), [(6, 0.2), (8, 0.08), (12, 0.01), (16, 0)])
def test_few_secrets_look_like_a_word_or_number(
    alphabet: str, length: int, max_share: float
) -> None:
    generator = random.Random(0)
    tokens = ["".join(generator.choices(alphabet, k=length)) for _ in range(2000)]
    assert sum(map(is_common_value, tokens)) <= max_share * len(tokens)


@pytest.mark.parametrize("alphabet", ALPHABETS)
@pytest.mark.parametrize(("length", "max_share"), [(12, 0.25), (16, 0.07), (20, 0.02), (32, 0)])
def test_few_long_secrets_resemble_a_name(alphabet: str, length: int, max_share: float) -> None:
    generator = random.Random(0)
    tokens = ["".join(generator.choices(alphabet, k=length)) for _ in range(2000)]
    assert sum(map(resembles_name, tokens)) <= max_share * len(tokens)


def list_texts(value: Any, path: Path = ()) -> Iterator[tuple[Path, str]]:
    """Yield each text below a value with its path."""
    if isinstance(value, str):
        yield path, value
    if isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from list_texts(item, (*path, key))


def replace_text(value: Any, old: str, new: str) -> Any:
    if isinstance(value, dict):
        return {key: replace_text(item, old, new) for key, item in value.items()}
    if isinstance(value, list):
        return [replace_text(item, old, new) for item in value]
    if not isinstance(value, str):
        return value
    return value.replace(old, json.dumps(new)[1:-1] if value.startswith("{") else new)


def make_mark(value: Any, path: Path) -> Any:
    """Return a mark for the value at the path."""
    if not path:
        return True
    if isinstance(value, list):
        return [make_mark(item, path[1:]) if i == path[0] else {} for i, item in enumerate(value)]
    return {path[0]: make_mark(value[path[0]], path[1:])}


@pytest.mark.slow
@fuzz_settings
@given(st.sampled_from(PLANS), st.data(), random_secrets())
def test_a_secret_that_is_marked_once_is_in_no_output(plan: Any, data: Any, token: str) -> None:
    sides = [
        (entry["change"], side)
        for entry in plan.get("resource_changes", ())
        for side in ("before", "after")
    ]
    texts = [
        (index, path, text)
        for index, (entry, side) in enumerate(sides)
        for path, text in list_texts(entry.get(side))
        if len(text) > 5
    ]
    if not texts:
        return
    index, path, text = data.draw(st.sampled_from(texts))
    keys = [str(step) for _, other_path, other in texts if text in other for step in other_path]
    is_used_as_name = any(re.fullmatch(f"{NAMING_ATTRIBUTE}|username|Name", key) for key in keys)
    assume(not (is_used_as_name and may_be_object_name(token)))  # names stay readable
    changed = json.loads(json.dumps(plan))
    for entry in changed["resource_changes"]:
        entry["change"] |= replace_text(
            {side: entry["change"].get(side) for side in ("before", "after")}, text, token
        )
    entry, side = changed["resource_changes"][index // 2]["change"], sides[index][1]
    entry[f"{side}_sensitive"] = make_mark(entry[side], path)
    output = render_all_outputs(parse(json.dumps(changed)))
    assert token not in output
    assert json.dumps(token)[1:-1] not in output


@pytest.mark.slow
@fuzz_settings
@given(st.data(), random_secrets())
def test_a_value_of_a_secret_is_in_no_other_object(data: Any, token: str) -> None:
    texts = [text for _, text in list_texts([item.get("data", item) for item in OBJECTS])]
    text = data.draw(st.sampled_from([text for text in texts if len(text) > 10]))
    changed = [secret(stringData={"any": token}), *replace_text(OBJECTS, text, token)]
    for before, after in ((OBJECTS, changed), (changed, OBJECTS), (changed, changed)):
        output = repr(compare(stream(*before), stream(*after)))
        assert token not in output
        assert json.dumps(token)[1:-1] not in output


OBJECT_NAMES = st.from_regex(r"[a-z]{3,8}(?:-[a-z]{3,8}){0,2}(?:-?[0-9]{1,4})?", fullmatch=True)
ENCODINGS = st.sampled_from([str, b64encode])
DOCUMENTS = st.sampled_from(
    [
        "AccountName={};AccountKey=Zm9vYmFyYmF6cXV4MTIzNDU2Nzg5MA==",
        '{{"password": "Birch-Saddle-77", "dbInstanceIdentifier": "{}"}}',
        "host: {0}.db.example.com\ndatabase: {0}\npassword: Birch-Saddle-77\n",
        "postgres://{0}:Birch-Saddle-77@{0}.example.com/{0}",
        "{}",
    ]
)


@pytest.mark.slow
@fuzz_settings
@given(
    OBJECT_NAMES,
    DOCUMENTS,
    st.sampled_from(["create", "delete"]),
    ENCODINGS,
)
def test_names_of_changed_objects_are_readable(
    name: str, secret_document: str, action: str, encode: Any
) -> None:
    assume(not re.search(r"[^aeiouy\d-]{7}", name))  # seven consonants look random
    text = secret_document.format(name)
    attributes = {"text": text if encode is str else b64encode(text.encode()).decode()}
    sides = (None, {"bucket": name}) if action == "create" else ({"bucket": name}, None)
    plan = document(
        change("aws_s3_bucket.b", action, *sides),
        change("x_secret.s", "create", None, attributes, after_sensitive={"text": True}),
    )
    output = "\n".join(list_result_texts(make_plan_result(parse(plan))))
    assert f'bucket = "{name}"' in output
    assert "Birch-Saddle-77" not in output
    manifests = stream(secret(stringData={"text": text}), config_map(name, a="1"))
    assert f"name: {name}" in compare("", manifests).head.replace('"', "")
