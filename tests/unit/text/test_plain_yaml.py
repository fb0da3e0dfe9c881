"""Manifests and values are refused if a deployer may read them differently."""

import codecs
from typing import Any

import pytest

from foretell.errors import AmbiguousYaml
from foretell.text.yaml import load_plain_documents, load_plain_values


@pytest.mark.parametrize(
    ("text", "line", "construct"),
    [
        ("a: []\n!!merge <<: {a: [s3cr3t]}", 2, "a merge key that overrides"),
        ("!!merge a: {b: 1}", 1, "a YAML tag"),
        ("a: 1\n---\n! <<: {a: 2}", 3, "a YAML tag"),
        ("a: !!binary czNjcjN0", 1, "a YAML tag"),
        ("a:\n  !!str b: 1", 2, "a YAML tag"),
        ("a: !own {b: 1}", 1, "a YAML tag"),
        ("a: 1\n---#: s3cr3t\nb: 1", 2, "text after ---"),
        ("--- {a: s3cr3t}", 1, "text after ---"),
        ("a: 'x\n----\n'", 2, "text after ---"),
        ("a: 1\n...\n%YAML 1.1\n---\nb: 1", 3, "a directive"),
        ("a: 1\r\n# x\r---\rb: 1", 2, "the character U+000D"),
        ("a: 1\x85---\x85b: 1", 1, "the character U+0085"),
        ("a: 1\n# x\u2028b: 1", 2, "the character U+2028"),
        ("a: 1\n---\n\ufeffb: 1", 3, "the character U+FEFF"),
        ("a: false\n<<: {a: true}", 2, "a merge key that overrides"),
        ("<<: {a: 1}\n<<: {a: 2}", 2, "a merge key that overrides"),
        ("a: 1\n'<<': {b: 1}", 2, "the key << in quotes"),
        ('{"a": {"<<": {"b": 1}}}', 1, "the key << in quotes"),
        ("1: a\n'1': b", 2, "a repeated key that is a number or a boolean"),
        ("<<: {'true': a}\nyes: b", 2, "a repeated key that is a number or a boolean"),
        ('---\n{"a": 1}\n{"b": 1}', 2, "documents without a separator"),
        ("---\n---\na: 1", 2, "an empty first document"),
    ],
)
def test_ambiguous_text_is_refused(text: str | bytes, line: int, construct: str) -> None:
    with pytest.raises(AmbiguousYaml) as raised:
        load_plain_values(text, source="here")
    start = f"here, line {line}: Foretell doesn't accept {construct}"
    assert raised.value.message.startswith(start)
    assert "s3cr3t" not in raised.value.message


@pytest.mark.parametrize(
    ("text", "values"),
    [
        ("\ufeff--- # x\r\na: 1\r\n...\r\n--- \r\nb: !!str 1", [{"a": 1}, {"b": "1"}]),
        ("a: &a {b: 1}\nc: {<<: *a, b: 2}", [{"a": {"b": 1}, "c": {"b": 2}}]),
        ("a: 1\n<<: [{a: 1, b: 2}, {b: 3}]\n<<: {c: 4}", [{"a": 1, "b": 2, "c": 4}]),
        ("!!merge <<: {a: 1}\nb: 2", [{"a": 1, "b": 2}]),
        ("a: &a [&a 1]\nb: *a", [{"a": [1], "b": 1}]),
        ("a: 1\na: 2", [{"a": 2}]),
        ("a: |\n  ---\n  %\n  !x", [{"a": "---\n%\n!x"}]),
        ('{"a": 1}\n{"b": 2}', [{"a": 1}, {"b": 2}]),
    ],
)
def test_ordinary_text_is_accepted(text: str, values: list[Any]) -> None:
    assert [document.value for document in load_plain_documents(text, source="here")] == values


def test_utf16_is_accepted_only_where_all_tools_read_it() -> None:
    single = "---\na: 1\n".encode("utf-16")
    assert [document.value for document in load_plain_documents(single, source="f")] == [{"a": 1}]
    with pytest.raises(AmbiguousYaml, match=r"^f: .* UTF-16"):
        load_plain_values(single, source="f")

    # The bytes of the last text's comment are a separator for kustomize.
    for text in ("a: 1\n---\nb: 2", "---\n---\nb: 2", "a: 1 # \u2d0a\u2d2d\u4e0a"):
        with pytest.raises(AmbiguousYaml, match="several documents in UTF-16"):
            load_plain_documents(codecs.BOM_UTF16_LE + text.encode("utf-16-le"), source="f")
