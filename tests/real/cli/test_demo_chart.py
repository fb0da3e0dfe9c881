"""The demo's chart with the real helm."""

from collections.abc import Callable
from pathlib import Path

from foretell.cli.demo.repository import BASE_TAG, HEAD_TAG, make_repository
from foretell.planning.local import plan_locally
from foretell.planning.options import LocalPlanOptions, PlanObserver
from foretell.system.settings import make_settings


async def test_each_cluster_changes_as_described(
    real_tool: Callable[[str], Path], cache_with_opa: Path, tmp_path: Path
) -> None:
    repository = await make_repository(tmp_path / "shop")
    options = LocalPlanOptions(repository.path / "foretell.yaml", base=BASE_TAG, head=HEAD_TAG)
    settings = make_settings(helm=real_tool("helm4"), cache_dir=cache_with_opa)

    report = await plan_locally(options, settings, PlanObserver(print))

    actions = {}
    problems = set()
    for rollup in report.targets:
        name = rollup.target.resource_name
        manifest = rollup.results[0]
        actions[name] = {change.kind: str(change.action) for change in manifest.resources}
        problems |= {
            (name[:4], item.severity) for item in manifest.findings if item.severity != "note"
        }
    assert problems == {("stag", "fails"), ("prod", "breaks")}
    image = {"Deployment": "modify"}
    scaled = {"HorizontalPodAutoscaler": "add", **image}
    assert actions == {
        "dev-1": image,
        "dev-2": image,
        "dev-pinned": {},
        "staging-eu": {"Service": "modify", **image},
        "staging-us": {"Service": "modify", **image},
        **dict.fromkeys(("prod-ap", "prod-eu-1", "prod-eu-2", "prod-us"), scaled),
    }
