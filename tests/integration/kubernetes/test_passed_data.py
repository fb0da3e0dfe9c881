"""A file that a deploying command passes as data is found, whatever its type."""

import json
from pathlib import Path

import pytest

from foretell.kubernetes.ci_scripts.passed_data import select_passed_data
from tests.support.git import Files, write_files

SETTINGS = "hooks/settings.py"
SOURCES = (SETTINGS, "hooks/lib/util.py", "hooks/rules.json", "src/settings.py", "main.py")
WORKFLOW = ".github/workflows/deploy.yaml"
CREATE = "kubectl create configmap hooks"


def workflow(script: str, **step: object) -> Files:
    return {WORKFLOW: json.dumps({"jobs": {"deploy": {"steps": [{"run": script, **step}]}}})}


def select(directory: Path, files: Files) -> set[str]:
    write_files(directory, {**dict.fromkeys(SOURCES, "1"), **files})
    return select_passed_data(directory, directory, SOURCES)


@pytest.mark.parametrize(
    "script",
    [
        f"{CREATE} --from-file={SETTINGS}",
        f"{CREATE} --from-file key=./{SETTINGS}",
        f'{CREATE} \\\n  --from-file="a=LICENSE,b={SETTINGS}"',
        f"{CREATE} --from-env-file={SETTINGS}",
        f"{CREATE} --from-file=hooks/*.py",
        f"{CREATE} --from-file=hooks/$NAME.py",
        f"{CREATE} --from-file=${{{{ github.workspace }}}}/{SETTINGS}",
        f"{CREATE} --from-file={SETTINGS} --dry-run=client -o yaml | kubectl apply -f -",
        f"{CREATE} --from-file={SETTINGS} --dry-run=client -o yaml > a\nkubectl apply -f a",
        f'{CREATE} --from-literal=a="$(cat {SETTINGS})"',
        f'{CREATE} --from-literal=a="$(< {SETTINGS})"',
        f"{CREATE} --from-literal=a=$(base64 -w0 {SETTINGS})",
        f'for f in hooks/*.py; do {CREATE} --from-file="$f"; done',
        f"for f in main.py; do ls $f; done\nfor f in a {SETTINGS}\ndo {CREATE} --from-file ${{f}}",
        f"cd hooks && {CREATE} --from-file=settings.py",
        f"(cd src; make)\n{CREATE} --from-file={SETTINGS}",
        f"k create secret generic a --from-file={SETTINGS}",
        f"$KUBECTL -n shop patch deployment web --patch-file {SETTINGS}",
        f"kubectl create secret tls web --cert={SETTINGS} --key=$KEY",
        f"kubectl apply -f{SETTINGS}",
        f"kubectl apply -f - < {SETTINGS}",
        f"cat {SETTINGS} | kubectl apply -f -",
        f"envsubst < {SETTINGS} | kubectl apply -f -",
        f"kubectl apply -f <(envsubst < {SETTINGS})",
        f"helm upgrade web . --set-file a.b={SETTINGS}",
        f"helm template . --set-file a={SETTINGS} | kubectl apply -f -",
        f"terraform apply -var-file={SETTINGS}",
    ],
)
def test_a_passed_file(tmp_path: Path, script: str) -> None:
    assert select(tmp_path, workflow(script)) == {SETTINGS}


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        (f"{CREATE} --from-file=hooks/", {SETTINGS, "hooks/rules.json"}),
        (f"{CREATE} --from-file hooks", {SETTINGS, "hooks/rules.json"}),
        ("kubectl apply -f hooks", {"hooks/rules.json"}),
        ("kubectl apply -f .", set()),
        ("kubectl apply -R -f .", {"hooks/rules.json"}),
    ],
)
def test_a_passed_directory_has_the_files_that_kubectl_reads(
    tmp_path: Path, script: str, expected: set[str]
) -> None:
    assert select(tmp_path, workflow(script)) == expected


@pytest.mark.parametrize(
    "script",
    [
        "docker build . && helm upgrade hooks .",
        "kubectl apply -k hooks",
        "kubectl set image hooks/$NAME a=b",
        f"{CREATE} --from-file=$FILE --from-file=$DIRECTORY/$FILE --from-file=$NAME.py",
        f"{CREATE} --from-file=settings.py",
        f"{CREATE} --from-file={SETTINGS} --dry-run=client",
        f"python {SETTINGS}\nkubectl apply -k .",
        f"cat {SETTINGS}; kubectl apply -k . > main.py",
        f"# {CREATE} --from-file={SETTINGS}\nkubectl apply -k .",
        f"echo {CREATE} --from-file={SETTINGS}",
        f"kind create cluster\n{CREATE} --from-file={SETTINGS}",
    ],
)
def test_other_words_pass_nothing(tmp_path: Path, script: str) -> None:
    assert select(tmp_path, workflow(script)) == set()


@pytest.mark.parametrize(
    "files",
    [
        workflow(f"{CREATE} --from-file=settings.py", **{"working-directory": "./hooks"}),
        workflow(f"{CREATE} --from-file=../{SETTINGS}", **{"working-directory": "src"}),
        workflow(f"{CREATE} --from-file=$FILE", env={"FILE": SETTINGS}),
        {".gitlab-ci.yml": f"deploy: {{script: [cd hooks, {CREATE} --from-file=settings.py]}}"},
        {"hooks/deploy.sh": f'cd "$(dirname "$0")"\r\n{CREATE} --from-file=settings.py\r\n'},
        {"deploy.sh": f"FILE={SETTINGS}\n{CREATE} --from-file=$FILE"},
        {"hooks/Makefile": "deploy:\n\t@$(KUBECTL) create cm a --from-file=settings.py\n"},
        {"Jenkinsfile": f"stage('a') {{\n  sh '{CREATE} --from-file={SETTINGS}'\n}}"},
    ],
)
def test_each_kind_of_pipeline(tmp_path: Path, files: Files) -> None:
    assert select(tmp_path, files) == {SETTINGS}
