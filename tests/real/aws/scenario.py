"""A pull request for `shop.tf` goes through Gitea to moto, with the real AWS provider.

Run it with `make test-aws`. With FORETELL_WRITE_GOLDEN=1, it records the plan for the unit tests.
"""

import json
import os
import re
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.real.aws.providers import format_requirements, install_providers
from tests.support.forges.apply_workflow import WORKFLOW, start
from tests.support.forges.gitea_server import REVIEWER, Gitea
from tests.support.git import write_files
from tests.support.paths import ROOT
from tests.support.terraform.plan_text import list_missing

SHOP = (Path(__file__).parent / "shop.tf").read_text()
RECORDING = ROOT / "tests/unit/terraform/plan/aws_plan.json"
MOTO = Path(sys.prefix, "moto/bin/moto_server")
PROVIDERS = ("aws", "archive")
SETUP = f"""\
{format_requirements(PROVIDERS)}
terraform {{
  backend "s3" {{}}
}}
provider "aws" {{
  s3_use_path_style = true
}}
"""
FUNCTION = {"resize/main.py": "def handle(event, context):\n    return 1\n"}
BACKEND = 'bucket = "states"\nkey = "shop"\nuse_path_style = true\nuse_lockfile = true\n'
HARMLESS_EDITS = {
    '"Workers"': '"Jobs"',
    "10.22.0.0/16": "0.0.0.0/0",
    "block_public_policy     = true": "block_public_policy     = false",
    "s3:GetObject": "s3:*",
    "web:1.0": "web:1.1",
    '"aws_s3_bucket" "logs"': '"aws_s3_bucket" "audit"',
    "delay_seconds = 5": "delay_seconds = 7",
    '["sqs:ReceiveMessage"]': '["sqs:ReceiveMessage", "sqs:DeleteMessage", "kms:*"]',
}
FAILING_EDITS = {
    '"Web servers"': '"Web"',
    "storage_encrypted   = false": "storage_encrypted   = true",
    '"cart"': '"id"',
    '"reader"': '"analyst"',
}
ERRORS = {
    "aws_security_group.web": "InvalidGroup.Duplicate",
    "aws_iam_role.jobs": "EntityAlreadyExists",
    "aws_db_instance.orders": "Cannot delete protected",
    "aws_db_instance.reports": "final_snapshot_identifier is required",
    "aws_dynamodb_table.carts": "DeletionProtectionEnabled",
}


