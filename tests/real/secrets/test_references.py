"""A reviewer sees which key a workload reads, but no part of a token."""

import json

from tests.support.canary import assert_absent
from tests.support.everyday.outputs import print_all_formats
from tests.support.everyday.plans import Shop

TOKEN = f"ghs_123456_eyJ{'a1' * 9}.eyJ{'-canary' * 40}.{'canary_' * 12}-"


def write_objects(key: str, levels: str, token: str) -> dict[str, str]:
    variables = [
        {"name": "MAIL", "valueFrom": {"secretKeyRef": {"name": "mail", "key": key}}},
        {"name": "LEVELS", "value": levels},
    ]
    container = {"name": "web", "image": "web:1.0", "env": variables, "args": [token]}
    specs = {
        ("v1", "Pod"): {"containers": [container]},
        ("external-secrets.io/v1", "ExternalSecret"): {
            "data": [{"secretKey": key, "remoteRef": {"key": f"Prod--{key}"}}]
        },
    }
    objects = [
        {"apiVersion": version, "kind": kind, "metadata": {"name": "mail"}, "spec": spec}
        for (version, kind), spec in specs.items()
    ]
    return {
        "overlays/prod/kustomization.yaml": "resources: [mail.yaml]\n",
        "overlays/prod/mail.yaml": "\n---\n".join(map(json.dumps, objects)),
    }


async def test_references_and_log_levels_are_readable_beside_a_token(shop: Shop) -> None:
    base = write_objects("Mailer--OldToken", "cache:warn", "none")
    head = write_objects("Mailer--ApiToken", "cache:warn,jwt:warn", TOKEN)

    run = await shop.plan(base, head, "--no-validate")

    assert_absent("canary", run.text + await print_all_formats(shop, exit_code=run.code))
    assert "cache:warn,jwt:warn" in run.comment
    for field in (" key: ", "secretKey: ", " key: Prod--"):
        assert f"{field}Mailer--ApiToken" in run.comment
