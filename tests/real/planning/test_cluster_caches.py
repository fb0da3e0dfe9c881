"""A later round or plan never gets the cached render or cluster walk of an earlier one."""

from pathlib import Path

import pytest

from foretell.frozen import replace
from foretell.kubernetes.source_agents.directory_agent import DirectoryAgent
from foretell.model.inputs.context import Revisions
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.hints import ListedPath, RoundHints
from foretell.model.plan import PlanId, WorkspaceId
from foretell.testing.agents import plan_until_done
from tests.support.everyday.lists import (
    list_changes,
    write_deployment,
    write_inventory,
    write_manifest,
)
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.git import Files, write_files
from tests.support.kubernetes.gitops import Planner

READER = write_deployment(envFrom=[{"configMapRef": {"name": "settings"}}])
SETTINGS = write_manifest("v1", "ConfigMap", "settings", data={"color": "red"})
OTHER = write_manifest("v1", "ConfigMap", "other")
TOGETHER = {"k8s/a": ["prod/west"], "k8s/b": ["prod/west"]}
FILES = {"k8s/a/web.yaml": READER, "k8s/b/settings.yaml": SETTINGS, "k8s/b/other.yaml": OTHER}
DELETION: Files = {"k8s/b/settings.yaml": None}


async def test_a_fallback_does_not_get_the_render_of_the_first_round(shop: Shop) -> None:
    source = {"repoURL": URL, "path": "config", "targetRevision": "v1"}
    spec = {"source": source, "destination": {"name": "in-cluster"}}
    files = write_inventory(TOGETHER) | {
        "k8s/a/web.yaml": READER,
        "k8s/b/app.yaml": write_manifest("argoproj.io/v1alpha1", "Application", "app", spec=spec),
        "config/settings.yaml": SETTINGS,
    }

    run = await shop.plan(files, {"config/settings.yaml": SETTINGS.replace("red", "blue")})

    assert list_changes(run) == {"prod: modify ConfigMap/settings"}


async def test_a_revert_does_not_get_the_walk_of_other_revisions(shop: Shop) -> None:
    def write_claim(path: str, storage_class: str) -> dict[str, str]:
        spec = {"storageClassName": storage_class}
        return {f"{path}/claim.yaml": write_manifest("v1", "PersistentVolumeClaim", "a", spec=spec)}

    # The refused commit has also moved the claim, so its first value is in a peer.
    files = FILES | write_inventory(TOGETHER) | write_claim("k8s/a", "fast")
    refused = {"k8s/a/claim.yaml": None, **write_claim("k8s/b", "slow")}
    branches = shop.propose(files, write_claim("k8s/b", "fast"), refused)

    run = await shop.plan_pull_request(branches)

    assert [(f["check"], f["severity"]) for f in run.findings] == [("immutable-field", "note")]


@pytest.mark.parametrize("workspace", [None, WorkspaceId("other")])
async def test_the_next_plan_reads_an_edited_peer_again(
    planner: Planner, workspace: WorkspaceId | None
) -> None:
    peer, own = (ListedPath(path, "manifests", {"path": path}, True, True) for path in TOGETHER)
    context = planner.make_context(FILES, DELETION, path=own.path)
    base, head = (side and side.checkout for side in (context.current, context.proposed))
    assert base
    assert head
    hints = RoundHints(listed_as=own, cluster_peers=(peer,))
    context = replace(context, revisions=Revisions(base, head), hints=hints)
    agent = DirectoryAgent(planner.tools)

    async def find_readers(context: DispatchContext) -> list[str]:
        done, _ = await plan_until_done(agent, context)
        return [finding.object for result in done.results for finding in result.findings]

    (reader,) = await find_readers(context)
    for checkout in (base, head):
        write_files(Path(checkout.repository), {"k8s/a/web.yaml": READER.replace("web", "api")})
    later = replace(context, plan_id=PlanId("p-2"), workspace_id=workspace or context.workspace_id)

    assert await find_readers(later) == [reader.replace("web", "api")]
