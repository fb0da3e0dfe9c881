import pytest

from foretell.kubernetes.helm.templates.actions import extend_calls
from foretell.kubernetes.helm.templates.apis import list_asked_apis
from foretell.kubernetes.helm.templates.features import may_repeat_random_values


@pytest.mark.parametrize(
    ("template", "expected"),
    [
        ("{{ range $k := keys $m -}}", "{{ range $k := keys $m | X  -}}"),
        ("{{ $m | keys | first }}", "{{ $m | keys  | X | first }}"),
        ('{{ has "a" (keys (get $m ")")) }}', '{{ has "a" (keys (get $m ")") | X ) }}'),
        ('keys {{ .keys $keys "keys }}" }}{{/* keys */}}', None),
    ],
)
def test_a_call_is_extended_where_its_command_ends(template: str, expected: str | None) -> None:
    assert extend_calls(template.encode(), {b"keys": b"X"}).decode() == (expected or template)


@pytest.mark.parametrize(
    ("template", "is_random"),
    [
        ('{{ fail "allowed values are a and b" }}', False),
        ("{{ values .Values.zones | first }}", True),
        ("{{ tpl `{{ randInt 0 2 }}` . }}", True),
    ],
)
def test_a_word_in_a_string_is_no_function(template: str, is_random: bool) -> None:
    assert may_repeat_random_values("templates/a.yaml", template.encode()) == is_random


def test_a_chart_gets_all_apis_unless_it_names_those_that_it_wants() -> None:
    named = b'{{ .Capabilities.APIVersions.Has "a.test/v1" }}{{ .Capabilities.KubeVersion }}'
    assert list_asked_apis([named]) == frozenset({"a.test/v1"})
    assert list_asked_apis([named, b"{{ .Capabilities.APIVersions.Has $api }}"]) is None
