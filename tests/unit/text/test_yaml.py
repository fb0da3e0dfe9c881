"""Read and write YAML as Kubernetes does."""

import tracemalloc
from contextlib import suppress
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.errors import InvalidRequest
from foretell.text.yaml import YamlLimits, dump, load_documents
from tests.support.kubernetes.manifests import fuzz_settings

FINITE = st.floats(allow_nan=False, allow_infinity=False)
TEXT = st.text(st.characters(exclude_categories=["Cs"]))
TRICKY = st.text(st.sampled_from("0123456789abexyYnN+-_.:#'\"\n\t ~|>&*{}[],?%@=<\\\r\x85\u2028"))
VALUES: st.SearchStrategy[Any] = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | FINITE | TEXT | TRICKY,
    lambda inner: st.lists(inner) | st.dictionaries(TEXT | TRICKY, inner),
    max_leaves=20,
)


def load_value(text: str | bytes) -> Any:
    documents = load_documents(text, source="here")
    assert len(documents) == 1
    return documents[0].value


def try_round_trip(text: str | bytes) -> None:
    with suppress(InvalidRequest):
        for document in load_documents(text, source="here"):
            dump(document.value)


def normalize_numbers(item: Any) -> Any:
    """Convert whole floats below 1e21 to integers, as Go's JSON encoder does."""
    if isinstance(item, float) and item.is_integer() and abs(item) < 1e21:
        return int(item)
    if isinstance(item, dict):
        return {key: normalize_numbers(part) for key, part in item.items()}
    return [normalize_numbers(part) for part in item] if isinstance(item, list) else item


@pytest.mark.slow
@fuzz_settings
@given(VALUES)
def test_written_value_is_read_back(item: Any) -> None:
    documents = load_documents(dump({"a": item}), source="here")
    assert documents[0].value == normalize_numbers({"a": item})
    assert dump(documents[0].value) == dump(normalize_numbers({"a": item}))


@fuzz_settings
@given(st.text() | TRICKY)
def test_any_text_is_read_or_refused(text: str) -> None:
    try_round_trip(text)


@fuzz_settings
@given(st.binary())
def test_any_bytes_are_read_or_refused(raw: bytes) -> None:
    try_round_trip(raw)


@pytest.mark.parametrize(
    ("plain", "expected"),
    [
        ("yes", True), ("y", True), ("on", True), ("N", False), ("Off", False), ("oN", "oN"),
        ("~", None), ("", None), ("NULL", None), ("nULL", "nULL"),
        ("0o17", 15), ("017", 15), ("0b11", 3), ("0x1F", 31), ("-0b11", -3), ("+12", 12),
        ("1_000", 1000), ("08", 8), ("1e3", 1000), ("12e03", 12000), ("1.5", 1.5), (".5", 0.5),
        ("1.", 1), ("+.5", 0.5), ("._5", "._5"), (".", "."), ("0x", "0x"), ("1e400", "1e400"),
        ("22:22", "22:22"), ("2001-01-01", "2001-01-01"), ("=", "="), ("<<", "<<"),
        ("18446744073709551615", 2**64 - 1), ("18446744073709551616", 2**64),
        ("!!str 5", "5"), ("!!int '5'", 5), ("!own 5", "5"), ("! 5", "5"), ("!!binary aGk=", "hi"),
        ("'5'", "5"), ('"yes"', "yes"),
    ],
)  # fmt: skip
def test_scalar_has_the_type_that_kubernetes_reads(plain: str, expected: Any) -> None:
    assert repr(load_value(f"a: {plain}")["a"]) == repr(expected)


@pytest.mark.parametrize(
    ("key", "text"),
    [("yes", "true"), ("1", "1"), ("1e6", "1e+06"), ("1.5", "1.5"), ("0x10", "16"),
     ("1e20", "1e+20"), ("0.25", "0.25"), ("123456.5", "123456.5"), ("-1.50", "-1.5")],
)  # fmt: skip
def test_key_is_formatted_as_in_go(key: str, text: str) -> None:
    assert load_value(f"{key}: x") == {text: "x"}


