"""Errors that `foretell inventory validate` finds with the help of other tools."""

from pathlib import Path

import pytest

from foretell.cli.app import run

INVENTORY = """\
ignore:
  - jq: [.metadata.labels]
deployments:
  - name: Web
    plan:
      ignore:
        - kind: Deployment
          jq:
            - .spec.replicas
            - %s
"""


@pytest.mark.slow
def test_an_invalid_jq_expression_is_named_with_file_line_and_field(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "foretell.yaml"
    path.write_text(INVENTORY % "'.spec['")
    assert run(["inventory", "validate", str(path)]) == 1
    stderr = capsys.readouterr().err
    assert (
        "foretell.yaml:10: deployments[0].plan.ignore[0].jq[1]: not a jq path expression" in stderr
    )
    path.write_text(INVENTORY % ".spec.template")
    assert run(["inventory", "validate", str(path)]) == 0
