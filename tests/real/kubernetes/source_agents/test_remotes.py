"""Remote bases, remote files and OCI charts, and what a plan says if it can't fetch them."""

import json
import os
import re
from base64 import b64encode
from collections.abc import Iterator
from hashlib import sha256
from itertools import count
from pathlib import Path
from shutil import make_archive
from threading import Lock

import pytest

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.kubernetes.source_agents.helm_agent import HelmAgent
from foretell.model.diagnostic import is_unknown
from foretell.model.results.result import Done, get_facts
from foretell.planning.local import plan_locally
from foretell.planning.options import LocalPlanOptions, PlanObserver
from foretell.reasons import Reason
from foretell.system.memory_cache import ContentCache
from foretell.system.settings import make_settings
from foretell.system.tree import WORKTREE
from foretell.testing.agents import plan_until_done
from tests.support.everyday.lists import write_inventory
from tests.support.forges.git_server import serve_git
from tests.support.git import Files, commit_files, write_files
from tests.support.helm.remote import CANARY, FakeRemote, publish_chart, push_chart
from tests.support.kubernetes.deployers import ROOT, application
from tests.support.kubernetes.gitops import (
    CHART,
    DEPLOYMENT,
    OVERLAY,
    SCALED,
    URL,
    Planner,
    join_details,
    list_changes,
    list_reasons,
    manifest,
)

KUSTOMIZATION = "overlays/production/kustomization.yaml"
BASE = "resources: ['https://git.example.test/acme/base?ref=refs/tags/v1.0.0']"


def trust(planner: Planner) -> Planner:
    settings = replace(planner.tools.settings, trusted=True)
    return replace(planner, tools=replace(planner.tools, settings=settings))


async def test_a_remote_base_is_built_if_it_is_allowed(planner: Planner) -> None:
    commit_files(planner.directory / "acme/base", OVERLAY, tag="v1.0.0")
    commit_files(planner.directory / "acme/base", SCALED, tag="v2.0.0")
    with serve_git(planner.directory) as url:
        first, second, branch = (
            {KUSTOMIZATION: f"resources: ['{url}/acme/base//overlays/production?ref={ref}']"}
            for ref in ("v1.0.0", "v2.0.0", "HEAD")
        )
        for done in (
            await planner.kustomize(first, second, allowedSources=[f"{url}/acme/base"]),
            await trust(planner).kustomize(first, second),
        ):
            (change,) = done.results[0].resources
            assert (change.title, change.file, done.message) == ("Deployment/shop/web", "", "")
        assert "allowedSources" in (await planner.kustomize(first, second)).message
        assert "repoAliases" in (await trust(planner).kustomize(branch, {})).message
        with pytest.raises(AgentRejected, match="leads outside"):
            await trust(planner).kustomize(
                {KUSTOMIZATION: first[KUSTOMIZATION].replace("overlays", "../..")}, {}
            )


@pytest.fixture
def moving_repository(planner: Planner) -> Iterator[str]:
    """The URL of a repository that gets a new commit before each request."""
    lock, numbers = Lock(), count()

    def commit() -> None:
        with lock:
            number = next(numbers)
            text = DEPLOYMENT.replace("web:1", f"web:{number}")
            edits = {"base/web.yaml": text, "charts/web/templates/web.yaml": text}
            commit_files(planner.directory / "acme/base", OVERLAY | CHART | edits, tag=f"t{number}")

    with serve_git(planner.directory, commit) as url:
        yield f"{url}/acme/base"


@pytest.mark.parametrize(("query", "cache_size"), [("", 1), ("?ref=HEAD", 256), ("?ref=main", 256)])
async def test_both_sides_get_the_same_commit_of_a_remote_base(
    planner: Planner, moving_repository: str, remote: FakeRemote, query: str, cache_size: int
) -> None:
    planner = replace(planner, tools=replace(planner.tools, cache=ContentCache(cache_size)))
    remote.pages["/a.yaml"] = manifest("Service", "a").encode()
    base, file = f"{moving_repository}//base", f"{remote.url}/a.yaml"
    done = await planner.kustomize(
        {KUSTOMIZATION: f"resources: ['{base}', '{file}']"},
        {KUSTOMIZATION: f"resources: ['{file}', '{base}{query}']"},
        allowedSources=[moving_repository, file],
    )
    assert (list_changes(done), done.results[0].has_changes) == ([], False)


