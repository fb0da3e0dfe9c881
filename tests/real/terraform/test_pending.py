"""A plan separates the changes of its pull request from those that the base has pending."""

import json
from dataclasses import dataclass
from pathlib import Path
from subprocess import CalledProcessError

import pytest

from foretell.cli.app import run
from foretell.cli.shared import output as reports
from foretell.cli.shared.options import Output
from foretell.model.status.commit_report import CommitReport
from foretell.terraform.cli_agent import plan_slots
from tests.support.terraform.http_backend import serve_state
from tests.support.terraform.stack_repository import StackRepository
from tests.support.terraform.team import ROOT, backend, resource
from tests.support.terraform.terragrunt_repository import INCLUDE

MARK = "also planned on the base"
BOTH_TOOLS = pytest.mark.parametrize("tool", ["tofu", "terraform"], indirect=True)
ENCRYPTION = """\
terraform {
  encryption {
    key_provider "pbkdf2" "key" {
      passphrase    = "a passphrase that is long enough"
      iterations    = 200000 # the minimum, because each command derives the key
      hash_function = "sha256"
    }
    method "aes_gcm" "main" { keys = key_provider.pbkdf2.key }
    state { method = method.aes_gcm.main }
    plan { method = method.aes_gcm.main }
  }
}
"""


def record(target: str = "main", ttl: int = 60, name: str = "web") -> str:
    return resource(name, f'input = {{ target = "{target}", ttl = {ttl} }}')


@dataclass
class Report:
    """One plan in every format."""

    formats: dict[Output, str]

    @property
    def comment(self) -> str:
        return self.formats[Output.MARKDOWN]

    @property
    def table(self) -> str:
        return self.formats[Output.TABLE]

    @property
    def headline(self) -> str:
        return self.comment.partition("### Foretell: ")[2].partition("\n")[0]

    def list_marks(self) -> dict[str, str]:
        """Return the mark of each change by its name without the type, or "" if it has none."""
        targets = (
            one
            for plan in json.loads(self.formats[Output.JSON])["plans"]
            for one in plan["targets"]
        )
        changes = (one for target in targets for one in (target["diff"] or {}).get("resources", ()))
        return {
            one["name"].removeprefix("terraform_data."): "".join(
                tag for tag in one["tags"] if MARK in tag
            )
            for one in changes
        }


@dataclass
class Dns:
    """The stack `live/dev/dns`. `header` starts its code."""

    shop: StackRepository
    tool: Path
    capture: pytest.CaptureFixture[str]
    header: str

    def write(self, code: str) -> None:
        self.shop.write("live/dev/dns/main.tf", self.header + code)

    def apply_by_hand(self, code: str) -> None:
        self.write(code)
        self.shop.apply(self.tool, "dev", ["dns"])

    def change(self, base: str, head: str) -> None:
        for code in (base, head):
            self.write(code)
            self.shop.commit()

    def plan(self, *options: str) -> Report:
        """Plan once, and print the report in every format."""
        write = reports.write_report
        log: list[str] = []
        formats: dict[Output, str] = {}

        def write_all_formats(report: CommitReport, _: Output) -> None:
            log.extend(self.capture.readouterr())
            for output in Output:
                write(report, output)
                formats[output], errors = self.capture.readouterr()
                log.append(errors)

        self.capture.readouterr()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(reports, "write_report", write_all_formats)
            run(["plan", "--local", *(options or ("--base=HEAD~", "--head=HEAD"))])
        assert list(formats) == list(Output)
        assert "canary" not in "".join((*log, *formats.values(), *self.capture.readouterr()))
        return Report(formats)


@pytest.fixture
def dns(shop: StackRepository, tool: Path, capsys: pytest.CaptureFixture[str]) -> Dns:
    shop.states.mkdir(exist_ok=True)
    shop.write("foretell.yaml", 'discovery: {stacks: {paths: {"live/dev/*": [dev]}}}\n')
    return Dns(shop, tool, capsys, backend(shop.states / "dns"))


def test_undoing_a_hotfix_is_marked_and_does_not_lead_the_headline(dns: Dns) -> None:
    dns.apply_by_hand(record("failover"))
    dns.change(record(), record() + record(name="api"))
    state = (dns.shop.states / "dns").read_bytes()

    report = dns.plan()

    assert report.list_marks() == {"web": MARK, "api": ""}
    assert report.headline == "`terraform_data.api` is added (also pending: 1 to change)"
    for text in (report.comment, report.table):
        assert f"terraform_data.web ({MARK})" in text
        assert "failover" in text
    assert (dns.shop.states / "dns").read_bytes() == state


