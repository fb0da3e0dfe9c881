"""The secrets that a stack reads from the outputs of another."""

from foretell.secrets.names import SecretNames
from foretell.terraform.graph.outputs import find_read_secrets
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.redaction import MaskingRules
from foretell.terraform.plan.stack_result import ReadOutput


def test_a_configured_name_marks_a_field_of_an_output_as_secret() -> None:
    plan = parse({"format_version": "1.2", "planned_values": {}, "resource_changes": []})
    output = ReadOutput("db", "login", {"username": "canary-harbor7"})

    def find(*names: str) -> frozenset[str]:
        return find_read_secrets(plan, ["login"], [output], MaskingRules(names=SecretNames(names)))

    assert "canary-harbor7" in find("username") - find()