async def test_both_sides_get_the_same_commit_of_the_configured_repository(
    planner: Planner, moving_repository: str
) -> None:
    done = await planner.kustomize({}, {}, repoURL=moving_repository)
    assert (list_changes(done), done.results[0].has_changes) == ([], False)


async def test_both_sides_get_the_same_commit_of_a_chart(
    planner: Planner, moving_repository: str
) -> None:
    context = planner.make_context({}, {}, chart="charts/web", repoURL=moving_repository)
    done = (await plan_until_done(HelmAgent(planner.tools), context))[0]
    assert (list_changes(done), done.results[0].has_changes) == ([], False)


async def test_a_remote_base_in_the_planned_branch_has_the_change(planner: Planner) -> None:
    files = OVERLAY | {KUSTOMIZATION: f"resources: ['{URL}/base?ref=main']"}
    done = await planner.kustomize(files, SCALED, repoAliases=[URL])
    assert list_changes(done) == ["modify Deployment/default/web"]


async def test_a_remote_file_is_downloaded_if_it_is_allowed(
    planner: Planner, remote: FakeRemote
) -> None:
    remote.pages = {
        "/v1.0.0/web.yaml": DEPLOYMENT.encode(),
        "/new": SCALED["base/web.yaml"].encode(),
    }
    remote.redirects["/v2.0.0/web.yaml"] = "/new"
    first, second, missing = (
        {KUSTOMIZATION: f"resources: [{remote.url}/v{major}.0.0/web.yaml]"} for major in "123"
    )
    assert "allowedSources" in (await planner.kustomize(first, second)).message
    assert remote.paths == []
    assert "+  replicas: 2" in str((await trust(planner).kustomize(first, second)).results[0].diff)
    done = await trust(planner).kustomize(first, missing)
    assert (list_changes(done), done.results[0].has_changes) == ([], None)
    assert "status 404" in join_details(done, Reason.NOT_FETCHED)


async def test_a_chart_is_pulled_from_a_private_registry(
    tools: AgentTools, remote: FakeRemote, archive: Path, tmp_path: Path
) -> None:
    url = push_chart(remote, archive)
    digest = next(path for path in remote.pages if "manifests/sha256" in path).rpartition("/")[2]
    remote.authorization = f"Basic {b64encode(f'reader:{CANARY}'.encode()).decode()}"
    unused = tools.settings.cache_dir / "charts" / f"{'0' * 64}.tgz"
    unused.parent.mkdir(parents=True)
    unused.touch()
    os.utime(unused, (0, 0))
    root = application(repoURL=url, path=".", targetRevision="1.2.3")
    root += manifest("OCIRepository", "web", url=url, ref={"digest": digest})
    root += manifest("HelmRelease", "web", chartRef={"kind": "OCIRepository", "name": "web"})
    done = await Planner(tools, tmp_path).manifests(
        {ROOT: ""}, {ROOT: root}, allowedSources=[{"env": "REGISTRY"}]
    )
    assert (done.message, done.failure) == ("", "")
    assert {"add ConfigMap/default/web", "add ConfigMap/shop/web"} < set(list_changes(done))
    assert CANARY not in repr(done)
    assert not unused.exists()


async def test_a_missing_source_is_unknown_without_revisions(planner: Planner) -> None:
    done = await planner.kustomize({KUSTOMIZATION: BASE}, {})
    assert done.results[0].has_changes is None
    assert "acme/base" in done.message


