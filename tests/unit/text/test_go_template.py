"""The lexer reads valid templates as Go does, and accepts all others."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.text.go_template import find_actions, split_fields


@pytest.mark.parametrize(
    ("template", "tokens"),
    [
        ("{{range $k,$v:=.a.b|f}}", ["range", "$k", ",", "$v", ":=", ".a.b", "|", "f"]),
        ("{{ f (g).a.b (g) .c }}", ["f", "(", "g", ").a.b", "(", "g", ")", ".c"]),
        ("{{-3 1e-3 .5 1+2i $.größe}}", ["-3", "1e-3", ".5", "1+2i", "$.größe"]),
        (r'{{ "\"}}" "\\" }}', [r'"\"}}"', r'"\\"']),
        (r"""{{ '\'' '"' }}""", [r"'\''", "'\"'"]),
        ("{{ `}}\n\\` }}", ["`}}\n\\`"]),
        ("{{- /* it's\n}} **/ -}}", ["/* it's\n}} **/"]),
        (r"{{ env \"A\" }}", ["env", r"\"", "A", r"\""]),
        ('{{ "open\n.a }}', ['"open', ".a"]),
        ("{{}}", []),
    ],
)
def test_it_splits_an_action_into_tokens(template: str, tokens: list[str]) -> None:
    (action,) = find_actions(f"a{template}}} b")
    assert action.tokens == tokens
    assert (action.start, action.end) == (1, 1 + len(template))


@pytest.mark.parametrize(
    "parts", [("- ", "a", " -"), ("-\n", " a ", "\t-"), ("", "-3-", ""), ("- ", "-", "")]
)
def test_a_trim_marker_needs_its_own_space(parts: tuple[str, str, str]) -> None:
    (action,) = find_actions("{{" + "".join(parts) + "}}")
    assert (action.left_trim, action.body, action.right_trim) == parts


def test_a_keyword_is_a_whole_first_word() -> None:
    actions = find_actions("{{-  if(.a)}}{{else if .b}}{{ ending }}{{ .end }}{{/* end */}}")
    assert [action.keyword for action in actions] == ["if", "else", None, None, None]


@pytest.mark.parametrize(("left", "right"), [("<<", ">>"), ("[[", "]]"), ("$$", "$$")])
def test_it_takes_other_delimiters(left: str, right: str) -> None:
    actions = find_actions(f'{{{{ a }}}}{left}"{right}"{right} b {left}c{right}', left, right)
    assert [action.tokens for action in actions] == [[f'"{right}"'], ["c"]]


@pytest.mark.parametrize("part", ["{{", "{{ a } ", '{{ "}}\n', "{{/* }}", "{{ '}}\n", "{{`}}`"])
def test_an_unclosed_action_extends_to_the_end(part: str) -> None:
    template = part * 20_000
    (action,) = find_actions(template)
    assert not action.is_closed
    assert action.end == len(template)


@given(st.lists(st.sampled_from(["{{", "}}", "/*", "*/", *"\"'`\\-} \na"])).map("".join))
def test_no_text_of_an_action_is_lost(template: str) -> None:
    for action in find_actions(template):
        closing = "}}" if action.is_closed else ""
        parts = ("{{", action.left_trim, action.body, action.right_trim, closing)
        assert "".join(parts) == template[action.start : action.end]
        assert "".join("".join(action.tokens).split()) == "".join(action.body.split())


@pytest.mark.parametrize(
    "parts", [["$a", "b", "c"], ["$", "b"], ["", "b"], ["now", "Year"], ["."], [".5"], ['"a.b"']]
)
def test_only_a_field_access_is_split(parts: list[str]) -> None:
    assert split_fields(".".join(parts)) == parts
