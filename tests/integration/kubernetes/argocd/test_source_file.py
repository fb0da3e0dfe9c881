"""A change gets a file only if the render proves that the pull request has it."""

from typing import Any

import pytest

from foretell.frozen import replace
from foretell.kubernetes.argocd.server.source_file import find_source_file
from foretell.kubernetes.argocd.spec import ApplicationSpec
from foretell.model.plan import CommitRef
from foretell.testing.agents import plan_until_done
from tests.support.argocd.harness import (
    ArgoCdHarness,
    chart,
    get_manifest,
    make_source,
    render_config_map,
)
from tests.support.services.argocd import Content, Kustomization, make_application

URL = "https://github.com/acme/shop.git"
HEAD = CommitRef("acme", "shop", "4a6bd27f" * 5)
AT_HEAD = {"repoURL": URL, "targetRevision": HEAD.sha}
CHART = {**AT_HEAD, "path": "./charts/web/", "helm": {"valueFiles": ["eu.yaml"]}}
VALUES = {**AT_HEAD, "ref": "git"}
OTHER_REPOSITORY = {"repoURL": "https://github.com/acme/other.git"}


def make_remote_chart(*files: str, **helm: bool) -> dict[str, Any]:
    options = {"valueFiles": list(files), **helm}
    return {"repoURL": "https://charts.example.test", "chart": "redis", "helm": options}


@pytest.mark.parametrize(
    ("sources", "file"),
    [
        ([CHART], "charts/web/Chart.yaml"),
        ([CHART | {"path": "."}, VALUES], "Chart.yaml"),
        ([CHART | OTHER_REPOSITORY], None),
        ([CHART | {"targetRevision": "1" * 40}], None),
        ([CHART | {"targetRevision": "4"}], None),
        ([CHART | {"plugin": {}}], None),
        ([CHART | {"chart": "web"}], None),
        ([CHART, AT_HEAD | {"path": "extras"}], None),
        ([{**AT_HEAD, "path": "eu", "kustomize": {"namePrefix": "eu-"}}], None),
        ([make_remote_chart("$git/all.yaml", "$git/eu.yaml", "ha.yaml"), VALUES], "eu.yaml"),
        ([make_remote_chart("$git/eu.yaml"), VALUES | OTHER_REPOSITORY], None),
        ([make_remote_chart("$git/eu.yaml", ignoreMissingValueFiles=True), VALUES], None),
        ([make_remote_chart("$git/*.yaml", "$git/$REGION.yaml", f"{URL}/eu.yaml"), VALUES], None),
    ],
)
def test_only_a_required_file_of_the_commit_is_named(sources: list[Any], file: str | None) -> None:
    assert find_source_file(ApplicationSpec({"sources": sources}), HEAD) == file


@pytest.mark.parametrize(
    ("content", "helm", "uses_existing", "file"),
    [
        (chart(), {}, False, "app/Chart.yaml"),
        (chart(), {"releaseName": "web"}, True, "app/Chart.yaml"),
        (Kustomization(render_config_map), {}, True, ""),
    ],
    ids=["detected chart", "declared chart", "replaced chart"],
)
async def test_the_file_comes_from_the_rendered_application(
    harness: ArgoCdHarness, content: Content, helm: dict[str, str], uses_existing: bool, file: str
) -> None:
    repository = harness.argocd.repository(URL)
    repository.commit("main", {"app": chart()})
    head = replace(HEAD, sha=repository.commit("head", {"app": content}))
    template = make_application("web", make_source(repoURL=URL, helm=helm))
    await harness.argocd.deploy(template)
    context = harness.make_context(template, useExistingApplication=uses_existing)

    outcome, _ = await plan_until_done(harness.agent, replace(context, github=head))

    (change,) = get_manifest(outcome).resources
    assert change.file == file
    # Without a deployer, a report would name the application after the file's directory.
    assert change.deployer == "Application/web"