@pytest.mark.parametrize(
    "text",
    ["y", "1e3", "12e03", "0o17", "n", "08", "1E5", "+.5", "3e10", "0644", "1_0", "22:22",
     "2001-1-1", "null", "~", "", " x", "x ", "a: b", "a #b", "#", "- a", "-", "---", "...", "!x",
     "&a", "*a", "%", "@", "`", "{", "[", "'", '"', "|", ">",
     "<<", "=", "? a", "\u200b", "a\u202eb", "\x07", ".inf"],
)  # fmt: skip
def test_ambiguous_text_is_quoted(text: str) -> None:
    written = dump({"a": text}).removeprefix("a: ").rstrip("\n")
    assert written[0] in "'\""
    assert load_value(f"a: {written}") == {"a": text}


def test_layout_matches_kubectl() -> None:
    item = {
        "b": [{"y": 1, "x": [1, [2]]}],
        "a": {"t": "one\ntwo\n", "s": " lead\n\n", "e": {}, "l": []},
        "k" * 130: None,
    }
    assert dump(item) == (
        "a:\n  e: {}\n  l: []\n  s: |2+\n     lead\n\n  t: |\n    one\n    two\n"
        'b:\n- x:\n  - 1\n  - - 2\n  "y": 1\n'
        f"? {'k' * 130}\n: null\n"
    )


def test_text_with_carriage_returns_has_one_line_for_each_of_its_lines() -> None:
    written = dump({"a": ["x=1\r\n  y=2\r\n", "\n\n"]})
    assert written == 'a:\n- "x=1\\r\\n\\\n  \\  y=2\\r\\n"\n- "\\n\\n"\n'
    assert load_value(written) == {"a": ["x=1\r\n  y=2\r\n", "\n\n"]}


@pytest.mark.parametrize(
    ("text", "values"),
    [
        ("", []),
        ("# only\n# comments\n", []),
        ("---\n---\n", []),
        ("--- # said\na: 1\n--- {b: 2}\n", [{"a": 1}, {"b": 2}]),
        ("a: 1\n...\n---\nb: 2\n...\n", [{"a": 1}, {"b": 2}]),
        ("a: 1\r\n---\r\nb: |\r\n  x\r\n  y\r\n", [{"a": 1}, {"b": "x\ny\n"}]),
        ('{"a": 1}', [{"a": 1}]),
        ('{"a": 1}{"b": 2}\n{"c": 3}', [{"a": 1}, {"b": 2}, {"c": 3}]),
        ('{"a": "\\ud83d\\ude00", "b": "\\ud800"}', [{"a": "😀", "b": "\ufffd"}]),
        ("{a: 1, b: yes}", [{"a": 1, "b": True}]),
        ("a: &x {b: 1}\nc: *x\nd: {<<: *x, e: 2}",
         [{"a": {"b": 1}, "c": {"b": 1}, "d": {"b": 1, "e": 2}}]),
        ("%YAML 1.1\n---\na: 1\n", [{"a": 1}]),
        ("\ufeffa: 1\n---\n\ufeffb: 2\n", [{"a": 1}, {"b": 2}]),
        ("a: |\n  x\n  ---\n  y\n", [{"a": "x\n---\ny\n"}]),
        ("---- a\n", ["---- a"]),
        ("---a: 1\n", [{"---a": 1}]),
    ],
)  # fmt: skip
def test_stream_is_split_into_documents(text: str, values: list[Any]) -> None:
    for content in (text, text.encode(), text.encode("utf-16"), text.encode("utf-8-sig")):
        assert [document.value for document in load_documents(content, source="here")] == values


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("---\na: 1\n---\n- [\n", "here, line 5: invalid YAML"),
        ('{"a": 1}{"b": }', "here, line 1: invalid JSON"),
        ('{"a": 1}\n{"a": 1e999}', "here, line 2: a number is too large"),
        ('{"a": 1}\n\n{"a": NaN}', "here, line 3: invalid JSON"),
        ("{}\n" + "[" * 300 + "]" * 300, "here, line 2: nested"),
        ("a: *b", "an alias has no anchor"),
        ("a: &a [*a]", "contains itself"),
        ("? [a]\n: b", "a key must be text"),
        ("~: b", "a key must be text"),
        ("a: .inf", "need quotes"),
        ('{"a": 1e999}', "too large"),
        ("a: !!python/object/apply:os.system [id]", "run Python code"),
        ("{{", "if this is a template"),
        (": :", "invalid YAML"),
        ("a: \x07", "control characters"),
        ("```yaml\na: 1\n```", "remove the Markdown code fence"),
        (b"a: \xff", "line 1: this isn't valid UTF-8"),
        ("a: 1\n...\nb: 2\n", "here, line 3"),
        ("[" * 300 + "]" * 300, "nested deeper than 200"),
        ("- " * 300, "nested deeper than 200"),
        ('{"a":' * 300 + "1" + "}" * 300, "nested deeper than 200"),
        ('{"a":' * 100_000, "nested"),
    ],
)
def test_error_has_a_location_and_a_reason(text: str | bytes, message: str) -> None:
    with pytest.raises(InvalidRequest) as raised:
        load_documents(text, source="here")
    assert message in str(raised.value)


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        ("a:\n\tb: 1", "line 2: invalid YAML: unexpected character (indent with spaces, not with"),
        ("a: 1\n<<<<<<< HEAD\nb: 1\n", "unresolved merge conflict"),
        ("{{- if .x }}\na: 1\n  b: 1\n", "if this is a template"),
        ("a: {{ b }}", "if this is a template"),
        ("a: {{ b }}-{{ c }}", "if this is a template"),
        ("a: b: c", "quote the value"),
        ("a: @x", "quote the value"),
        ("b: 1\na: 'x\nc: 1\nd: 1\n", "line 2: invalid YAML: while scanning a quoted scalar"),
    ],
)  # fmt: skip
def test_error_has_a_hint(text: str, hint: str) -> None:
    with pytest.raises(InvalidRequest) as raised:
        load_documents(text, source="here")
    assert hint in str(raised.value)


