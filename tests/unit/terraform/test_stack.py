"""Which files belong to a stack, and what an approval covers besides them."""

from pathlib import Path

import pytest

from foretell.terraform.installation import LOCK_FILE, read_installation
from foretell.terraform.plan.approval import StackSetup, StateBackend, compute_approval, make_scope
from foretell.terraform.stack_search import read_stack
from tests.support.terraform.plan_samples import KEY, change, plan

OTHERS = (
    "README.md",
    "data/a.json",
    "data/b.json",
    "live/other/main.tf",
    "live/common.txt",
    "modules/m/main.tf",
    "vars/a b.tfvars",
    "vars/prod.tfvars",
)
MODULE = 'module "m" { source = "../../modules/m" }'


def write(tree: Path, files: dict[str, str]) -> None:
    for name, text in {**dict.fromkeys(OTHERS, ""), **files}.items():
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        (tree / name).write_text(text)


@pytest.mark.parametrize(
    ("code", "module_code", "expected"),
    [
        ('a = "1..5 ... ../gone ../../../../outside"', "", []),
        ('# 1 .. 3, as in ../other\na = "cd .. && make"\ndescription = "../other"', "", []),
        ("# reads ../common.txt", "", ["live/common.txt"]),
        (MODULE, "", ["modules/m/main.tf"]),
        ('a = file("../common.txt")', "", ["live/common.txt"]),
        ('a = file("${path.module}/../../data/a.json")', "", ["data/a.json"]),
        ('a = file("./x/../../common.txt")', "", ["live/common.txt"]),
        ('a = file("../../data/${a.b.id}")', "", ["data/a.json", "data/b.json"]),
        ('a = file("../../data/a${var.suffix}")', "", ["data/a.json"]),
        ('a = file("../../${var.directory}/b.json")', "", ["data/b.json"]),
        ('a = file("../../vars/a b.tfvars")', "", ["vars/a b.tfvars"]),
        ('a = fileset("../..", "data/*.json")', "", ["data/a.json", "data/b.json"]),
        ('a = format("%s/../common.txt", var.directory)', "", ["live/common.txt"]),
        ('a = var.b ? "../common.txt" : null', "", ["live/common.txt"]),
        ("a = <<-EOT\n  cd ..\n  sh ${path.module}/../common.txt\nEOT", "", ["live/common.txt"]),
        ('a = file("../${var.name}")', "", ["live/other/main.tf", "live/common.txt"]),
        ('locals { up = "../.." }\na = file("${local.up}/data/a.json")', "", ["data/a.json"]),
        ('a = "${dirname(abspath(path.root))}/common.txt"', "", ["live/common.txt"]),
        ("a = basename(dirname(path.cwd))", "", []),
        ('invalid("../common.txt"', "", ["live/common.txt"]),
        (MODULE, 'a = file("../common.txt")', ["live/common.txt", "modules/m/main.tf"]),
        (MODULE, 'a = "${path.module}/../../data/b.json"', ["data/b.json", "modules/m/main.tf"]),
    ],
)
def test_a_stack_has_the_paths_that_its_files_name(
    tmp_path: Path, code: str, module_code: str, expected: list[str]
) -> None:
    write(tmp_path, {"live/web/main.tf": code, "modules/m/main.tf": module_code})
    assert set(read_stack(tmp_path, "live/web").files) == {"live/web/main.tf", *expected}


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ('a = "dns"', []),
        ('a = file("dns/zone.txt")', ["live/web/dns/zone.txt"]),
        ('a = file(yamldecode(file("a.yaml")).path)', ["data/a.json"]),
    ],
)
def test_scripts_data_and_nested_stacks_count_only_through_the_code(
    tmp_path: Path, code: str, expected: list[str]
) -> None:
    own = {"main.tf": code, "run.sh": "cat ../common.txt", "a.yaml": "path: ../../data/a.json"}
    nested = {"dns/main.tf": f'provider "aws" {{}}\n{MODULE}', "dns/zone.txt": ""}
    write(tmp_path, {f"live/web/{name}": text for name, text in (own | nested).items()})
    files = set(read_stack(tmp_path, "live/web").files)
    assert files == {*(f"live/web/{name}" for name in own), *expected}


