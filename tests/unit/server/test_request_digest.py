from foretell.model.plan import PlanRequest
from foretell.server.steps.submit import _digest_body


def test_the_digest_of_a_request_stays_the_same() -> None:
    """It's stored with an idempotency key, so a retry after an upgrade must get the same one."""
    expected = "body1:a58660d0c02e9164cc644da29c24c1b71cdba4efc8c3c65f5d15e63b004b75b7"
    assert _digest_body(PlanRequest("1.0")) == expected
