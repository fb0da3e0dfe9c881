"""Only secrets are masked in the runtime's error messages."""

import pytest

from foretell.terraform.execution.masking import Masker
from foretell.terraform.plan.redaction import MaskingRules
from tests.support.terraform.plan_samples import SECRET, change, plan


@pytest.mark.parametrize(
    ("name", "value", "printed", "expected"),
    [
        ("DB_PASS", "1234", "1234", "(sensitive)"),
        ("DB_PASS", "123", "123", "123"),
        ("DB_PASS", "latin-\udce4-42", "latin-\ufffd-42", "(sensitive)"),
        ("REGION", "eu-west-1", "eu-west-1", "eu-west-1"),
        ("OTHER", "sixteen-letters!", "sixteen-letters!", "(sensitive)"),
        ("SESSION", 'a"b<c-42', r"a\"b\u003cc-42", "(sensitive)"),
        ("CERT", f"first\n{SECRET}\nlast", SECRET, "(sensitive)"),
        ("AUTH", "correct horse battery", "correct horse\nbattery", "(sensitive)"),
    ],
)
def test_masks_values_of_the_environment(
    name: str, value: str, printed: str, expected: str
) -> None:
    assert Masker({name: value}).mask_errors(f"got {printed} here") == f"got {expected} here"


def test_masks_sensitive_values_of_the_plan_and_of_data_sources() -> None:
    source = {"mode": "data", "values": {"v": "pear"}, "sensitive_values": {"v": True}}
    state = {"values": {"root_module": {"child_modules": [{"resources": [source]}]}}}
    nested = {"v": ["plum", "kiwi"]}
    changes = (
        change("a.b", "no-op", nested, nested, before_sensitive={"v": [True, False]}),
        change("a.c", "create", None, {"v": ["lime", 4711, ""]}, after_sensitive=True),
    )
    masker = Masker({})
    masker.add_plan(plan(*changes, prior_state=state))
    assert masker.mask_errors("pear plum lime kiwi 4711") == "(sensitive) " * 3 + "kiwi 4711"


def test_secrets_in_an_address_are_masked_but_common_words_are_not() -> None:
    masker = Masker({}, MaskingRules(secrets=frozenset({SECRET, "role"})))
    assert masker.mask_address(f'module.role.a.b["{SECRET}"]') == 'module.role.a.b["(sensitive)"]'


@pytest.mark.parametrize(
    ("text", "printed"),
    [
        ('name = ["x", "pear"]', "pear"),
        (r'{"name": "p\u00e4\"r"}', 'pä"r'),
        ('name = "pe$${ar"', "pe${ar"),
        ("name = <<-END\n  pear\n  plum\n  END\n", "pear\nplum"),
    ],
)
def test_masks_values_of_an_input_file(text: str, printed: str) -> None:
    masker = Masker({})
    masker.add_input_file(text)
    assert masker.mask_errors(f"bad name {printed} here") == "bad name (sensitive) here"
