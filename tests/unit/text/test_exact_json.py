import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.errors import InvalidRequest
from foretell.text.exact_json import (
    dump_canonical,
    dumps,
    is_same_value,
    loads,
    parse_json_container,
)


@pytest.mark.parametrize(
    "number",
    ["1", "1.0", "0.10", "12345678901234567890", "1E5", "1e-7", "-0", "-0.0", "9" * 5000, "1e400"],
)
def test_a_number_keeps_its_text(number: str) -> None:
    assert dumps(loads(f'{{"a":[{number}]}}')) == f'{{"a":[{number}]}}'
    assert dump_canonical(loads(number)) == number


def test_numbers_are_compared_by_value_and_differ_from_booleans() -> None:
    assert is_same_value(loads("0.1"), loads("0.10"))
    assert is_same_value(loads("1"), loads("1.0"))
    assert not is_same_value(loads("[1]"), loads("[true]"))
    assert not is_same_value(loads('{"a":false}'), loads('{"a":0}'))
    assert not is_same_value(loads('{"a":null}'), loads("{}"))


def test_canonical_text_is_sorted_and_escaped_as_go_does() -> None:
    text = dump_canonical(loads('{"b": "<&>\\u2028é", "a": 1.50, "é": null}'))
    assert text == '{"a":1.50,"b":"\\u003c\\u0026\\u003e\\u2028é","é":null}'


def test_lone_surrogates_are_replaced() -> None:
    assert loads('{"\\ud800": "a\\udc00", "\\ud83d\\ude00": 1}') == {"\ufffd": "a\ufffd", "😀": 1}


@pytest.mark.parametrize("text", ['{"a": SECRET}', '["SECRET', "NaN", "[1e99999999999999999999]"])
def test_errors_have_a_position_and_no_content(text: str) -> None:
    with pytest.raises(InvalidRequest) as caught:
        loads(text, source="the plan")
    assert "SECRET" not in repr(caught.value) + str(caught.value)
    assert caught.value.__cause__ is None


@pytest.mark.parametrize("text", ["[" * 200 + "]" * 200, '{"a":' * 9999 + "1" + "}" * 9999])
def test_deep_nesting_is_an_error(text: str) -> None:
    with pytest.raises(InvalidRequest, match="nested"):
        loads(text)


def test_bytes_can_have_a_byte_order_mark_or_be_utf_16() -> None:
    for encoding in ("utf-8", "utf-8-sig", "utf-16"):
        assert loads('{"é": 1}'.encode(encoding)) == {"é": 1}
    with pytest.raises(InvalidRequest, match="valid UTF-8"):
        loads(b'{"a": "\xff"}')


def test_only_objects_and_lists_are_embedded_json() -> None:
    assert parse_json_container('{"a": 1}\n') == {"a": 1}
    assert parse_json_container("{not json}") is None
    assert parse_json_container("1") is None
    assert parse_json_container("") is None


@pytest.mark.slow
@given(st.recursive(st.none() | st.booleans() | st.integers() | st.text(), st.lists))
def test_written_json_is_read_back_equal(value: object) -> None:
    assert is_same_value(loads(dumps(value)), loads(dump_canonical(value)))
