"""With a list, a path that isn't on it gets one calm alert."""

import pytest

from tests.support.everyday.lists import write_inventory
from tests.support.everyday.plans import Shop
from tests.support.everyday.sources import CHART, RED, TEMPLATE, claim

LISTED = {"live/a.yaml": RED} | write_inventory({"live": ["prod"]})


@pytest.mark.parametrize("has_list", [True, False])
async def test_a_fallbacks_finding_is_yellow_and_doesnt_lead(shop: Shop, has_list: bool) -> None:
    files = claim("slow") | (LISTED if has_list else {})

    run = await shop.plan(files, claim("fast"), "--no-validate")

    assert "**Will fail**" in run.comment
    assert ("[!CAUTION]" in run.comment) is not has_list
    assert ("will fail" in run.document["headline"]) is not has_list


async def test_a_fallbacks_finding_that_fails_the_check_leads(shop: Shop) -> None:
    run = await shop.plan(LISTED | CHART, {TEMPLATE: "{{ if }}"}, "--no-validate")

    assert run.code
    assert "[!CAUTION]" in run.comment
    assert "will fail" in run.document["headline"]
