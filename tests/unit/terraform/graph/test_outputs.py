"""The secrets that a stack reads from the outputs of another."""

from foretell.secrets.names import SecretNames
from foretell.terraform.graph.interface import StackInterface
from foretell.terraform.graph.outputs import DeclaredOutputs, add_read_outputs
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.redaction import MaskingRules
from foretell.terraform.plan.stack_result import ReadOutput


def test_a_configured_name_marks_a_field_of_an_output_as_secret() -> None:
    plan = parse({"format_version": "1.2", "planned_values": {}, "resource_changes": []})
    output = ReadOutput("db", "login", {"username": "canary-harbor"})
    declared = DeclaredOutputs(upstreams=(StackInterface(sensitive=frozenset({"login"})),))

    def find(*names: str) -> frozenset[str]:
        rules = MaskingRules(names=SecretNames(names))
        return add_read_outputs(rules, plan, declared, [output]).secrets

    assert "canary-harbor" in find("username") - find()
