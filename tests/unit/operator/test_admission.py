import pytest

from foretell.operator.decisions.admission import validate_admission
from tests.support.operator.admission_cases import MANAGER, WEBHOOK_CASES, plan


@pytest.mark.parametrize(
    ("old", "new", "user", "fields"), WEBHOOK_CASES.values(), ids=WEBHOOK_CASES
)
def test_refused_fields(old, new, user, fields):
    assert [violation.field for violation in validate_admission(old, new, user, MANAGER)] == fields


@pytest.mark.parametrize("user", [MANAGER, ""])
def test_nobody_is_the_manager_if_its_name_is_unknown(user):
    assert validate_admission(None, plan("Approved", "alice"), user, "")
    assert validate_admission(plan(), plan("Applied"), user, "")


def test_a_missing_approver_is_required_and_a_wrong_one_forbidden():
    assert validate_admission(plan(), plan(approved=True), "bob", MANAGER)[0].type == "Required"
    assert validate_admission(plan(), plan(by="alice"), "bob", MANAGER)[0].type == "Forbidden"
