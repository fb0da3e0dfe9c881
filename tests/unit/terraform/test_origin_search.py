"""Which files are secret origins, and the strings in them."""

import subprocess
from collections.abc import Mapping
from pathlib import Path

import pytest

from foretell.terraform.origin_search import (
    StackRevision,
    find_filtered,
    read_standalone_origins,
    search_origins,
)
from foretell.terraform.plan.origins import SecretOrigins
from foretell.terraform.prepared import JobFiles
from foretell.terraform.stack_search import read_stack
from foretell.terraform.terragrunt.generated import find_filled_strings

PHRASE = "quiet harbor lantern"
TOKEN = "q8Zt1VnR4kLw"
QUIET = 'inputs = { seat = run_cmd("--terragrunt-quiet", "vault") }'


def write(root: Path, files: Mapping[str, str]) -> Path:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


def make_revision(tmp_path: Path, name: str, files: Mapping[str, str]) -> StackRevision:
    """Return the stack `app` of a commit, with the files `app/secret*` of the checkout."""
    committed = write(tmp_path / name, {"app/main.tf": 'river = "canal"', **files})
    job_files = JobFiles(tmp_path / "checkout", {"app/secret*": []})
    stack = read_stack(job_files.make_overlay(committed), "app")
    return StackRevision(job_files.mark(stack, committed), committed)


async def read(
    tmp_path: Path, prepared: Mapping[str, str], base: Mapping[str, str], head: Mapping[str, str]
) -> SecretOrigins:
    checkout = write(tmp_path / "checkout", {**head, **prepared})
    for command in (["init", "-q"], ["add", "."]):
        subprocess.run(["git", *command], cwd=checkout, check=True)
    revisions = [make_revision(tmp_path, "base", base), make_revision(tmp_path, "head", head)]
    return search_origins(revisions, await find_filtered(revisions, checkout))


FILTER = {".gitattributes": "secret* filter=crypt\n"}


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("secret.yaml", f"a:\n  - {PHRASE} # note\n  - {TOKEN}: 1\n"),
        ("secret.yaml", f"a: >-\n  quiet harbor\n  lantern\n---\nb: {TOKEN}\n"),
        ("secret.yaml", f"a: [\nb: {PHRASE}\nc: {TOKEN}\n"),
        ("secret.json", f'{{"a": ["quiet harbor \\u006cantern"], "{TOKEN}": 1}}'),
        ("secret.env", f"export A='{PHRASE}'\r\nB={TOKEN}\r\n"),
        ("secret.txt", f"{PHRASE}\n{TOKEN}\n"),
        ("secret.csv", f"user,seat\nada,{PHRASE}\nbob,{TOKEN}\n"),
        ("secret.CSV", f"user,seat\r\nada,{PHRASE}\r\nbob,{TOKEN}\r\n"),
        ("secret.tf", f'locals {{\n a = "{PHRASE} ${{var.b}}"\n c = {{ {TOKEN} = 1 }}\n}}'),
        ("secret.auto.tfvars", f'a = "{PHRASE}"\nb = {{ {TOKEN} = 1 }}'),
        ("secret.auto.tfvars.json", f'{{"a": "{PHRASE}", "b": {{"{TOKEN}": 1}}}}'),
    ],
)
async def test_the_strings_of_a_filtered_file_are_secret(tmp_path: Path, name: str, text: str):
    origins = await read(tmp_path, {f"app/{name}": text}, FILTER, FILTER)

    assert origins.exist
    assert origins.strings >= {PHRASE, TOKEN}
    assert origins.find_plain([PHRASE, "canal"]) == {"canal"}


@pytest.mark.parametrize("secret", ["Sommer:2026", "cThadDFWblI0a0x3MQ=="])
async def test_a_password_may_look_like_a_setting(tmp_path: Path, secret: str) -> None:
    origins = await read(tmp_path, {"app/secret.txt": f"{secret}\n"}, FILTER, FILTER)

    assert secret in origins.strings


@pytest.mark.parametrize(
    ("base", "head", "is_origin"),
    [
        (FILTER, {}, True),
        (FILTER, {**FILTER, "app/.gitattributes": "* -filter\n"}, True),
        ({}, FILTER, True),
        ({}, {}, False),
        ({".gitattributes": "* filter=lfs\n"}, {}, False),
    ],
)
async def test_a_filter_of_either_revision_makes_a_file_an_origin(
    tmp_path: Path, base: Mapping[str, str], head: Mapping[str, str], is_origin: bool
) -> None:
    origins = await read(tmp_path, {"app/secret.yaml": f"a: {PHRASE}\nb: {TOKEN}"}, base, head)

    assert (origins.exist, PHRASE in origins.strings) == (is_origin, is_origin)
    assert TOKEN in origins.strings


async def test_an_origin_of_only_the_base_or_of_a_dependency_counts(tmp_path: Path) -> None:
    upstream = {"db/terragrunt.hcl": QUIET}
    reader = 'dependency "db" { config_path = "../db" }\ninputs = dependency.db.outputs'
    base = {**upstream, "app/terragrunt.hcl": reader}

    origins = await read(tmp_path, {}, base, {**upstream, "app/terragrunt.hcl": ""})

    assert (origins.exist, origins.are_upstream) == (True, True)


async def test_an_unknown_upstream_may_have_an_origin(tmp_path: Path) -> None:
    checkout = write(tmp_path / "checkout", {"README": ""})
    subprocess.run(["git", "init", "-q"], cwd=checkout, check=True)
    reader = make_revision(tmp_path, "a", {"app/a.tf": 'data "terraform_remote_state" "a" {}'})

    assert (await read_standalone_origins(reader.stack, checkout)).are_upstream
    assert not (
        await read_standalone_origins(make_revision(tmp_path, "b", {}).stack, checkout)
    ).exist


@pytest.mark.parametrize(
    ("path", "template", "filled", "expected"),
    [
        ("a.tf", 'locals { input = "say \0" }', "input of words", "input of words"),
        ("a.tf", 'locals { input = "say \0" }', "swordfish", "say swordfish"),
        ("a.tf", "locals { input = \0 }", f'{{"{TOKEN}": 1}}', TOKEN),
        ("a.tf", "locals {\n a = <<X\nstart\nlogin \0\nX\n}", PHRASE, PHRASE),
        ("a.auto.tfvars", 'a = "\0"\nb = "canal"', PHRASE, PHRASE),
        ("a.yaml", "a: \0\nb: canal", PHRASE, PHRASE),
    ],
)
def test_only_the_filled_parts_of_a_generated_file_are_found(
    path: str, template: str, filled: str, expected: str
) -> None:
    assert find_filled_strings(path, template.replace("\0", filled), template) == {expected}
