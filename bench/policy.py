"""Compare the evaluation of ten rules on 200 manifests with OPA alone.

The baseline is `opa eval` with all rules and JSON text as input. Foretell's time also includes
encoding, limits, rule isolation and verdicts. The two alternate, so that other load affects both
equally.
"""

import asyncio
import json
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from bench import Line
from foretell.model.verdict import Rule
from foretell.policy.opa import Opa
from foretell.system.settings import read_settings
from foretell.system.toolchain import OPA, Toolchain

ROUNDS = 20
MANIFESTS = 200
EXAMPLES = Path(__file__).parents[1] / "examples" / "policies"
NAMES = (
    "allowed_registries",
    "change_window",
    "limits_set",
    "no_database_replacement",
    "no_deletes_in_production",
    "no_latest_tag",
    "no_public_load_balancer",
    "no_secrets_in_config_maps",
    "replica_bounds",
    "required_labels",
)


def run() -> Iterator[Line]:
    """Yield the ratio of the time per evaluation."""
    document = _make_document()
    rules = [Rule("bench", name, (EXAMPLES / f"{name}.rego").read_text()) for name in NAMES]
    ours, baseline = asyncio.run(_measure(rules, document))
    note = (
        f"ours {1000 * ours:.0f} ms, OPA alone {1000 * baseline:.0f} ms: {len(rules)} rules on "
        f"{MANIFESTS} manifests, {len(json.dumps(document)) / 1000:.0f} kB"
    )
    yield Line("policy.evaluate", ours / baseline, 1.5, note)


async def _measure(rules: list[Rule], document: dict[str, Any]) -> tuple[float, float]:
    """Return the fastest evaluation of each, in seconds."""
    toolchain = Toolchain(read_settings())
    opa, command = Opa(toolchain), _make_command(await toolchain.find(OPA), rules)
    stdin = json.dumps(document).encode()
    await opa.evaluate(rules, document)
    ours, baseline = [], []
    for _ in range(ROUNDS):
        began = time.perf_counter()
        subprocess.run(command, cwd=EXAMPLES, input=stdin, capture_output=True, check=True)
        baseline.append(time.perf_counter() - began)
        began = time.perf_counter()
        await opa.evaluate(rules, document)
        ours.append(time.perf_counter() - began)
    return min(ours), min(baseline)


def _make_command(tool: Path, rules: list[Rule]) -> list[str]:
    packages = [rule.rego.partition("package ")[2].split()[0] for rule in rules]
    sets = [
        f"[x | x := data.{package}.{name}]" for package in packages for name in ("deny", "warn")
    ]
    files = [f"--data={rule.name}.rego" for rule in rules]
    return [str(tool), "eval", "--stdin-input", *files, f"[{', '.join(sets)}]"]


def _make_document() -> dict[str, Any]:
    manifests = [_make_manifest(number) for number in range(MANIFESTS)]
    return {
        "manifest": {
            "current": manifests,
            "proposed": manifests,
            "has_changes": True,
            "changes": [
                {"kind": "Deployment", "name": f"app-{n}", "namespace": "shop", "action": "modify"}
                for n in range(20)
            ],
        },
        "agent_type": "helm",
        "deployment": {"slug": "shop"},
        "environment": {"name": "production"},
        "resource": {"identifier": "eu-1", "metadata": {}},
        "proposed_version": {"tag": "v2"},
        "current_version": None,
    }


def _make_manifest(number: int) -> dict[str, Any]:
    container = {
        "name": "main",
        "image": f"registry.example/shop/app:{number}",
        "args": ["--port=8080", f"--shard={number}"],
        "env": [{"name": f"OPTION_{n}", "value": "x" * 20} for n in range(8)],
        "resources": {"limits": {"memory": "1Gi"}, "requests": {"cpu": "100m"}},
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {
            "name": f"app-{number}",
            "namespace": "shop",
            "labels": {"app.kubernetes.io/name": "shop", "team": "web"},
        },
        "spec": {"replicas": 3, "template": {"spec": {"containers": [container]}}},
    }
