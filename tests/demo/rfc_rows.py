"""Compare a plan's targets with the rows that RFC 0004 prints."""

from typing import Any


def list_rows(plan: dict[str, Any]) -> list[tuple[Any, ...]]:
    """Return the environment, resource, `hasChanges` and changed objects of each target."""
    rows = []
    for target in plan["targets"]:
        changes = target["diff"] and [
            (change["kind"], change["namespace"], change["name"], change["action"])
            for change in target["diff"]["resources"]
        ]
        rows.append(
            (target["environmentName"], target["resourceName"], target["hasChanges"], changes)
        )
    return rows


def assert_argo_cd_example(plan: dict[str, Any], comment: str) -> None:
    """Assert that only the first cluster of each environment gets the RFC's image bump."""
    assert [target["affected"] for target in plan["targets"]] == [True] * 20

    modified = [("Deployment", "payments", "payment-api", "modify")]
    rows: list[tuple[Any, ...]] = []
    table = []
    for environment in ("dev", "production", "qa", "staging"):
        rows.append((environment, f"{environment}-1", True, modified))
        table.append(f"| {environment} | {environment}-1 | 1 modified | `Deployment/payment-api` |")
        for number in range(2, 6):
            rows.append((environment, f"{environment}-{number}", False, None))
            table.append(f"| {environment} | {environment}-{number} | No changes | — |")

    assert list_rows(plan) == rows, plan["targets"]
    assert " ".join(table) in " ".join(comment.split()), comment
    assert "**Summary:** 4 of 20 targets affected (1 resource modified)" in comment, comment
    assert plan["summary"]["resourceChanges"]["modify"] == 4
    assert [len(group["targets"]) for group in plan["changeGroups"]] == [4, 16]
    clusters = "dev-1, qa-1, staging-1 and production-1"
    assert plan["headline"] == f"Image `payments` v1.2.3 → v1.2.4 on {clusters}", plan["headline"]
    assert plan["images"] == ["payments v1.2.3 → v1.2.4"]
