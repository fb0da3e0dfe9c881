from foretell.model.finding import Finding, Severity
from tests.unit.kubernetes.findings.objects import find, make


def test_update_of_an_immutable_field_fails() -> None:
    before, after = (make("v1/Secret", "tls", type=name) for name in ("Opaque", "example.com/a"))
    message = "Secret/tls: `type` is immutable"
    assert find([before], [after]) == (
        Finding(Severity.FAILS, "immutable-field", "Secret/app/tls", "type", message),
    )
