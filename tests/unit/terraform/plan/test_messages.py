"""The strings of secret origins in Terraform's and Terragrunt's errors."""

import textwrap

import pytest

from foretell.terraform.execution.masking import Masker
from foretell.terraform.plan.messages import mask_message
from foretell.terraform.plan.origins import SecretOrigins
from foretell.terraform.plan.redaction import MaskingRules
from tests.support.terraform.plan_samples import change, plan

ORIGINS = SecretOrigins(exist=True)
FAILED_CALL = """\
Error: Invalid function argument

  on live/db/{file} line 28, in locals:
  28:   seat = file(local.vault.seat)

Invalid value for "path" parameter: no file exists at quiet harbor
lantern; this function works only with files.

Error: Unsuitable value type
"""


@pytest.mark.parametrize("secret", ["quiet harbor lantern", "swordfish", "Sommer2026!"])
@pytest.mark.parametrize("indent", ["", "  "])
def test_a_string_is_masked_in_a_wrapped_sentence(secret: str, indent: str) -> None:
    text = textwrap.fill(f'cannot convert "{secret}" to number', 28, subsequent_indent=indent)

    masked = mask_message(text, MaskingRules(origins=ORIGINS.add_values(secret)))

    assert masked.split() == ["cannot", "convert", '"***"', "to", "number"]


def test_an_old_string_is_masked_in_the_wrapped_error_of_an_apply() -> None:
    masker = Masker({})
    masker.add_origins(ORIGINS)
    masker.add_plan(plan(change("app.web", "delete", {"seat": "quiet harbor lantern"})))

    assert masker.mask_errors("Error: no quiet harbor\nlantern") == "no (sensitive)"


@pytest.mark.parametrize(
    ("file", "has_origin", "is_masked"),
    [("terragrunt.hcl", True, True), ("terragrunt.hcl", False, False), ("main.tf", True, False)],
)
def test_an_argument_that_terragrunt_may_have_decrypted_is_masked(
    file: str, has_origin: bool, is_masked: bool
) -> None:
    rules = MaskingRules(origins=SecretOrigins(exist=has_origin))

    masked = mask_message(FAILED_CALL.format(file=file), rules)

    assert ["harbor" in masked, "lantern" in masked] == [not is_masked] * 2
    assert "line 28" in masked
    assert "Unsuitable value type" in masked