@pytest.mark.parametrize(
    ("text", "value", "path", "line"),
    [
        ("a: 1\n---\nb: 1\nb: 2\n", {"b": 2}, "b", 4),
        ("1: a\n'1': b", {"1": "b"}, "1", 2),
        ("a: {b: [x, {c: 1, c: 2}]}", {"a": {"b": ["x", {"c": 2}]}}, "a.b.1.c", 1),
        ("a: {b: 1}\na: {c: 1}", {"a": {"c": 1}}, "a", 2),
        ("{a: 1, <<: {a: 2}, a: 3}", {"a": 3}, "a", 1),
        ('{"a": 1}\n{"a": [{"b": 1, "c": 2, "b": 3}]}', {"a": [{"b": 3, "c": 2}]}, "a.0.b", 2),
    ],
)
def test_last_value_of_a_repeated_key_wins(text: str, value: Any, path: str, line: int) -> None:
    document = load_documents(text, source="here")[-1]
    assert document.value == value
    assert document.duplicate_keys == ((path, line),)
    with pytest.raises(InvalidRequest, match=f"line {line}: the key '{path}' is repeated"):
        load_documents(text, source="here", unique_keys=True)


def test_only_some_of_many_repeated_keys_are_remembered() -> None:
    for text in ("a: 1\n" * 1000, "{" + ", ".join(['"a": 1'] * 1000) + "}"):
        (document,) = load_documents(text, source="here")
        assert 1 <= len(document.duplicate_keys) <= 100


def test_aliases_are_limited() -> None:
    lines = ["a0: &a0 [x, x, x, x, x, x, x, x, x]"]
    lines += [f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 9)}]" for n in range(1, 10)]
    with pytest.raises(InvalidRequest, match="aliases expand to more than"):
        load_documents("\n".join(lines), source="here")


@pytest.mark.parametrize("line", ["\n", "#\n", " # x\n"])
def test_empty_lines_take_hardly_more_memory_than_their_text(line: str) -> None:
    text = line * 200_000
    tracemalloc.start()
    try:
        assert load_documents(text, source="here") == []
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 10 * len(text)