@pytest.mark.parametrize(
    ("applied", "head", "mark", "headline"),
    [
        (record(), record(ttl=300), "", "`terraform_data.web`"),
        (record("failover"), record("other"), "", "`terraform_data.web`"),
        (
            record("failover"),
            record(ttl=300),
            f"{MARK}: input.target",
            "`terraform_data.web` changes (also pending: part of 1 change)",
        ),
        (record("failover"), record() + "# a\n", MARK, "Only pending changes: 1 to change"),
    ],
    ids=["no hotfix", "another value", "both origins", "only pending"],
)
def test_an_update_is_marked_by_attribute(
    dns: Dns, applied: str, head: str, mark: str, headline: str
) -> None:
    dns.apply_by_hand(applied)
    dns.change(record(), head)
    report = dns.plan()
    assert report.list_marks() == {"web": mark}
    assert report.headline.startswith(headline)


@BOTH_TOOLS
def test_moves_imports_creations_and_outputs_have_an_origin_of_their_own(dns: Dns) -> None:
    def move(old: str, new: str) -> str:
        return f"moved {{\n from = terraform_data.{old}\n to = terraform_data.{new}\n}}\n"

    def adopt(name: str) -> str:
        return resource(name) + f'import {{\n to = terraform_data.{name}\n id = "{name}"\n}}\n'

    dns.apply_by_hand(record("failover") + record(name="a") + record(name="c"))
    code = move("a", "b") + record(name="b") + move("c", "d") + adopt("old")
    code += record(name="merged") + 'output "zone" { value = "a" }\n'
    head = code + move("web", "www") + record(name="www") + record(name="d", ttl=1) + adopt("new")
    dns.change(
        code + record() + record(name="d") + record(name="edited"),
        head + record(name="edited", ttl=1) + 'output "own" { value = 1 }\n',
    )
    assert dns.plan().list_marks() == {
        "www": f"{MARK}: input",
        "b": MARK,
        "d": f"{MARK}: the move",
        "old": MARK,
        "new": "",
        "merged": MARK,
        "edited": f"{MARK}: input.target",
        "zone": MARK,
        "own": "",
    }


def test_marks_have_no_secrets(dns: Dns) -> None:
    def code(first: str, second: str) -> str:
        values = f'{{ canary-key = "canary-{first}", canary-other = "canary-{second}" }}'
        inputs = f'input = {{ users = sensitive({values}), password = {{ a = "canary-{first}" }} }}'
        return resource("web", inputs)

    dns.apply_by_hand(code("hotfix", "old"))
    dns.change(code("base", "old") + resource("gone", 'input = "canary-base"'), code("base", "new"))
    report = dns.plan()
    assert report.list_marks() == {"web": f"{MARK}: input.password and part of input.users"}
    for text in (report.comment, report.table):
        assert "part of input.users" in text


def test_nothing_is_marked_if_the_base_cannot_be_planned(dns: Dns) -> None:
    dns.apply_by_hand(record("failover"))
    dns.change(record() + resource("typo", 'input = tonumber("canary")'), record())
    report = dns.plan()
    assert report.list_marks() == {"web": ""}
    assert "pending" not in report.comment


def test_nothing_is_marked_without_a_change_to_compare(dns: Dns) -> None:
    dns.apply_by_hand(record("failover"))
    dns.change(record(), record())
    assert dns.plan("--base=HEAD").headline.startswith("`terraform_data.web`")
    assert MARK not in dns.plan("--base=HEAD", "--all").comment

    dns.shop.write("README.md", "")
    assert dns.plan("--base=HEAD", "--all").headline == "Only pending changes: 1 to change"