def test_a_local_counts_where_another_file_uses_it(tmp_path: Path) -> None:
    files = {"live/web/a.tf": 'locals { a = "../common.txt" }', "live/web/b.tf": "b = local.a"}
    write(tmp_path, files)
    assert set(read_stack(tmp_path, "live/web").files) == {*files, "live/common.txt"}


def test_a_stack_has_its_variables_files_and_what_its_links_lead_to(tmp_path: Path) -> None:
    write(tmp_path, {"common/deep/er/main.tf": MODULE, "live/web/README.md": "../.."})
    (tmp_path / "live/web/main.tf").symlink_to("../../common/deep/er/main.tf")
    (tmp_path / "live/web/loop").symlink_to(".")
    (tmp_path / "live/web/outside").symlink_to("/etc")
    stack = read_stack(tmp_path, "live/web/", ["../../vars/prod.tfvars"])
    own = {f"live/web/{name}" for name in ("README.md", "main.tf", "loop", "outside")}
    others = {"common/deep/er/main.tf", "modules/m/main.tf", "vars/prod.tfvars"}
    assert set(stack.files) == own | others
    assert (stack.module, stack.var_files) == ("live/web", ("vars/prod.tfvars",))


def test_data_directories_and_the_default_state_are_left_out(tmp_path: Path) -> None:
    names = ".terraform/environment", "terraform.tfstate", "terraform.tfstate.d/a/terraform.tfstate"
    write(tmp_path, {f"web/{name}": "" for name in (*names, "m/.terraform/x")})
    (tmp_path / "web/main.tf").write_text('file("../web/terraform.tfstate")')
    assert list(read_stack(tmp_path, "web").files) == ["web/main.tf"]


def test_an_approval_covers_the_installation_but_no_credentials() -> None:
    resources = [{"mode": "managed"}]
    deletion = plan(
        change("a.b", "delete"), prior_state={"values": {"root_module": {"resources": resources}}}
    )

    def approve(installation: StackSetup, lineage: str = "") -> str:
        return compute_approval(deletion, KEY, make_scope(deletion, {}, installation, lineage))

    installations = [
        StackSetup(),
        StackSetup(StateBackend(workspace="production")),
        StackSetup(StateBackend("s3", {"key": "a"})),
        StackSetup(StateBackend("s3", {"key": "b"})),
        StackSetup(providers={"aws": ["1.0"]}),
        StackSetup(modules={"vpc": "digest"}),
    ]
    assert len({*map(approve, installations), approve(StackSetup(), "other")}) == 7
    writer = StackSetup(StateBackend("s3", {"key": "a", "role_arn": "writer"}))
    assert approve(writer) == approve(installations[2])


def test_reads_provider_locks_and_downloaded_modules(tmp_path: Path) -> None:
    def read(version: str, *checksums: str) -> StackSetup:
        hashes = "".join(f'    "{checksum}",\n' for checksum in checksums)
        lock = f'provider "a/b/c" {{\n  version     = "{version}"\n  hashes = [\n{hashes}  ]\n}}'
        (tmp_path / LOCK_FILE).write_text(lock)
        return read_installation(tmp_path, tmp_path, None, tmp_path)

    write(tmp_path, {})
    first = read("1.0", "h1:linux=", "zh:a")
    assert first.providers == {"a/b/c": ["1.0", "zh:a"]}
    assert read("1.0", "h1:mac=").providers == {"a/b/c": ["1.0", "h1:mac="]}
    write(tmp_path, {"modules/m/.git/index": "differs in each clone"})
    assert read("1.0", "h1:mac=", "zh:a") == first
    write(tmp_path, {"modules/m/main.tf": "a branch has moved"})
    assert read("1.0", "zh:a").modules != first.modules


def test_the_state_of_another_stack_is_copied_but_not_in_the_scope(tmp_path: Path) -> None:
    scopes, state = [], "live/other/terraform.tfstate"
    for serial in "12":
        write(tmp_path, {"live/app/main.tf": 'path = "../other/terraform.tfstate"', state: serial})
        stack = read_stack(tmp_path, "live/app")
        stack.copy_to(tmp_path / serial)
        assert (tmp_path / serial / state).read_text() == serial
        scopes.append(stack.scope)
    assert scopes[0] == scopes[1]
