"""Small plans in the format of `terraform show -json`, and all their outputs."""

import json
from pathlib import Path
from typing import Any

from foretell.model.digest import Key
from foretell.terraform.plan.compare import compare
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.redaction import collect_secrets, redact
from foretell.terraform.plan.report import make_summary
from foretell.terraform.plan.result import PlanResult, make_plan_result
from foretell.terraform.plan.verdict import classify_plan
from foretell.text.exact_json import dumps

SECRET = "Canary-77-of-the-mine"
KEY = b"k" * 32
REAL_PLANS = sorted((Path(__file__).parent / "real_plans").glob("*.json"))


def change(address: str, actions: str, before: Any = None, after: Any = None, **fields: Any) -> Any:
    """Return an entry of `resource_changes`. Join several actions with "+": "delete+create"."""
    kind, _, name = address.partition("[")[0].rpartition(".")
    outer = {
        key: fields.pop(key)
        for key in ("previous_address", "deposed", "action_reason", "mode", "index")
        if key in fields
    }
    return {
        "address": address,
        "mode": "managed",
        "type": kind.rpartition(".")[2],
        "name": name,
        **outer,
        "change": {
            "actions": actions.split("+") if actions else [],
            "before": before,
            "after": after,
            "after_unknown": {},
            "before_sensitive": {},
            "after_sensitive": {},
            **fields,
        },
    }


def output(actions: str, before: Any = None, after: Any = None, **fields: Any) -> Any:
    return {"actions": [actions], "before": before, "after": after, **fields}


def document(*changes: Any, outputs: Any = None, **fields: Any) -> dict[str, Any]:
    return {
        "format_version": "1.2",
        "terraform_version": "1.11.4",
        "planned_values": {"root_module": {}},
        "resource_changes": list(changes),
        "output_changes": outputs or {},
        "configuration": {"root_module": {}},
        **fields,
    }


def plan(*changes: Any, outputs: Any = None, **fields: Any) -> ParsedPlan:
    return parse(json.dumps(document(*changes, outputs=outputs, **fields)))


def load_real_plan(name: str) -> ParsedPlan:
    return parse((Path(__file__).parent / "real_plans" / f"{name}.json").read_bytes())


def render_all_outputs(parsed: ParsedPlan) -> str:
    """Join all outputs of a plan: text, JSON, policy input, hash, repr and comparison."""
    redacted, secrets = redact(parsed), collect_secrets(parsed)
    verdict = classify_plan(redacted)
    result = make_plan_result(parsed, key=Key(KEY, "id"))
    other = parse(dumps({**parsed.document, "resource_changes": [], "output_changes": {}}))
    return "\n".join(
        [
            repr((parsed, redacted, secrets, result, verdict, parsed.changes, parsed.drift)),
            dumps(redacted.document),
            dumps(make_summary(redacted, verdict)),
            *list_result_texts(result),
            *map(str, compare(parsed, other)),
        ]
    )


def list_result_texts(result: PlanResult) -> list[str]:
    kind_result = result.result
    parts = [
        kind_result.current,
        kind_result.proposed,
        kind_result.diff or "",
        kind_result.content_hash,
    ]
    for item in kind_result.resources:
        parts += [item.kind, item.name, item.before, item.after, item.diff, *item.tags]
    return parts