def test_the_base_is_planned_afterward_without_memory_for_two_plans(
    dns: Dns, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(plan_slots, "measure_available_memory", lambda: 0)
    dns.apply_by_hand(record("failover"))
    dns.change(record(), record() + resource("api"))
    assert dns.plan().list_marks() == {"web": MARK, "api": ""}

    dns.change(record(), record("failover"))
    assert dns.plan().headline == "No changes"


@BOTH_TOOLS
def test_a_remote_state_is_only_read(dns: Dns) -> None:
    with serve_state() as server:
        dns.header = f'terraform {{\n backend "http" {{ address = "{server.url}" }}\n}}\n'
        dns.apply_by_hand(record("failover"))
        state = server.state
        dns.change(record(), record() + resource("api"))
        assert dns.plan().list_marks() == {"web": MARK, "api": ""}
        assert server.state is state


def test_an_encrypted_state_and_plan_file(dns: Dns) -> None:
    dns.header += ENCRYPTION
    dns.apply_by_hand(record("failover"))
    dns.change(record(), record() + resource("api"))
    assert dns.plan().list_marks() == {"web": MARK, "api": ""}


@BOTH_TOOLS
def test_the_base_is_planned_in_its_workspace(dns: Dns) -> None:
    dns.header = f'terraform {{\n backend "local" {{ workspace_dir = "{dns.shop.states}" }}\n}}\n'
    listing = '{"live/dev/dns": {environments: [dev], workspace: blue}}'
    dns.shop.write("foretell.yaml", f"discovery: {{stacks: {{paths: {listing}}}}}\n")
    dns.write("")
    dns.shop.run(dns.tool, "dev/dns", "init")
    dns.shop.run(dns.tool, "dev/dns", "workspace", "new", "blue")
    dns.apply_by_hand(record("failover"))
    dns.change(record(), record() + resource("api"))
    assert dns.plan().list_marks() == {"web": MARK, "api": ""}


def test_a_terragrunt_unit(dns: Dns, real_tool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(real_tool("terragrunt").parent), prepend=":")
    dns.apply_by_hand(record("failover"))
    dns.shop.git("clean", "-qfdx", "live")
    dns.header = ""
    dns.shop.write("live/root.hcl", ROOT.replace("STATES", str(dns.shop.states)))
    dns.shop.write("live/dev/dns/terragrunt.hcl", INCLUDE)
    dns.change(record(), record() + resource("api"))
    assert dns.plan().list_marks() == {"web": MARK, "api": ""}


@BOTH_TOOLS
def test_the_new_output_of_an_upstream_is_not_pending(dns: Dns) -> None:
    state = dns.shop.states / "net"
    dns.shop.write("live/dev/net/main.tf", backend(state) + 'output "ttl" { value = 60 }\n')
    dns.shop.apply(dns.tool, "dev", ["net"])
    dns.header += (
        'data "terraform_remote_state" "net" {\n'
        f' backend = "local"\n config = {{ path = "{state}" }}\n}}\n'
    )
    ttl = "data.terraform_remote_state.net.outputs.ttl"
    dns.apply_by_hand(record("failover").replace("60", ttl))
    dns.write(record().replace("60", ttl))
    dns.shop.commit()
    dns.shop.replace("live/dev/net/main.tf", "value = 60", "value = 300")
    dns.shop.commit()
    assert dns.plan().list_marks() == {"web": f"{MARK}: input.target", "ttl": ""}


def test_a_pending_deletion_does_not_lead_the_headline(dns: Dns) -> None:
    dns.apply_by_hand(record() + resource("old"))
    dns.change(record(), record() + resource("api"))
    report = dns.plan()
    assert report.headline == "`terraform_data.api` is added (also pending: 1 to destroy)"
    assert f"`terraform_data.old` ({MARK}" in report.comment


@pytest.mark.parametrize(("others", "place"), [((), ""), (("net",), " in dns")])
def test_a_deletion_names_its_stack_if_there_are_several(
    dns: Dns, others: tuple[str, ...], place: str
) -> None:
    for name in others:
        dns.shop.write(f"live/dev/{name}/main.tf", backend(dns.shop.states / name))
    dns.apply_by_hand(record() + resource("old"))
    dns.change(record() + resource("old"), record())
    report = dns.plan()
    assert report.headline == f"`terraform_data.old` is deleted{place}"
    assert f"Deletes{place}" in report.table


@BOTH_TOOLS
def test_a_revert_after_a_failed_apply_says_that_the_base_fails(dns: Dns) -> None:
    condition = 'condition = self.output == "up"\n error_message = "canary"'
    failing = resource(
        "new", f'input = "down"\nlifecycle {{\n postcondition {{\n{condition}\n}}\n}}'
    )
    with pytest.raises(CalledProcessError):
        dns.apply_by_hand(record() + failing)
    dns.change(record() + failing, record())
    assert "the base has no plan, because planning it fails" in dns.plan().comment
