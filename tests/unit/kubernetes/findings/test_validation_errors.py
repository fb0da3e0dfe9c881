"""The API server's errors can echo a whole object, whose values must be dropped."""

import json

import pytest

from foretell.kubernetes.findings.validation.dry_run import StepErrors
from foretell.kubernetes.findings.validation.errors import list_problems


@pytest.mark.parametrize("detail", ["", "field is immutable"])
def test_a_value_in_go_syntax_is_dropped_whatever_its_strings_contain(detail: str) -> None:
    value = 'map[string]string{"note":"(prod): canary-51c7"}'
    message = ": ".join(filter(None, ["Invalid value", value, detail]))
    status = json.dumps({"details": {"causes": [{"field": "spec.a", "message": message}]}})

    (problem,) = list_problems(StepErrors(server_side=status, client_side=status))

    assert (problem.value, problem.detail) == ("", detail)