@pytest.fixture
def aws() -> Iterator[dict[str, str]]:
    """Start moto with a bucket for the state, and yield Terraform's variables."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    url, quiet = f"http://127.0.0.1:{port}", subprocess.DEVNULL
    with subprocess.Popen([MOTO, "-p", str(port)], stdout=quiet, stderr=quiet) as moto:
        try:
            with httpx.Client(transport=httpx.HTTPTransport(retries=8), timeout=60) as client:
                client.put(f"{url}/states").raise_for_status()
            yield {
                **dict.fromkeys(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), "Qx7mocked4Key"),
                "AWS_REGION": "us-east-1",
                "AWS_ENDPOINT_URL": url,
                # The provider reads a bucket's tags from a host that doesn't resolve.
                "AWS_ENDPOINT_URL_S3_CONTROL": "http://s3-control.test",
                "HTTP_PROXY": url,
            }
        finally:
            moto.terminate()


def edit(text: str, edits: dict[str, str]) -> str:
    for old, new in edits.items():
        assert old in text
        text = text.replace(old, new)
    return text


def find_block(kind: str, name: str) -> str:
    return str(re.findall(rf'(?ms)^resource "{kind}" "{name}".*?^}}\n', SHOP)[0])


def trim(value: Any) -> Any:
    """Remove the empty attributes, which are most of a plan."""
    if isinstance(value, list):
        return list(map(trim, value))
    if not isinstance(value, dict):
        return value
    items = {key: trim(item) for key, item in value.items()}
    return {key: item for key, item in items.items() if item not in (None, "", [], {})}


def record(plan: dict[str, Any]) -> None:
    blocks = [
        {key: block[key] for key in ("address", "provider_config_key")}
        for block in plan["configuration"]["root_module"]["resources"]
    ]
    kept = {key: plan[key] for key in ("format_version", "terraform_version", "resource_changes")}
    kept["configuration"] = {"root_module": {"resources": blocks}}
    RECORDING.write_text(json.dumps(trim(kept), separators=(",", ":")) + "\n")


def test_what_will_fail_fails_and_the_corrected_change_is_applied(  # noqa: PLR0915 - one story
    aws: dict[str, str],
    gitea: Gitea,
    real_tool: Callable[[str], Path],
    cache_with_opa: Path,
    tmp_path: Path,
) -> None:
    tool, directory = real_tool("tofu"), tmp_path / "by-hand"
    variables = aws | {"TF_CLI_CONFIG_FILE": str(install_providers(PROVIDERS))}

    def terraform(*arguments: str, code: int = 0) -> str:
        env = variables | {"PATH": os.environ["PATH"], "HOME": str(tmp_path)}
        command = [str(tool), *arguments]
        done = subprocess.run(command, cwd=directory, env=env, capture_output=True, text=True)
        print(done.stderr)
        assert done.returncode == code
        return done.stderr if code else done.stdout

    stack = {"shop.tf": SHOP, "setup.tf": SETUP, "prod.s3.tfbackend": BACKEND, **FUNCTION}
    write_files(directory, stack)
    (directory / "resize/main.py").chmod(0o644)
    terraform("init", "-backend-config=prod.s3.tfbackend")
    terraform("apply", "-auto-approve")
    config = {"bin": str(tool), "env": list(variables)}
    override = {"plan": {"enabled": True}, "jobAgentConfig": config}
    files = {f"shop/{name}": text for name, text in stack.items()}
    files["foretell.yaml"] = json.dumps({"discovery": {"overrides": {"agent:terraform": override}}})
    repository = gitea.create_repository(tmp_path, files | {".gitea/workflows/plan.yml": WORKFLOW})
    repository.add_writer(REVIEWER)
    repository.take_job()  # of the first commit

    def run_job(*arguments: str) -> int:
        job = repository.take_job()
        job.check_out("0")
        job.variables.update(variables, NO_PROXY="127.0.0.1,localhost")
        with start(job, cache_with_opa, *arguments) as process:
            print(process.communicate()[0])
        return process.returncode

    harmless = edit(SHOP, HARMLESS_EDITS)
    failing = edit(harmless, FAILING_EDITS | {find_block("aws_s3_bucket", "invoices"): ""})
    failing += find_block("aws_iam_role", "web").replace('role" "web"', 'role" "jobs"')
    pull = repository.open_pull_request({"shop/shop.tf": failing})
    assert run_job("plan", "--local", "--comment") == 3
    [comment] = (item["body"] for item in pull.list_comments())
    print(comment)
    assert "canary" not in comment
    assert "(lost-prevent-destroy" in comment
    assert set(re.findall(r"\*\*Will fail\*\*.*?`(.+?)`", comment)) == ERRORS.keys()
    assert "aws_lambda_function" not in comment.replace("\\", "")  # its zip file is the same

    write_files(directory, {"shop.tf": failing})
    assert list_missing(terraform("plan", "-no-color"), comment) == []
    if os.environ.get("FORETELL_WRITE_GOLDEN"):
        terraform("plan", "-out=plan")
        record(json.loads(terraform("show", "-json", "plan")))
    for address, error in ERRORS.items():
        assert error in terraform(
            "apply", "-auto-approve", "-no-color", f"-target={address}", code=1
        )

    moved = re.findall(r"(?s)moved \{.*?\}", comment)[0].replace(">", "")
    function = FUNCTION["resize/main.py"].replace("1", "2")
    corrected = {"shop/shop.tf": f"{harmless}\n{moved}\n", "shop/resize/main.py": function}
    repository.push("feature", corrected)
    assert run_job("plan", "--local", "--comment") == 0
    pull.approve(REVIEWER)
    assert pull.merge() == ""
    assert run_job("apply") == 0
    assert "1 stack: 1 applied" in pull.list_comments()[-1]["body"]

    # A plan in a checkout builds the same zip file as the one that Foretell has uploaded.
    write_files(directory, {name.removeprefix("shop/"): text for name, text in corrected.items()})
    terraform("plan", "-detailed-exitcode", "-target=aws_lambda_function.resize")
