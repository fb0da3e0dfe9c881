"""The directories of a Job's pod, in which tests run `foretell runner`."""

import base64
import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from foretell.cli.app import run
from foretell.terraform.execution.result import MAX_BYTES, RunResult, parse_result
from tests.support.terraform.plan_samples import KEY, SECRET

VALUE = "Ordinary-value-55"
"""An input that isn't sensitive. The runner doesn't report it either."""


def assert_no_secret(text: str) -> None:
    for secret in (SECRET, base64.b64encode(SECRET.encode()).decode(), KEY.decode()):
        assert secret not in text


class FakePod:
    """A module, a root module that calls it, and a state that outlives each run."""

    def __init__(self, directory: Path, tool: Path, capture: pytest.CaptureFixture[str]) -> None:
        self.directory, self.tool, self._capture = directory, tool, capture
        self.state, self.log = directory / "state", ""
        for name in ("module", "config"):
            (directory / name).mkdir()
        (directory / "plan-key-file").write_bytes(KEY)
        self.write_module("")
        self.write_root()
        self.write_inputs()

    def write_module(self, text: str) -> None:
        (self.directory / "module/main.tf").write_text(
            f"variable word {{}}\nvariable size {{}}\n{text}"
        )

    def write_root(self, backend: Any = None, **blocks: Any) -> None:
        role = {"source": "../../module", "word": "${var.word}", "size": "${var.size}"}
        root = {
            "terraform": {"backend": backend or {"local": {"path": str(self.state)}}},
            "variable": {"word": {"sensitive": True}, "size": {}},
            "module": {"role": role},
        }
        (self.directory / "config/main.tf.json").write_text(json.dumps(root | blocks))

    def write_inputs(self, **inputs: Any) -> None:
        values = {"word": SECRET, "size": VALUE} | inputs
        (self.directory / "config/terraform.tfvars.json").write_text(json.dumps(values))

    def run(self, op: str, *flags: str) -> RunResult:
        """Run the command. Check its exit code, and search all its outputs for values."""
        shutil.rmtree(self.directory / "workdir", ignore_errors=True)
        names = "module", "config", "providers", "workdir", "plan-key-file", "result"
        paths = [f"--{name}={self.directory / name}" for name in names]
        code = run(["runner", f"--op={op}", f"--bin={self.tool}", *paths, *flags])
        self.log = "".join(self._capture.readouterr())
        message = (self.directory / "result").read_text()
        files = [file for file in self.directory.glob("workdir/**/*") if file.is_file()]
        assert not [file for file in files if file.suffix == ".tfplan"]
        inputs_and_state = "terraform.tfvars.json", "errored.tfstate"
        texts = [file.read_text() for file in files if file.name not in inputs_and_state]
        for text in (message, self.log, *texts):
            assert_no_secret(text)
            assert VALUE not in text
        assert len(message.encode()) <= MAX_BYTES
        result = parse_result(message)
        assert code == (1 if result.error else 0), self.log
        return result


def list_steps(result: RunResult) -> str:
    return " ".join(step.name for step in result.steps)


def get_error_kind_and_step(result: RunResult) -> tuple[str, str | None] | None:
    return (result.error.kind, result.error.step) if result.error else None