def test_size_of_a_stream_is_limited() -> None:
    with pytest.raises(InvalidRequest, match="characters; the limit is 10"):
        load_documents("a: 12345678", source="here", limits=YamlLimits(characters=10))
    with pytest.raises(InvalidRequest, match="more than 1 documents"):
        load_documents("a: 1\n---\nb: 1", source="here", limits=YamlLimits(documents=1))


def test_alias_of_a_float_is_converted_to_a_json_number() -> None:
    (document,) = load_documents("a: &x 1.0\nb: *x\n", source="here")
    assert dump(document.value) == "a: 1\nb: 1\n"
    with pytest.raises(InvalidRequest, match="JSON has no such number"):
        load_documents("&x .inf: 1\nb: *x\n", source="here")


def test_control_character_after_non_ascii_text_is_reported_on_its_line() -> None:
    with pytest.raises(InvalidRequest, match="line 2: invalid YAML"):
        load_documents("a: éééééééééééé\nb: \x01\nc: 1\nd: 1\n", source="here")


def test_errors_quote_no_value() -> None:
    for text in (
        "a: 's3cr3t",
        "a: s3cr3t: b",
        'p: "s3cr3t\n---\n',
        '{"a": "s3cr3t"} {"b": s3cr3t}',
    ):
        with pytest.raises(InvalidRequest) as raised:
            load_documents(text, source="here")
        assert "s3cr3t" not in str(raised.value)


def test_repeated_document_is_parsed_once() -> None:
    cache: dict[str, Any] = {}
    first = load_documents("---\na: [1]\n", source="one", cache=cache)
    second = load_documents("---\nb: 1\n---\na: [1]\n", source="other", cache=cache)
    assert first[0].value is second[1].value
    assert (second[1].number, second[1].line) == (2, 3)


@pytest.mark.parametrize("anchor", ["&a TEXT", "&a [TEXT]", "&a {? TEXT}", "[&k TEXT, &a {? *k }]"])
def test_aliases_of_long_texts_are_limited(anchor: str) -> None:
    text = f"a: {anchor.replace('TEXT', 'x' * 100_000)}\nb: [{'*a, ' * 200}]"
    with pytest.raises(InvalidRequest, match="aliases expand to more than"):
        load_documents(text, source="here")


def test_an_error_does_not_quote_a_password_that_looks_like_an_alias() -> None:
    with pytest.raises(InvalidRequest) as error:
        load_documents("password: *hunter2", source="values.yaml")
    assert "hunter2" not in str(error.value)


def test_a_binary_number_can_have_its_sign_after_the_prefix() -> None:
    (document,) = load_documents("[0b-1, 0b+10, '0b-1']", source="values.yaml")
    assert document.value == [-1, 2, "0b-1"]
    (copy,) = load_documents(dump(document.value), source="the dump")
    assert copy.value == document.value


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("a:\xa0secret\nb: 2\n", 1),
        ("a: 1\nb:\xa0secret\nc: 3\n", 2),
        ("a: 1\nb:\xa0secret\n", 2),
        ("a:\n  b:\xa0secret\n\n  # note\n  c: 3\n", 2),
        ("---\na: 1\n---\nl:\n  - a: 1\n  -\xa0secret\n  - b\n", 6),
    ],
)
def test_a_no_break_space_is_named_with_its_own_line(text: str, line: int) -> None:
    with pytest.raises(InvalidRequest) as error:
        load_documents(text, source="f")
    assert error.value.message == (
        f"f, line {line}: invalid YAML: replace U+00A0 (no-break space) with a plain space"
    )


@pytest.mark.parametrize("value", ["5\xa0km", '"Note:\xa0x"', "1 # note:\xa0x", "\xa0x"])
def test_a_no_break_space_in_a_value_is_not_blamed(value: str) -> None:
    with pytest.raises(InvalidRequest, match="line 2: invalid YAML: unexpected character"):
        load_documents(f"a: {value}\nb: @c\n", source="f")