@pytest.mark.parametrize(
    "reference",
    [
        f"{URL}/base?ref=other&ref=main",
        f"{URL}/base?ref=main&a=%zz",
        f"{URL}/base?ref=main&a;b",
        f"{URL}/raw/other/web.yaml#/../../../base?ref=main",
        f"{URL.replace('.test', '.test:8443')}/base?ref=main",
        "git@github.com/acme/other",
    ],
)
async def test_an_address_that_kustomize_reads_differently_is_unknown(
    planner: Planner, reference: str
) -> None:
    files = OVERLAY | {KUSTOMIZATION: "resources: [../../base]"}
    edits: Files = {
        KUSTOMIZATION: f"resources: ['{reference}']",
        "overlays/production/git@github.com/acme/other": Path("../../../../base"),
    }
    done = await planner.kustomize(files, edits, repoAliases=[URL])
    assert done.results[0].has_changes is None


async def test_a_file_with_the_name_of_a_remote_base_replaces_it(planner: Planner) -> None:
    reference = "git@git.example.test:acme/fleet//base?ref=main"
    files = OVERLAY | {KUSTOMIZATION: f"resources: ['{reference}']"}
    edits = {f"overlays/production/{reference}": SCALED["base/web.yaml"]}
    done = await planner.kustomize(files, edits, repoAliases=[URL])
    assert list_changes(done) == ["modify Deployment/default/web"]


@pytest.mark.parametrize("path", ["main/v1.0.0", "refs/heads/a/v1.0.0", "v1.0.0/../a"])
async def test_a_file_on_a_branch_is_not_pinned(
    planner: Planner, remote: FakeRemote, path: str
) -> None:
    done = await trust(planner).kustomize(
        {KUSTOMIZATION: f"resources: [{remote.url}/{path}/web.yaml]"}, {}
    )
    assert (done.results[0].has_changes, remote.paths) == (None, [])


@pytest.mark.parametrize(
    ("location", "reason"),
    [
        ("http://127.0.0.2:1/web.yaml", "FORETELL_PRIVATE_HOSTS"),
        ("file:///etc/passwd", "expected a URL"),
        ("http://a]/", "cannot download"),
        ("/web.yaml", "more than 5 redirects"),
    ],
)
async def test_a_redirect_is_checked(
    planner: Planner, remote: FakeRemote, location: str, reason: str
) -> None:
    remote.redirects["/web.yaml"], url = location, f"{remote.url}/web.yaml"
    done = await planner.kustomize({KUSTOMIZATION: f"resources: [{url}]"}, {}, allowedSources=[url])
    assert reason in done.message


def release(url: str, version: str, **spec: object) -> Files:
    source = {"kind": "HelmRepository", "name": "charts"}
    chart = {"spec": {"chart": "web", "version": version, "sourceRef": source}}
    text = manifest("HelmRelease", "web", chart=chart, **spec)
    return {"cluster/web.yaml": text + manifest("HelmRepository", "charts", url=url)}


async def test_a_missing_version_fails_and_an_unreachable_one_is_unknown(
    planner: Planner, remote: FakeRemote, archive: Path
) -> None:
    publish_chart(remote, archive)
    placeholder = [{"kind": "Secret", "name": "db", "valuesKey": "a", "targetPath": "a"}]

    async def plan(version: str, url: str = remote.url) -> Done:
        edits = release(url, version, valuesFrom=placeholder)
        return await trust(planner).commit(release(remote.url, "1.2.3"), edits)

    missing = await plan("1.10.0")
    assert "no such version. The newest is 1.2.3" in missing.failure
    assert list_reasons(missing) == [(Reason.NEW_ERROR, "HelmRelease/default/web")]
    down = await plan("1.10.0", "http://127.0.0.1:9")
    assert (down.failure, down.is_complete) == ("", False)


