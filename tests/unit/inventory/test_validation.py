"""Error messages suggest a similar key."""

import pytest
from pydantic import BaseModel, ConfigDict, ValidationError

from foretell.inventory.validation import describe_field_errors


class Version(BaseModel):
    model_config = ConfigDict(extra="forbid")

    tag: str = ""
    metadata: str = ""
    resource_selector: str = ""


@pytest.mark.parametrize(
    ("typo", "expected"),
    [("tga", "tag"), ("metdata", "metadata"), ("selector", "resource_selector")],
)
def test_suggestions_prefer_whole_words(typo: str, expected: str) -> None:
    with pytest.raises(ValidationError) as error:
        Version.model_validate({typo: ""})
    (field_error,) = describe_field_errors(error.value, Version)
    assert field_error.message == f"unknown key; did you mean {expected!r}?"
