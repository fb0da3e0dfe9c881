"""The generated pages are up to date."""

import pytest

from tools.docs.reference import (
    DIRECTORY,
    PAGES,
    PLAN_SCHEMA,
    POLICY_INPUT_SCHEMA,
    generate_page,
    generate_plan_schema,
    generate_policy_input_schema,
)


@pytest.mark.parametrize("name", PAGES)
def test_the_page_matches_the_code(name: str) -> None:
    assert (DIRECTORY / name).read_text() == generate_page(name), "run `make reference`"


def test_the_schema_of_plans_matches_the_code() -> None:
    assert PLAN_SCHEMA.read_text() == generate_plan_schema(), "run `make reference`"


def test_the_schema_of_the_policy_input_matches_the_code() -> None:
    assert POLICY_INPUT_SCHEMA.read_text() == generate_policy_input_schema(), "run `make reference`"