async def test_a_range_is_shown_and_a_new_one_is_incomplete_input(
    planner: Planner, remote: FakeRemote, archive: Path
) -> None:
    publish_chart(remote, archive)
    ranged = release(remote.url, "^1")
    kept = await trust(planner).commit(ranged, release(remote.url, "^1", values={"a": "b"}))
    (note,) = kept.diagnostics
    assert (note.reason, note.is_preexisting, kept.is_complete) == (Reason.NOTE, True, True)
    assert re.search(r"web \^1 .* 1\.2\.3", note.detail)
    dependency = f"\ndependencies: [{{name: web, repository: '{remote.url}', version: %s}}]"
    chart = "apiVersion: v2\nname: shop\nversion: 1.0.0" + dependency
    wrappers = [{"shop/Chart.yaml": chart % version} for version in ("1.2.3", "^1")]
    for new in (
        await trust(planner).commit(release(remote.url, "1.2.3"), ranged),
        await trust(planner).commit(wrappers[0], wrappers[1], HelmAgent, chart="shop"),
    ):
        assert re.search(r"web \^1 .* 1\.2\.3", join_details(new, Reason.UNPINNED))
        assert [change.can_move for change in get_facts(new).remotes] == [True]
        assert not new.is_complete


async def test_the_risk_has_the_versions_of_charts_that_no_object_shows(
    planner: Planner, remote: FakeRemote, archive: Path, real_tool, monkeypatch
) -> None:
    publish_chart(remote, archive)
    entries = [{"version": text, "urls": [archive.name]} for text in ("1.2.3", "1.2.4", "2.0.0")]
    remote.pages["/index.yaml"] = json.dumps({"entries": {"web": entries}}).encode()
    charts = "helmCharts: [{name: web, repo: '%s', version: '%s'}]"
    listed = write_inventory({KUSTOMIZATION.rpartition("/")[0]: ["prod"]})
    directory = planner.directory / "shop"
    commit_files(directory, {KUSTOMIZATION: charts % (remote.url, "1.2.3")} | listed, tag="base")
    monkeypatch.chdir(directory)
    tools = {"helm": real_tool("helm4"), "kustomize": real_tool("kustomize")}
    settings = make_settings(cache_dir=planner.directory / "c", data_dir=planner.directory, **tools)
    for url, version, risk in (
        (remote.url, "1.2.4", "none"),
        (remote.url, "2.0.0", "review"),
        (remote.url, "~1.2", "review"),
        (remote.url.replace("127.0.0.1", "localhost"), "1.2.3", "review"),
    ):
        (directory / KUSTOMIZATION).write_text(charts % (url, version))
        options = LocalPlanOptions(None, "HEAD", WORKTREE, validates=False)
        assert (await plan_locally(options, settings, PlanObserver(print))).risk == risk, version


async def test_a_kustomization_reads_an_oci_artifact(planner: Planner, remote: FakeRemote) -> None:
    tags = {"1.0.0": OVERLAY, "1.1.0_build.7": OVERLAY | SCALED, "1.2.0": {"a": ""}}
    remote.pages["/v2/web/tags/list"] = json.dumps({"tags": [*tags]}).encode()
    for tag, files in tags.items():
        write_files(planner.directory / tag, files)
        content = Path(
            make_archive(f"{planner.directory}/a", "gztar", planner.directory / tag)
        ).read_bytes()
        digest = f"sha256:{sha256(content).hexdigest()}"
        remote.pages[f"/v2/web/blobs/{digest}"] = content
        remote.pages[f"/v2/web/manifests/{tag}"] = json.dumps(
            {"layers": [{"digest": digest}]}
        ).encode()

    def deploy(**ref: str) -> Files:
        url, source = remote.url.replace("http", "oci"), {"kind": "OCIRepository", "name": "web"}
        text = manifest("Kustomization", "web", path="overlays/production", sourceRef=source)
        return {
            "cluster/web.yaml": text + manifest("OCIRepository", "web", url=f"{url}/web", ref=ref)
        }

    async def plan(**ref: str) -> Done:
        return await trust(planner).commit(deploy(tag="1.0.0"), deploy(**ref))

    for done in (await plan(tag="1.1.0_build.7"), await plan(semver="1.x", semverFilter="build")):
        assert list_changes(done) == [
            "modify Deployment/shop/web",
            "modify OCIRepository/default/web",
        ]
    assert re.search(r"web 1\.x .* 1\.1\.0\+build\.7", join_details(done, Reason.UNPINNED))
    assert "no such version" in (await plan(tag="1.1")).failure
    assert "Flux refuses `@`" in (await plan(tag=f"1.2.0@{digest}")).failure

    own = await trust(planner).commit({**deploy(tag="1.0.0"), **OVERLAY}, SCALED)
    assert own.results[0].has_changes is None
    assert (Reason.OWN_ARTIFACT, "Kustomization/default/web") in list_reasons(own)


