"""A UUID is one token, whichever digits it has."""

import random
import uuid

import pytest

from foretell.secrets.masking import Secrets


def make_uuids(seed: int) -> list[str]:
    generator = random.Random(seed)
    uuids = [str(uuid.UUID(bytes=generator.randbytes(16))) for _ in range(200)]
    return [*uuids[:100], *map(str.upper, uuids[100:]), f"12345678-1234-4234-8234-{seed:012}"]


@pytest.mark.parametrize(
    "template",
    [
        "seat UUID",
        "listen 80\nseat UUID\n",
        "listen 80\n<seat>idUUIDa</seat>\n",
        "v1|UUID|eu",
        "port=80\nrun=seat UUID\n",
        "port: 80\nname: production-seat-UUID\n",
        "port: 80 # seat UUID\n",
        '{"UUID": "admin"}',
        "https://hooks.example.com/in/id-UUID/send",
    ],
)
def test_a_uuid_in_secret_text_is_masked_whole(template: str) -> None:
    canaries = make_uuids(1)
    secrets = Secrets()
    for canary in canaries:
        secrets.collect(template.replace("UUID", canary), True)

    for canary, public in zip(canaries, make_uuids(2), strict=True):
        masked = secrets.mask_value(f"use {canary} or {canary.swapcase()}, not {public}")
        assert masked == f"use *** or ***, not {public}"


def test_the_uuid_of_an_account_stays_readable() -> None:
    tenant = make_uuids(1)[0]
    secrets = Secrets()
    secrets.collect(f"tenant_id: {tenant}\nscope: /subscriptions/{tenant}/a\n", True)

    assert secrets.mask_value(tenant) == tenant
