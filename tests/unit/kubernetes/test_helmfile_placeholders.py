"""The edits that let helmfile succeed without tools, variables and secret backends."""

import pytest

from foretell.kubernetes.helmfile.placeholders import describe_edits, edit_file
from foretell.text.yaml import load_documents


@pytest.mark.parametrize(
    ("text", "edited", "needs"),
    [
        ('{{ requiredEnv "DB_HOST" }}', '{{ "placeholder-db-host" }}', "requiredEnv"),
        (r'"{{ requiredEnv \"A\" }}"', r'"{{ \"placeholder-a\" }}"', "requiredEnv"),
        ("{{ $name | requiredEnv }}", '{{ $name | printf "placeholder-%v" }}', "requiredEnv"),
        ('{{- env "A" | quote -}}', '{{- "placeholder-a" | quote -}}', "env"),
        ('{{ env "A" | default 2 }}', None, "env"),
        ('{{ if env "CI" }}', None, "env"),
        ('{{ exec "ls" (list) }}', '{{ printf "placeholder-exec%.0[1]T" "ls" (list) }}', "exec"),
        ("{{ randAlphaNum 8 }}", '{{ printf "placeholder-random%.0[1]T" 8 }}', ""),
        ("a: ref+vault://db#/key", "a: placeholder-vault://db#/key", "secret references"),
        ("a: ENC[AES256_GCM,data:x,type:str]", "a: placeholder-secret", "encrypted values"),
        ('events: ["prepare", presync]', 'events: ["prepare-skipped", presync]', ""),
        ("events:\n- cleanup\nname: cleanup", "events:\n- cleanup-skipped\nname: cleanup", ""),
        ("{{/* no exec */}} {{ `down now` }}", None, ""),
        ('env: {{ .Values.env }} {{ $env }} {{ get "env" . }} exec', None, ""),
    ],
)
def test_it_edits_templates(text: str, edited: str | None, needs: str) -> None:
    assert edit_file("values.yaml.gotmpl", text) == (edited or text)
    assert "".join(describe_edits("values.yaml.gotmpl", text).features) == needs


@pytest.mark.parametrize(
    ("path", "text", "is_use"),
    [
        ("a.gotmpl", '{{ and "}}" (env "CI") }}', True),
        ("a.gotmpl", "{{ and '\"' `}}{{` (env `CI`) }}", True),
        ("a.gotmpl", '{{ and "%s" (env "CI") }}' % ("x" * 2000), True),
        ("a.gotmpl", '{{`{{ env "CI" }}`}}', True),
        ("a.gotmpl", "{{ tpl .Values.text . }}", True),
        ("a.txt", '{{ env "CI" }}', True),
        ("a.yaml", "{{ tpl .Values.text . }}", False),
        ("a.gotmpl", '{{ tpl (readFile "b.txt") . }} {{/* }} env */}} {{ "env" }}', False),
        ("a.gotmpl", "{{ if $.Chart }}", True),
        ("a.gotmpl", "{{ .Release.Chart }} {{`{{ .Chart.Name }}`}}", False),
    ],
    ids=range(10),
)
def test_it_finds_uses_as_go_reads_a_template(path: str, text: str, is_use: bool) -> None:
    assert bool(describe_edits(path, text).hidden_uses) == is_use


def test_it_leaves_the_templates_of_other_tools_alone() -> None:
    text = 'vault: {{ env "VAULT_ADDR" }}'
    assert edit_file("values.yaml", text) == text


@pytest.mark.parametrize(
    "lists",
    [
        "values:\n    - a\n    secrets:\n      - b",
        "secrets:\n    - b\n    values:\n      - a",
        "values: [a]\n\n    # Encrypted\n    secrets: [b]",
        "secrets: [a, b]",
    ],
)
def test_the_secrets_of_an_environment_become_its_last_values(lists: str) -> None:
    text = f"environments:\n  prod:\n    {lists}\n  dev: {{}}\nreleases:\n- name: a\n  secrets: [c]"
    (document,) = load_documents(edit_file("helmfile.yaml", text), source="test")
    assert document.value == {
        "environments": {"prod": {"values": ["a", "b"]}, "dev": {}},
        "releases": [{"name": "a", "secrets": ["c"]}],
    }