async def test_a_branch_of_another_repository_needs_no_entry(planner: Planner) -> None:
    commit_files(planner.directory / "acme/charts", {**CHART, "a.yaml": DEPLOYMENT}, tag="v1")
    with serve_git(planner.directory) as url:

        async def plan(files: Files, path: str, **config: object) -> Done:
            source = {"repoURL": f"{url}/acme/charts", "path": path, "targetRevision": "main"}
            web = manifest("Application", "web", source=source, destination={"name": "in-cluster"})
            return await trust(planner).manifests(
                {"cluster/a.yaml": "", **files}, {"cluster/a.yaml": web}, **config
            )

        done = await plan({}, "charts/web", repoAliases=[])
        assert "add ConfigMap/default/web" in list_changes(done)
        assert "charts main" in join_details(done, Reason.UNPINNED)
        assert "add Deployment/default/web" in list_changes(
            await plan({}, ".", repoAliases=[f"{url}/acme/fleet"])
        )
        # Each of these may be the planned repository.
        assert "repoAliases" in (await plan(CHART, "charts/web")).message
        assert "repoAliases" in (await plan({}, ".", repoAliases=["git@a.test:b/charts"])).message


PATCH = "\npatches: [{path: patch.yaml}]"
PARTLY_REMOTE = {
    "cluster/kustomization.yaml": "resources: [../queue, ../web]",
    "queue/kustomization.yaml": "resources: [../vendor, ../common]\nnamePrefix: q-" + PATCH,
    "queue/patch.yaml": manifest("Service", "queue"),
    "vendor/kustomization.yaml": BASE,
    "common/kustomization.yaml": "resources: [cache.yaml]",
    "common/cache.yaml": manifest("Service", "cache"),
    "web/kustomization.yaml": "resources: [web.yaml, ../common]",
    "web/web.yaml": DEPLOYMENT,
}
SCALED_WEB = {"web/web.yaml": SCALED["base/web.yaml"]}
PATCHING_COMPONENT = {
    "queue/kustomization.yaml": "resources: [../vendor]\ncomponents: [tuning]",
    "queue/tuning/kustomization.yaml": "kind: Component" + PATCH,
    "queue/tuning/patch.yaml": manifest("Service", "queue"),
}


@pytest.mark.parametrize("files", [{}, PATCHING_COMPONENT])
async def test_only_the_base_that_needs_a_missing_input_is_left_out(
    planner: Planner, files: dict[str, str]
) -> None:
    done = await planner.commit(PARTLY_REMOTE | files, SCALED_WEB)
    assert list_changes(done) == ["modify Deployment/default/web"]
    assert not is_unknown(done.diagnostics)


@pytest.mark.parametrize(
    "edits",
    [
        {"queue/patch.yaml": manifest("Service", "queue", type="NodePort")},
        {"common/cache.yaml": manifest("Service", "cache", type="NodePort")},
        {"vendor/kustomization.yaml": f"{BASE}\nnamespace: other"},
        {"queue/kustomization.yaml": "resources: [../vendor, ../common]\nnamePrefix: q-"},
        {
            "web/kustomization.yaml": "resources: [../common]",
            "vendor/kustomization.yaml": BASE.replace("]", ", ../web/web.yaml]"),
        },
    ],
)
async def test_an_edit_to_a_base_that_is_left_out_is_unknown(
    planner: Planner, edits: Files
) -> None:
    done = await planner.commit(PARTLY_REMOTE, edits)
    assert is_unknown(done.diagnostics)
    assert all(change.startswith("modify") for change in list_changes(done))


