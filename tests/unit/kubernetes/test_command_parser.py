"""A helm command counts if a shell would run it, and keeps all of its options."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from foretell.kubernetes.ci_scripts.command_parser import parse_helm_commands

OPTIONS = "-f a.yaml --set key=1"
ARGUMENTS = f"upgrade web chart {OPTIONS}"
HELM = f"helm {ARGUMENTS}"
RENDER = f"helm template web chart {OPTIONS}"
EXPECTED = [("web", "chart", ["a.yaml"], {("key",)})]


def read(text: str, path: str = "up.sh") -> list[object]:
    return [
        (
            command.release,
            command.chart,
            command.options.get("--values"),
            set(command.list_set_keys()),
        )
        for command in parse_helm_commands(path, text)
    ]


@pytest.mark.parametrize(
    "script",
    [
        f"helm  {ARGUMENTS}",
        f"helm \\\n  {ARGUMENTS}",
        f"helm -n shop --debug {ARGUMENTS}",
        f"helm $FLAGS {ARGUMENTS}",
        f"{HELM} # -f b.yaml --dry-run",
        f"# é \\\n{HELM}",
        "helm upgrade web chart --set key=`a | b` -f a.yaml",
        "helm upgrade web chart --set key=$(a $(b) | c) -f a.yaml",
        'helm upgrade web chart --set "key=$(a "b" | c); d" -f "a".yaml',
        "helm upgrade web chart --set key=$a/$b-$c.d -f a.yaml",
        "helm upgrade web chart --set key={YQ==,Yg==} -f a.yaml",
        "helm upgrade web chart --set key=${{ a || 'b' }} -f a.yaml",
        "helm upgrade web chart --set-json 'key={\n}' -f a.yaml",
        f"helm upgrade >log web 2>&1 chart {OPTIONS}",
        f"a | b | c\n{HELM}\nd >e",
        f"echo\n\\{HELM}",
        f"sudo -E env A=b timeout 5m retry 3 {HELM}",
        f"aws-vault exec prod -- ./bin/{HELM}",
        f"docker run -v $PWD:/helm alpine/helm:3.19 {ARGUMENTS}",
        f"DIR=ops/helm\nwith-lock $DIR {HELM}",
        f'"${{HELM:-helm}}" {ARGUMENTS}',
        f'bash -ec "ls; {HELM}"',
        f'eval "{HELM}"',
        f"eval {HELM}",
        f"microk8s.{HELM}",
        f'$SSH "sudo {HELM}"',
        f"cat >up.sh <<EOF\n#!/bin/sh\n{HELM}\nEOF",
        f"az aks command invoke --command '{HELM}'",
        f"gcloud compute ssh host --command='{HELM}'",
        f"ssh host 'sh -c \"{HELM}\"'",
        f"ssh host <<EOF\n{HELM}\nEOF",
        f"cat <<'EOF' | bash\n{HELM}\nEOF",
        f"cat <<EOF\n$({HELM})\nEOF",
        f"cat <<EOF\nit's\nEOF\n{HELM}",
        f"echo '{HELM}' | sh",
        f'echo "$({HELM})"',
        f"retry 3 '{HELM}'",
        f'attempt() {{ eval "$1"; }}\nattempt "{HELM}"',
        f"up() {{\n  {HELM}\n}}",
        f"for a in b; do if ! {HELM}; then exit; fi; done",
        f"case $1 in\n  a|echo) {HELM};;\nesac",
        f'CMD="{HELM}"\necho $CMD\neval "$CMD"',
        'args=(\n --set key=1\n)\nhelm upgrade web chart -f a.yaml "${args[@]}"',
        f"{RENDER} |\n  kubectl apply -f -",
        f"kubectl apply -f <({RENDER})",
        f"{RENDER} >out\nkubectl apply -f out",
        f'echo "unfinished\n{HELM}',
        f"fi )\n{HELM}\nif",
    ],
)
def test_a_command_is_read(script: str) -> None:
    assert read(script) == EXPECTED
    assert read(json.dumps({"ship": {"script": [script]}}), "ci.yml") == EXPECTED


@pytest.mark.parametrize(
    "script",
    [
        f'echo "run {HELM}"',
        f"echo run {HELM}",
        f"printf '%s\\n' 'a\n{HELM}'",
        f"ls # {HELM}",
        f"cat <<EOF\n{HELM}\nEOF",
        f"cat <<'EOF'\n$({HELM})\nEOF",
        f"git commit -m '{HELM}'",
        f"bash -c 'echo {HELM}'",
        f"helm diff {ARGUMENTS}",
        f"{RENDER} >out; echo kubectl apply -f out",
    ],
)
def test_other_text_is_no_deployment(script: str) -> None:
    assert read(script) == []


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("ci.yml", f"steps:\n- name: helm upgrade the chart\n  run: >\n    helm\n    {ARGUMENTS}"),
        ("ci.yml", f"ship:\n  script:\n  - !reference [a, b]\n  - '{HELM}'"),
        ("ci.yml", f'a: [\nship:\n  - name: it\'s\n    run: "{HELM}"'),
        ("ci.yml", f"a: [\nship:\n  run: >\n    helm upgrade web chart\n    {OPTIONS}"),
        ("ci.yml", f"pwsh: |\n  helm upgrade web chart `\n    {OPTIONS}"),
        ("Makefile", f"up: ## {HELM}\n\t@echo {HELM}\n\t-@$(HELM) \\\n\t{ARGUMENTS}"),
        ("Makefile", f"up:\n\thelm upgrade web chart $(if $(A),--wait) {OPTIONS}"),
        ("Makefile", f"define up\n{HELM}\nendef"),
        ("Makefile", f"up = {HELM}$(1)\nall:\n\t$(call up,a)"),
        ("Jenkinsfile", f'steps {{\n  sh("{HELM}")\n}}'),
        ("Jenkinsfile", 'a {\nsh """helm upgrade web chart --set key=1 \\\n -f a.yaml\n"""\n})'),
        ("justfile", f"up a='b':\n  A=b {HELM}{{{{ a }}}}"),
        ("Jenkinsfile", f"// it's\necho '{HELM}'\nsh '''\n  {HELM}\n'''"),
    ],
)
def test_scripts_are_extracted(path: str, text: str) -> None:
    assert read(text, path) == EXPECTED


@pytest.mark.parametrize(
    ("script", "directory"),
    [
        ("cd a && cd b", "a/b"),
        ("echo cd b", ""),
        ("DIR=a/b\ncd $DIR/..", "a"),
    ],
)
def test_the_directory_follows_the_shell(script: str, directory: str) -> None:
    (command,) = parse_helm_commands("up.sh", f"{script}\n{HELM}")

    assert command.directory == directory


@pytest.mark.parametrize(
    "text",
    [
        "$(" * 1000 + "a" + ")" * 1000,
        "a && " * 2000 + "a",
        "a|" * 50_000,
        "a=(" * 50_000,
        "cat <<" + "A" * 1015,
        "echo {\U0010ffff",
        "A='$A; $A; $A; helm'; $A",
    ],
    ids=lambda text: ascii(text[:8]),
)
def test_hostile_text_hides_no_command(text: str) -> None:
    assert read(f"{text}\n{HELM}") == EXPECTED


@pytest.mark.slow
@pytest.mark.parametrize("command", ["ls", HELM])
def test_the_grammar_is_loaded_only_for_helm(tmp_path: Path, command: str) -> None:
    (tmp_path / "Makefile").write_text(f"up:\n\t{command}")
    code = (
        "import pathlib, sys\n"
        "from foretell.kubernetes.ci_scripts.ci_commands import read_ci_commands\n"
        "read_ci_commands(pathlib.Path(sys.argv[1])).select('chart', 'web')\n"
        "print('tree_sitter_bash' in sys.modules)"
    )

    output = subprocess.check_output([sys.executable, "-c", code, tmp_path], text=True)

    assert output.strip() == str(command == HELM)


def test_a_key_with_an_escaped_dot_is_not_cut_in_the_middle() -> None:
    script = r"""helm upgrade web . --set 'notes.owl\.test/perch=1' --set labels.app/name=a"""
    (command,) = parse_helm_commands("up.sh", script)
    assert list(command.list_set_keys()) == [("notes",), ("labels",)]