async def test_a_missing_input_does_not_explain_the_error_of_another_base(planner: Planner) -> None:
    edits = {
        "web/kustomization.yaml": "resources: [web.yaml]" + PATCH,
        "web/patch.yaml": manifest("Service", "absent"),
    }
    assert "absent" in (await planner.commit(PARTLY_REMOTE, edits)).failure


async def test_a_generator_reads_a_url(planner: Planner, remote: FakeRemote) -> None:
    remote.pages = {"/v1.0.0/motd.txt": b"hello", "/v2.0.0/motd.txt": b"welcome"}
    text = (
        "resources: [../web/web.yaml]\ngeneratorOptions: {disableNameSuffixHash: true}\n"
        f"configMapGenerator: [{{name: motd, files: ['{remote.url}/v1.0.0/motd.txt', a.txt]}}]"
    )
    path = "cluster/kustomization.yaml"
    files = {path: text, "cluster/a.txt": "a", "web/web.yaml": DEPLOYMENT}

    refused = await planner.commit(files, SCALED_WEB)
    assert (list_changes(refused), remote.paths) == (["modify Deployment/default/web"], [])
    assert is_unknown((await planner.commit(files, {"cluster/a.txt": "b"})).diagnostics)

    updated = await trust(planner).commit(files, {path: text.replace("v1.", "v2.")})
    assert "+  motd.txt: welcome" in str(updated.results[0].diff)
    missing = await trust(planner).commit(files, {path: text.replace("v1.", "v3.")})
    assert (list_changes(missing), is_unknown(missing.diagnostics)) == ([], True)


async def test_a_missing_input_explains_each_overlay_of_a_shared_base(planner: Planner) -> None:
    files = {
        "cluster/kustomization.yaml": "resources: [../first, ../queue, ../web]",
        "first/kustomization.yaml": "resources: [../vendor]\nnamePrefix: first-",
    }
    done = await planner.commit(PARTLY_REMOTE | files, SCALED_WEB)
    assert list_changes(done) == ["modify Deployment/default/web"]

    unpatched = {"queue/kustomization.yaml": "resources: [../vendor]"}
    done = await planner.commit(PARTLY_REMOTE | files | unpatched, PARTLY_REMOTE | files)
    assert is_unknown(done.diagnostics)
    assert not done.failure


@pytest.mark.parametrize(
    ("others", "edits", "is_own"),
    [
        ({}, {}, True),
        ({"docs/live/a.txt": ""}, {}, False),
        ({}, {"docs/live/a.txt": ""}, True),
        ({}, {"deploy/live/web.yaml": None}, True),
    ],
    ids=["unique", "ambiguous", "made ambiguous", "removed"],
)
async def test_an_artifact_of_any_name_may_be_built_from_a_subdirectory(
    planner: Planner, others: Files, edits: Files, is_own: bool
) -> None:
    source = {"kind": "OCIRepository", "name": "bundle"}
    root = manifest("Kustomization", "web", path="./live", sourceRef=source)
    root += manifest("OCIRepository", "bundle", url="oci://127.0.0.1:1/bundle")
    files = {"cluster/web.yaml": root, "deploy/live/web.yaml": DEPLOYMENT, **others}

    scaled = {"deploy/live/web.yaml": SCALED["base/web.yaml"]}
    done = await trust(planner).commit(files, {**scaled, **edits})

    assert bool(join_details(done, Reason.OWN_ARTIFACT)) is is_own
    assert ("fetch an OCI artifact" in join_details(done, Reason.NOT_FETCHED)) is is_own


async def test_a_dropped_generator_reads_a_rendered_manifest(
    planner: Planner, remote: FakeRemote
) -> None:
    text = (
        "resources: [web.yaml]\n"
        f"configMapGenerator: [{{name: motd, files: ['{remote.url}/v1.0.0/motd.txt', web.yaml]}}]"
    )
    files = {"cluster/kustomization.yaml": text, "cluster/web.yaml": DEPLOYMENT}
    done = await planner.commit(files, {"cluster/web.yaml": f"{DEPLOYMENT}\n# edited\n"})
    assert is_unknown(done.diagnostics)
