"""A plan of two revisions renders only what their changes can affect, and misses nothing."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from foretell.errors import AgentRejected, MachineFailure
from foretell.frozen import replace
from foretell.kubernetes.agent.compare import TARGET_ADDED_NOTE
from foretell.kubernetes.source_agents.directory_agent import KustomizeAgent
from foretell.kubernetes.source_agents.helm_agent import HelmAgent
from foretell.kubernetes.source_agents.pairs import ObjectSource, Render
from foretell.kubernetes.source_agents.render import render_source
from foretell.kubernetes.source_agents.side import WalkSide
from foretell.kubernetes.source_agents.walk import loop, tree
from foretell.kubernetes.sources.fetching import MAX_REMOTES
from foretell.model.finding import Check
from foretell.model.inputs.context import Revisions
from foretell.model.results.result import Done
from foretell.reasons import Reason
from foretell.testing.agents import plan_until_done
from tests.support.canary import assert_absent
from tests.support.git import Files
from tests.support.kubernetes.affected import (
    README,
    assert_unaffected,
    count_runs,
    open_counting_planner,
)
from tests.support.kubernetes.deployers import (
    IN_DEFAULT,
    OWN_CHART,
    OWN_SOURCE,
    ROOT,
    application,
    application_set,
)
from tests.support.kubernetes.gitops import (
    CANARY,
    CHART,
    DEPLOYMENT,
    OVERLAY,
    SCALED,
    URL,
    Planner,
    describe_preexisting,
    join_details,
    list_changes,
    list_reasons,
    manifest,
)

UNREACHABLE = "http://127.0.0.1:1"
VALUES = "charts/web/values.yaml"
EDITED_CHART = {VALUES: "{a: edited}"}
SECRET = manifest("Secret", "db", stringData={"word": CANARY})
REPOSITORY = manifest("HelmRepository", "charts", url=UNREACHABLE)
REMOTE_CHART = {"spec": {"chart": "web", "sourceRef": {"kind": "HelmRepository", "name": "charts"}}}


@pytest.fixture
async def planner(real_tool, tmp_path: Path) -> AsyncIterator[Planner]:
    async with open_counting_planner(real_tool, tmp_path) as planner:
        yield planner


def flux(name: str, **spec: Any) -> str:
    return manifest("Kustomization", name, path=name, **IN_DEFAULT, **spec)


def get_unrendered_diff(done: Done) -> str:
    assert [result.has_changes for result in done.results] == [None, None]
    assert done.results[1].kind == "unrendered"
    return done.results[1].diff or ""


FLEET = {
    **CHART,
    **OVERLAY,
    ROOT: application("chart", path="charts/web")
    + application("overlay", path="overlays/production")
    + application("broken", path="missing")
    + application("plugin", path="plugin", plugin={})
    + application("remote", repoURL=UNREACHABLE, chart="web", path="")
    + REPOSITORY
    + flux("releases"),
    "plugin/main.cue": "replicas: 1\n",
    "releases/kustomization.yaml": "resources: [web.yaml]",
    "releases/web.yaml": manifest("HelmRelease", "release", chart=REMOTE_CHART, values={"a": 1}),
}


async def test_an_unrelated_change_renders_and_pulls_nothing(planner: Planner) -> None:
    assert_unaffected(await planner.commit(FLEET, README | {"cluster/README.md": "new"}))
    assert count_runs(planner) == {}


async def test_only_the_changed_source_is_rendered(planner: Planner) -> None:
    # The other sources would be its related sources in the same namespace.
    files = FLEET | {ROOT: FLEET[ROOT].replace('"shop"', '"till"', 1)}
    done = await planner.commit(files, EDITED_CHART | README)
    assert list_changes(done) == ["modify ConfigMap/till/chart"]
    assert (done.changed_files, done.failure) == ((VALUES,), "")
    assert done.message == ""
    assert count_runs(planner) == {"template": 2}


@pytest.mark.parametrize(("chart", "builds"), [("charts/web", 1), ("stable/queue", 0)])
async def test_a_release_from_git_is_followed_only_if_this_repository_has_its_chart(
    planner: Planner, chart: str, builds: int
) -> None:
    spec = {"spec": {"chart": chart, "sourceRef": OWN_SOURCE}}
    files = {
        **CHART,
        ROOT: flux("releases"),
        "releases/kustomization.yaml": "resources: [release.yaml]",
        "releases/release.yaml": manifest("HelmRelease", "release", chart=spec),
    }
    await planner.commit(files, EDITED_CHART)
    assert count_runs(planner).get("build", 0) == builds


async def test_the_base_and_the_head_render_at_the_same_time(
    planner: Planner, monkeypatch: pytest.MonkeyPatch
) -> None:
    events = []

    async def record(side: WalkSide, source: ObjectSource) -> Render:
        events.append("start")
        render = await render_source(side, source)
        events.append("end")
        return render

    monkeypatch.setattr(loop, "render_source", record)
    await planner.commit(OVERLAY, SCALED, KustomizeAgent, path="overlays/production")
    assert events == ["start", "start", "end", "end"]


async def test_all_renders_unaffected_sources_too(planner: Planner) -> None:
    done = await planner.commit(FLEET, README, plans_all=True)
    assert (done.is_affected, done.changed_files) == (True, ())
    broken = "Application/default/broken"
    assert "missing" in join_details(done, Reason.OLD_ERROR, broken, preexisting=True)


async def test_a_new_target_does_not_ask_for_a_base_revision(planner: Planner) -> None:
    context = planner.make_context(OVERLAY, {}, path="overlays/production")
    source = context.side.checkout
    assert source is not None
    context = replace(context, current=None, revisions=Revisions(source, source))
    done, *_ = await plan_until_done(KustomizeAgent(planner.tools), context)
    assert done.message == TARGET_ADDED_NOTE


async def test_an_unchanged_parent_is_rendered_once(planner: Planner) -> None:
    files = CHART | {
        ROOT: application("parent", path="charts/parent"),
        "charts/parent/Chart.yaml": "{apiVersion: v2, name: parent, version: 1.0.0}",
        "charts/parent/templates/apps.yaml": flux("apps"),
        "apps/kustomization.yaml": "resources: [web.yaml]",
        "apps/web.yaml": manifest("HelmRelease", "web", chart=OWN_CHART),
    }
    done = await planner.commit(files, EDITED_CHART)
    assert list_changes(done) == ["modify ConfigMap/default/web"]
    assert count_runs(planner) == {"template": 3, "build": 1}


async def test_an_unchanged_source_provides_what_a_changed_one_needs(planner: Planner) -> None:
    variables = {"substituteFrom": [{"kind": "ConfigMap", "name": "vars"}]}
    files = {
        ROOT: flux("apps", postBuild=variables) + flux("settings"),
        "settings/kustomization.yaml": (
            "configMapGenerator: [{name: vars, literals: [TAG=v7], "
            "options: {disableNameSuffixHash: true}}]"
        ),
        "apps/web.yaml": DEPLOYMENT,
    }
    done = await planner.commit(files, {"apps/web.yaml": DEPLOYMENT.replace(":1", ":${TAG}")})
    assert "web:v7" in str(done.results[0].diff)
    assert done.message == ""


@pytest.mark.parametrize(
    ("before", "after", "reason"),
    [
        (REPOSITORY, REPOSITORY.replace(":1", ":2"), Reason.NOT_FETCHED),
        (SECRET + REPOSITORY, SECRET.replace("word", "values.yaml") + REPOSITORY, Reason.OLD_ERROR),
    ],
    ids=["source", "secret"],
)
async def test_an_unchanged_release_is_affected_by_an_object_that_it_names(
    planner: Planner, before: str, after: str, reason: Reason
) -> None:
    values = [{"kind": "Secret", "name": "db"}] if "Secret" in before else []
    files = {
        ROOT: flux("apps") + flux("sources"),
        "sources/objects.yaml": before,
        "apps/web.yaml": manifest("HelmRelease", "web", chart=REMOTE_CHART, valuesFrom=values),
    }
    done = await planner.commit(files, {"sources/objects.yaml": after})
    assert (reason, "HelmRelease/default/web") in list_reasons(done)


async def test_a_release_is_affected_by_the_repository_of_its_helm_chart(planner: Planner) -> None:
    chart = manifest("HelmChart", "queue", **REMOTE_CHART["spec"])
    files = {
        ROOT: flux("apps") + flux("sources"),
        "sources/objects.yaml": REPOSITORY + chart,
        "apps/a.yaml": manifest(
            "HelmRelease", "a", chartRef={"kind": "HelmChart", "name": "queue"}
        ),
    }
    edits = {"sources/objects.yaml": REPOSITORY.replace(":1", ":2") + chart}
    done = await planner.commit(files, edits)
    assert (Reason.NOT_FETCHED, "HelmRelease/default/a") in list_reasons(done)


async def test_an_object_that_an_unchanged_source_defines_is_not_deleted(planner: Planner) -> None:
    copy = manifest("ConfigMap", "web", data=dict.fromkeys("abcd", "chart"))
    files = CHART | {
        ROOT: application("web", path="charts/web") + application("old"),
        "base/web.yaml": DEPLOYMENT + copy,
    }
    done = await planner.commit(files, {"base/web.yaml": DEPLOYMENT})
    assert (list_changes(done), done.results[0].has_changes) == ([], False)


async def test_a_parents_unknown_variable_matters_to_a_changed_child(planner: Planner) -> None:
    files = CHART | {
        ROOT: flux("apps", postBuild={"substituteFrom": [{"kind": "Secret", "name": "vars"}]}),
        "apps/web.yaml": manifest("HelmRelease", "web", chart=OWN_CHART, values={"a": "${A}"}),
    }
    assert_unaffected(await planner.commit(files, README))
    done = await planner.commit(files, EDITED_CHART)
    details = join_details(done, Reason.NOTE, "HelmRelease/default/web", preexisting=True)
    assert "Secret/default/vars" in details


async def test_a_variable_that_moves_to_a_secret_is_no_change(planner: Planner) -> None:
    files = {
        ROOT: flux("apps", postBuild={"substitute": {"A": "a"}}),
        "apps/web.yaml": manifest("ConfigMap", "web", data={"a": "${A}"}),
    }
    root = flux("apps", postBuild={"substituteFrom": [{"kind": "Secret", "name": "vars"}]})
    done = await planner.commit(files, {ROOT: root})
    assert list_changes(done) == ["modify Kustomization/default/apps"]


@pytest.mark.parametrize("has_rows", [False, True])
@pytest.mark.parametrize(
    "related_source",
    [
        {"db/secret.yaml": SECRET},
        {"db/kustomization.yaml": f"secretGenerator: [{{name: db, literals: [word={CANARY}]}}]"},
    ],
    ids=["file", "generator"],
)
async def test_a_secret_of_an_unaffected_related_source_is_masked(
    planner: Planner, related_source: dict[str, str], has_rows: bool
) -> None:
    files = related_source | {ROOT: flux("db") + flux("web"), "web/web.yaml": DEPLOYMENT}
    edits = {"web/notes.yaml": manifest("ConfigMap", "notes", data={"a": CANARY})}
    done = await planner.commit(files, edits, applicationRows=has_rows)
    assert list_changes(done.applications.get("web", done)) == ["add ConfigMap/default/notes"]
    assert_absent(CANARY, repr(done))


@pytest.mark.parametrize(
    ("spec", "has_changes"), [({}, True), ({"postBuild": {"substitut": {}}}, None)]
)
async def test_a_source_ignore_is_an_input(
    planner: Planner, spec: dict[str, Any], has_changes: bool | None
) -> None:
    files = {ROOT: flux("apps", **spec), "apps/web.yaml": DEPLOYMENT}
    done = await planner.commit(files, {".sourceignore": "web.yaml"})
    assert (done.results[0].has_changes, done.changed_files) == (has_changes, (".sourceignore",))


async def test_a_plugin_shows_the_diff_of_its_files(planner: Planner) -> None:
    done = await planner.commit(FLEET, {"plugin/main.cue": "replicas: 2\n"})
    assert "-replicas: 1\n+replicas: 2\n" in get_unrendered_diff(done)
    assert done.changed_files == ("plugin/main.cue",)
    (note,) = done.message.splitlines()
    assert "Application/default/plugin" in note


@pytest.mark.parametrize(
    ("root", "reason"),
    [
        (application(path="overlays/production", plugin={}), Reason.PLUGIN),
        (
            application(path="overlays/production", repoURL="https://mirror.example.test/fleet"),
            Reason.NOT_ALLOWED,
        ),
        (application(path="overlays/production", targetRevision="release"), Reason.OTHER_REVISION),
        (application_set({"clusters": {}}, path="overlays/{{name}}"), Reason.UNKNOWN_CLUSTERS),
        (
            application_set(
                {"clusters": {"values": {"top": "overlays"}}}, path="{{values.top}}/{{name}}"
            ),
            Reason.UNKNOWN_CLUSTERS,
        ),
        (
            manifest("Kustomization", "web", sourceRef=OWN_SOURCE, path="overlays/${STAGE}"),
            Reason.CLUSTER_DATA,
        ),
        (
            flux("overlays/production", patchs=[{}]).replace("name: overlays/", "name: "),
            Reason.OLD_ERROR,
        ),
        (
            flux("overlays/production", patchesJson6902=[{}]).replace("name: overlays/", "name: "),
            Reason.UNKNOWN_FIELD,
        ),
        (application(path="transformed"), Reason.PLUGIN),
    ],
)
async def test_a_source_that_cannot_be_rendered_may_read_what_it_names(
    planner: Planner, root: str, reason: Reason
) -> None:
    files = OVERLAY | {
        ROOT: root,
        "transformed/kustomization.yaml": "transformers: [a.yaml]\nresources: [../base]",
        "transformed/a.yaml": manifest("Plugin", "a"),
    }
    assert_unaffected(await planner.commit(files, README))
    done = await planner.commit(files, SCALED)
    assert "+  replicas: 2" in get_unrendered_diff(done)
    assert done.changed_files == ("base/web.yaml",)
    assert [actual for actual, _ in list_reasons(done)] == [reason]
    if reason is Reason.OLD_ERROR:  # a missing path would have this reason too
        assert "spec.patchs" in join_details(done, reason)


@pytest.mark.parametrize(
    "edits",
    [
        {"plugin/secret.yaml": SECRET, "plugin/copy.cue": f"a: {CANARY}"},
        {"plugin/values.yaml": f"password: {CANARY}"},
        {"plugin/main.cue": f'token: "{CANARY}"'},
        {"plugin/secret.tpl": f"kind: Secret\nstringData:\n  {{{{ .key }}}}: {CANARY}"},
        {"plugin/db.env": f"WORD={CANARY}"},
        {"plugin/password.txt": CANARY},
        {"plugin/secrets.yaml": f"word: {CANARY}", "plugin/secrets/word": CANARY},
        {"plugin/.envrc": f"export WORD={CANARY}", "plugin/id_rsa": CANARY},
        {"plugin/kustomization.yaml": f"secretGenerator: [{{literals: [word={CANARY}]}}]"},
        {"plugin/kustomization.yaml": "secretGenerator: [{files: [a]}]", "plugin/a": CANARY},
        {
            "plugin/kustomization.yaml": "secretGenerator: [{files: [a.yaml]}]",
            "plugin/a.yaml": f"{{kind: Config, word: {CANARY}}}",
        },
    ],
)
async def test_the_diff_of_files_has_no_secrets(planner: Planner, edits: Files) -> None:
    done = await planner.commit(FLEET, edits)
    assert all(name in get_unrendered_diff(done) for name in edits)
    assert_absent(CANARY, repr(done))


async def test_a_broken_kustomization_matters_only_if_its_files_change(planner: Planner) -> None:
    files = OVERLAY | {"base/kustomization.yaml": "resources: [missing.yaml, web.yaml]"}
    path = "overlays/production"
    assert_unaffected(await planner.commit(files, README, KustomizeAgent, path=path))
    done = await planner.commit(files, SCALED, KustomizeAgent, path=path)
    assert "base/missing.yaml" in join_details(done, Reason.OLD_ERROR)
    assert "+  replicas: 2" in get_unrendered_diff(done)


async def test_a_base_in_the_planned_branch_is_read(planner: Planner) -> None:
    bases = f"resources: ['{URL}/base?ref=main', '{UNREACHABLE}/a/b?ref=v1.0.0']"
    files = OVERLAY | {"cluster/kustomization.yaml": bases}
    assert_unaffected(await planner.commit(files, README))
    assert list_changes(await planner.commit(files, SCALED)) == ["modify Deployment/default/web"]


async def test_an_unchanged_remote_repository_is_not_fetched(planner: Planner) -> None:
    remote = f"{UNREACHABLE}/fleet.git"
    assert_unaffected(await planner.commit({}, README, repoURL=remote))
    assert_unaffected(await planner.commit({}, README, HelmAgent, chart="./web", repoURL=remote))


SUBCHART = {"charts/web/charts/db/Chart.yaml": "{apiVersion: v2, name: db, version: 1.0.0}"}
DEPENDENCY = {
    "charts/web/Chart.yaml": f"{CHART['charts/web/Chart.yaml']}\n"
    "dependencies: [{name: db, version: 1.0.0, repository: 'file://../db'}]",
    "charts/db/Chart.yaml": "{apiVersion: v2, name: db, version: 1.0.0}",
}


@pytest.mark.parametrize(
    ("files", "path", "is_read"),
    [
        ({}, VALUES, True),
        ({}, "charts/web/templates/new.yaml", True),
        ({}, "charts/web/.helmignore", True),
        ({}, "production.yaml", True),
        ({}, "charts/web/NOTICE", True),
        ({"charts/web/.helmignore": "other.*"}, "charts/web/other.yaml", False),
        (DEPENDENCY, "charts/db/values.yaml", True),
        (SUBCHART, "charts/web/charts/db/values.yaml", True),
        (SUBCHART, "charts/web/charts/db/README.md", True),
        ({"charts/web/templates/a.yaml": Path("../../../a.yaml"), "a.yaml": ""}, "a.yaml", True),
    ],
)
async def test_a_chart_is_affected_by_the_files_that_helm_uses(
    planner: Planner, files: Files, path: str, is_read: bool
) -> None:
    config: Any = {"chart": "charts/web", "valuesFiles": ["production.yaml"]}
    files = {**CHART, "production.yaml": "", **files}
    done = await planner.commit(files, {path: "# edited"}, HelmAgent, **config)
    assert (done.is_affected, done.changed_files) == (is_read, (path,) * is_read)
    assert bool(count_runs(planner)) == is_read


async def test_a_broken_chart_fails_only_if_the_error_is_new(planner: Planner) -> None:
    broken = {"charts/web/templates/a.yaml": '{{ required "set it" .Values.missing }}'}
    assert_unaffected(await planner.commit(CHART | broken, README, HelmAgent, chart="charts/web"))
    done = await planner.commit(CHART, broken, HelmAgent, chart="charts/web")
    assert "set it" in done.failure
    moved = EDITED_CHART | {path: f"\n\n{text}" for path, text in broken.items()}
    done = await planner.commit(CHART | broken, moved, HelmAgent, chart="charts/web")
    assert (done.failure, done.is_complete, "set it" in done.message) == ("", False, True)
    assert "+a: edited" in get_unrendered_diff(done)
    fix = dict.fromkeys(broken)
    done = await planner.commit(CHART | broken, fix, HelmAgent, chart="charts/web")
    assert (done.failure, done.results[0].has_changes) == ("", True)
    assert [diagnostic.reason for diagnostic in done.diagnostics] == ["repaired"]


@pytest.mark.parametrize(
    ("word", "has_changes"),
    [
        ("a", False),
        ('{{ htpasswd "a" .Values.a }}', None),
    ],
)
async def test_changed_values_are_unproven_beside_a_random_field(
    planner: Planner, word: str, has_changes: bool | None
) -> None:
    template = f"apiVersion: v1\nkind: Secret\nmetadata: {{name: db}}\nstringData:\n  word: {word}"
    files = CHART | {"charts/web/templates/values.yaml": template}
    done = await planner.commit(files, EDITED_CHART, HelmAgent, chart="charts/web")
    assert (done.results[0].has_changes, done.is_complete) == (has_changes, has_changes is False)


async def test_a_deployer_fails_only_if_its_error_is_new(planner: Planner) -> None:
    template = "charts/web/templates/a.yaml"
    files = CHART | {ROOT: application("web", path="charts/web"), template: '{{ fail "old" }}'}
    done = await planner.commit(files, {template: f"\n{files[template]}"})
    assert (done.failure, done.is_complete) == ("", False)
    old_error = (Reason.OLD_ERROR, "Application/default/web")
    assert (list_reasons(done), len(done.message.splitlines())) == ([old_error], 1)
    done = await planner.commit(files, README, plans_all=True)
    assert (done.failure, done.message) == ("", "")
    assert list_reasons(done, preexisting=True) == [old_error]
    assert "new" in (await planner.commit(files, {template: '{{ fail "new" }}'})).failure


async def test_a_missing_tool_fails_although_both_sides_lack_it(planner: Planner) -> None:
    (planner.directory / "helm").unlink()
    files = CHART | {ROOT: application("web", path="charts/web")}
    with pytest.raises(MachineFailure, match="helm"):
        await planner.commit(files, EDITED_CHART)
    with pytest.raises(MachineFailure, match="helm"):
        await planner.commit(files, EDITED_CHART, HelmAgent, chart="charts/web")


@pytest.mark.parametrize(
    ("content", "is_wrong"),
    [("\0GITCRYPT\0data", False), ("a: !vault b", False), ("\0\1", True), ("a: [", True)],
)
async def test_an_unreadable_file_hides_no_other_manifest(
    planner: Planner, content: str, is_wrong: bool
) -> None:
    files, unreadable = {"base/web.yaml": DEPLOYMENT}, {"base/other.yaml": content}
    done = await planner.commit(files | unreadable, SCALED, path="base")
    assert (list_changes(done), done.failure) == (["modify Deployment/default/web"], "")
    assert "base/other.yaml" in done.message + describe_preexisting(done)
    assert not any(result.diff for result in done.results[1:])
    done = await planner.commit(files, unreadable, path="base")
    assert (done.results[0].has_changes, bool(done.failure)) == (None, is_wrong)


async def test_a_secret_is_masked_on_the_broken_side_too(planner: Planner) -> None:
    template = manifest("Secret", "db", stringData={"word": "{{ .Values.a }}"})
    files = CHART | {"charts/web/templates/values.yaml": template, VALUES: "a: first-word-4711"}
    edits = {VALUES: f"a: {CANARY}", "charts/web/templates/a.yaml": '{{ fail "no" }}'}
    done = await planner.commit(files, edits, HelmAgent, chart="charts/web")
    assert "+a: (sensitive value, changed)" in get_unrendered_diff(done)
    assert_absent(CANARY, repr(done))


async def test_a_release_that_lacks_values_reads_the_files_of_its_helm_chart(
    planner: Planner,
) -> None:
    chart = manifest("HelmChart", "web", **OWN_CHART["spec"])
    spec: Any = {
        "chartRef": {"kind": "HelmChart", "name": "web"},
        "valuesFrom": [{"kind": "ConfigMap", "name": "db"}],
    }
    files = CHART | {ROOT: chart + manifest("HelmRelease", "web", **spec)}
    assert "+a: edited" in get_unrendered_diff(await planner.commit(files, EDITED_CHART))


async def test_the_inputs_of_all_sources_have_a_limit(
    planner: Planner, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tree, "MAX_INPUT_BYTES", 100_000)
    root = "".join(application(f"app{number}", path="plugin", plugin={}) for number in range(50))
    files = {ROOT: root, **{f"plugin/{number}.cue": "" for number in range(50)}}
    with pytest.raises(AgentRejected, match="read too many files"):
        await planner.commit(files, README)


async def test_a_chart_that_cannot_be_pulled_is_unknown_for_both_agents(planner: Planner) -> None:
    helm = {"valueFiles": ["$git/values.yaml"]}
    chart = {"repoURL": UNREACHABLE, "chart": "web", "targetRevision": "1.0.0", "helm": helm}
    sources = [chart, {"repoURL": URL, "ref": "git"}]
    files = {ROOT: manifest("Application", "web", sources=sources), "values.yaml": "a: 1"}
    edits = {"values.yaml": f"{{a: 2, password: {CANARY}}}"}
    config: Any = {"chart": "web", "repoURL": UNREACHABLE, "valuesFiles": ["values.yaml"]}
    assert_unaffected(await planner.commit(files, README, HelmAgent, **config))
    for done in (
        await planner.commit(files, edits),
        await planner.commit(files, edits, HelmAgent, **config),
    ):
        assert (done.failure, done.changed_files) == ("", ("values.yaml",))
        assert "127.0.0.1:1" in join_details(done, Reason.NOT_FETCHED)
        assert "-a: 1\n+a: 2" in get_unrendered_diff(done)
        assert_absent(CANARY, repr(done))


async def test_files_of_an_unreachable_host_share_a_note(planner: Planner) -> None:
    edits = {
        f"{name}/kustomization.yaml": f"resources: [{UNREACHABLE}/v1.0.0/{name}.yaml]"
        for name in "ab"
    }
    files = {ROOT: flux("a") + flux("b"), **dict.fromkeys(edits, "resources: []")}
    done = await planner.commit(files, edits)
    assert list_reasons(done) == [
        (Reason.NOT_FETCHED, "Kustomization/default/a"),
        (Reason.NOT_FETCHED, "Kustomization/default/b"),
    ]
    (note,) = done.message.splitlines()
    assert "127.0.0.1:1" in note


@pytest.mark.parametrize("key", ["secretname", "secret"])
async def test_a_name_in_the_values_leaves_the_path_readable(planner: Planner, key: str) -> None:
    files = {
        "charts/shop-admin/Chart.yaml": "{apiVersion: v2, name: shop-admin, version: 1.0.0}",
        "charts/shop-admin/values.yaml": f"{key}: shop-admin",
    }
    edits = {"charts/shop-admin/templates/a.yaml": '{{ fail "no" }}'}
    done = await planner.commit(files, edits, HelmAgent, chart="charts/shop-admin")
    assert "chart charts/shop-admin" in done.failure


@pytest.mark.parametrize(
    ("value", "count"), [("{{ .Release.Name }}", 1), ("{{\nrandAlphaNum 9 }}", 2)]
)
async def test_only_a_random_function_needs_a_second_render(
    planner: Planner, value: str, count: int
) -> None:
    files = CHART | {"charts/web/templates/_a.tpl": "{{/* The values for now. */}}"}
    config: Any = {"chart": "charts/web", "valuesFiles": ["a.yaml"]}
    files["a.yaml"] = manifest("Values", "a", a=value)
    await planner.commit(files, {}, HelmAgent, plans_all=True, **config)
    assert count_runs(planner) == {"template": count}


async def test_chart_that_drops_a_value_in_use(planner: Planner) -> None:
    edits, values = {VALUES: "{a: chart, c: chart}"}, {"a": "x", "b": "x", "z": "x"}
    done = await planner.commit(CHART, edits, HelmAgent, chart="charts/web", values=values)
    (finding,) = (item for item in done.results[0].findings if item.check == Check.UNKNOWN_VALUES)
    assert "web 1.0.0" in finding.message
    assert [key for key in "abcdz" if f"`{key}`" in finding.message] == ["b"]


async def test_an_object_with_two_equal_definitions_is_no_change(planner: Planner) -> None:
    source = manifest("GitRepository", "other", url=UNREACHABLE)
    reference = {"kind": "GitRepository", "name": "other"}
    files = {
        ROOT: flux("a") + flux("b") + flux("base"),
        "a/source.yaml": source,
        "b/source.yaml": source,
        "b/stack.yaml": "apiVersion: infra.contrib.fluxcd.io/v1alpha2\nkind: Terraform\n"
        f"metadata: {{name: stack}}\nspec: {{path: stack, sourceRef: {reference}}}",
        "base/web.yaml": DEPLOYMENT,
    }
    done = await planner.commit(files, SCALED)
    assert (list_changes(done), done.message) == (["modify Deployment/default/web"], "")


@pytest.mark.parametrize(("name", "may_be_this"), [("acme/other", False), ("fork/fleet", True)])
async def test_a_remote_base_in_a_sibling_repository_reads_no_local_file(
    planner: Planner, name: str, may_be_this: bool
) -> None:
    remote = URL.replace("acme/fleet", name)
    files = {"cluster/kustomization.yaml": f"resources: ['{remote}//base']", **OVERLAY}
    assert (await planner.commit(files, SCALED)).is_affected == may_be_this


def substitute_from(name: str, *, optional: bool = True) -> dict[str, Any]:
    reference = {"kind": "ConfigMap", "name": name, "optional": optional}
    return {"substitute": {"UNUSED": "x"}, "substituteFrom": [reference]}


@pytest.mark.parametrize("namespace", ["default", "shop"])
async def test_a_variable_is_read_again_after_its_config_map_is_rendered_again(
    planner: Planner, namespace: str
) -> None:
    web = IN_DEFAULT | {"targetNamespace": namespace, "path": "web"}
    files = {
        ROOT: manifest(
            "Kustomization", "web", **web, postBuild=substitute_from("vars", optional=False)
        )
        + flux("middle", postBuild=substitute_from("top"))
        + flux("config", postBuild=substitute_from("absent")),
        "config/top.yaml": manifest("ConfigMap", "top", data={"B": "one"}),
        "middle/vars.yaml": manifest("ConfigMap", "vars", data={"A": "${B:=fallback}"}),
        "web/web.yaml": manifest("ConfigMap", "web", data={"a": "${A}"}),
    }
    edits = {"web/web.yaml": manifest("ConfigMap", "web", data={"a": "fallback"})}
    assert list_changes(await planner.commit(files, edits)) == [f"modify ConfigMap/{namespace}/web"]


async def test_a_variable_that_grows_with_each_render_ends_the_walk(planner: Planner) -> None:
    files = {
        ROOT: flux("web", postBuild=substitute_from("vars")),
        "web/vars.yaml": manifest("ConfigMap", "vars", data={"A": "${A:=x}x"}),
    }
    done = await planner.commit(files, {"web/new.yaml": manifest("ConfigMap", "new", data={})})
    assert list_changes(done) == ["add ConfigMap/default/new"]


@pytest.mark.parametrize("db_edits", [{}, {"db/other.yaml": "# edited"}])
async def test_a_secret_of_a_source_that_fails_is_masked(
    planner: Planner, db_edits: dict[str, str]
) -> None:
    files = {
        ROOT: flux("db") + flux("web"),
        "db/kustomization.yaml": "resources: [secret.yaml, other.yaml, missing.yaml]",
        "db/secret.yaml": SECRET,
        "db/other.yaml": "# The word repoURL selects this source.",
        "web/web.yaml": DEPLOYMENT,
    }
    edits = {"web/notes.yaml": manifest("ConfigMap", "notes", data={"a": CANARY})}
    done = await planner.commit(files, edits | db_edits, applicationRows=True)
    assert list_changes(done.applications["web"]) == ["add ConfigMap/default/notes"]
    assert_absent(CANARY, repr(done))


async def test_a_secret_in_a_large_skipped_file_is_masked(planner: Planner) -> None:
    other = manifest(
        "Kustomization", "web", path="web", sourceRef=OWN_SOURCE, targetNamespace="shop"
    )
    files = {
        ROOT: flux("db") + other,
        "db/all.yaml": manifest("ConfigMap", "large", data={"a": "x" * 200_000}) + SECRET,
        "web/web.yaml": DEPLOYMENT,
    }
    edits = {"web/notes.yaml": manifest("ConfigMap", "notes", data={"a": CANARY})}
    done = await planner.commit(files, edits)
    assert list_changes(done) == ["add ConfigMap/shop/notes"]
    assert_absent(CANARY, repr(done))


async def test_the_file_of_a_failed_secret_generator_is_no_public_setting(planner: Planner) -> None:
    login = "correcthorsebattery"
    generator = "secretGenerator: [{name: settings, files: [../common/app.yaml]}]"
    files = {
        ROOT: flux("db") + flux("web"),
        "db/kustomization.yaml": f"resources: [missing.yaml]\n{generator}",
        "common/app.yaml": f"server:\n  login: {login}\n  password: {CANARY}\n",
        "web/kustomization.yaml": f"resources: [notes.yaml]\n{generator}",
        "web/notes.yaml": manifest("ConfigMap", "notes", data={"a": "none"}),
    }
    edits = {
        "db/kustomization.yaml": files["db/kustomization.yaml"] + "\n# edited",
        "web/notes.yaml": manifest("ConfigMap", "notes", data={"a": login}),
    }
    done = await planner.commit(files, edits)
    assert "modify ConfigMap/default/notes" in list_changes(done)
    assert_absent(login, repr(done))


@pytest.mark.parametrize("inputs", ["envs: [a/v.yaml]", "files: [a/v.yaml, b/v.yaml]"])
async def test_a_file_that_an_invalid_secret_generator_loses_is_masked(
    planner: Planner, inputs: str
) -> None:
    skipped = IN_DEFAULT | {"targetNamespace": "elsewhere", "path": "db"}
    files = {
        ROOT: manifest("Kustomization", "db", **skipped) + flux("web"),
        "db/kustomization.yaml": f"secretGenerator: [{{name: settings, {inputs}}}]",
        "db/a/v.yaml": f"password: {CANARY}\n",
        "db/b/v.yaml": "mode: fast\n",
        "web/notes.yaml": manifest("ConfigMap", "notes", data={"a": "none"}),
    }
    edits = {"web/notes.yaml": manifest("ConfigMap", "notes", data={"a": CANARY})}
    done = await planner.commit(files, edits)
    assert "modify ConfigMap/default/notes" in list_changes(done)
    assert_absent(CANARY, repr(done))


async def test_a_chain_of_variables_that_is_too_long_is_unknown(planner: Planner) -> None:
    """Each Kustomization passes `A` to the next one, so `web` really gets `default0`."""
    files = {"web/web.yaml": manifest("ConfigMap", "web", data={"a": "${A:=none}"})}
    root = flux("web", postBuild=substitute_from("vars6"))
    for link in range(7):
        root = flux(f"k{link}", postBuild=substitute_from(f"vars{link - 1}")) + root
        variables = {"A": f"${{A:=default{link}}}"}
        files[f"k{link}/vars.yaml"] = manifest("ConfigMap", f"vars{link}", data=variables)

    edits = {"web/web.yaml": manifest("ConfigMap", "web", data={"a": "default1"})}
    done = await planner.commit(files | {ROOT: root}, edits)
    assert done.results[0].has_changes is None


async def test_a_variable_from_a_config_map_that_gets_another_name_is_unknown(
    planner: Planner,
) -> None:
    files = {
        ROOT: flux("web", postBuild=substitute_from("vars-fallback"))
        + flux("middle", postBuild=substitute_from("top"))
        + flux("config", postBuild=substitute_from("absent")),
        "config/top.yaml": manifest("ConfigMap", "top", data={"B": "one"}),
        "middle/vars.yaml": manifest("ConfigMap", '"vars-${B:=fallback}"', data={"A": "stale"}),
        "web/web.yaml": manifest("ConfigMap", "web", data={"a": "${A:=none}"}),
    }
    edits = {"web/web.yaml": manifest("ConfigMap", "web", data={"a": "stale"})}
    assert (await planner.commit(files, edits)).results[0].has_changes is None


async def test_only_the_secrets_among_estimated_inputs_count_as_values(planner: Planner) -> None:
    """`db` can't be read, so any file below its path may be an input, or just an example."""
    login = "correcthorsebattery"
    settings = f"server:\n  login: {login}\n  password: other-9d2e\n"
    files = {
        ROOT: flux("db", unknownField=True) + flux("web"),
        "db/secret.yaml": SECRET,
        "db/example.yaml": settings,
        "web/secret.yaml": manifest("Secret", "settings", stringData={"app.yaml": settings}),
    }
    edits = {
        "db/other.yaml": "# edited",
        "web/notes.yaml": manifest("ConfigMap", "notes", data={"a": CANARY, "b": login}),
    }
    done = await planner.commit(files, edits)
    assert "add ConfigMap/default/notes" in list_changes(done)
    assert_absent(CANARY, repr(done))
    assert_absent(login, repr(done))


def from_source(name: str, path: str, kind: str = "GitRepository") -> str:
    """Return a Kustomization whose source has the name `fleet`."""
    spec = IN_DEFAULT | {"sourceRef": {"kind": kind, "name": "fleet"}}
    return manifest("Kustomization", name, path=path, **spec)


async def assert_edit_is_shown(planner: Planner, files: Files, path: str) -> None:
    old = {**files, path: manifest("ConfigMap", "edited", data={"a": "old"})}
    done = await planner.commit(old, {path: manifest("ConfigMap", "edited", data={"a": "new"})})
    assert list_changes(done) == ["modify ConfigMap/default/edited"]
    assert Reason.UNSUPPORTED not in dict(list_reasons(done))


def generate_artifact(name: str, repository: str) -> str:
    """Return an ArtifactGenerator that copies `apps/` of a GitRepository."""
    return manifest(
        "ArtifactGenerator",
        "generator",
        sources=[{"alias": "git", "kind": "GitRepository", "name": repository}],
        artifacts=[{"name": name, "copy": [{"from": "@git/apps/**", "to": "@artifact/"}]}],
    )


def external_secret(name: str, target: str) -> str:
    return (
        "---\napiVersion: external-secrets.io/v1\nkind: ExternalSecret\n"
        f"metadata:\n  name: {name}\n"
        f"spec:\n  target: {{name: {target}}}\n  dataFrom: [extract: {{key: old}}]\n"
    )


def with_variables(name: str, secret: str, config_map: str = "absent") -> str:
    references = [
        {"kind": "Secret", "name": secret, "optional": True},
        {"kind": "ConfigMap", "name": config_map, "optional": True},
    ]
    return flux(name, postBuild={"substitute": {"UNUSED": "x"}, "substituteFrom": references})


FLEET_REPOSITORY = manifest("GitRepository", "fleet", url=URL)
LATE_DEFINITIONS = {
    "a variable replaces the child that has a definition": {
        ROOT: flux("b", postBuild=substitute_from("absent"))
        + flux("a", postBuild=substitute_from("stage"))
        + flux("web", postBuild=substitute_from("debug")),
        "b/config.yaml": flux("config"),
        "config/stage.yaml": manifest("ConfigMap", "stage", data={"E": "prod"}) + flux("x"),
        "a/stage.yaml": manifest("Kustomization", "stage", path="${E:=dev}", **IN_DEFAULT),
        "dev/debug.yaml": manifest("ConfigMap", "debug") + flux("z"),
        "prod/other.yaml": manifest("ConfigMap", "other"),
    },
    "a variable renames an external secret": {
        ROOT: with_variables("web", "db", "vars"),
        "web/vars.yaml": manifest("ConfigMap", "vars", data={"E": "prod"}),
        "web/secret.yaml": external_secret("db-${E:=dev}", "db"),
    },
    "one external secret has two targets": {
        ROOT: with_variables("web", "a") + with_variables("api", "b"),
        "web/secret.yaml": external_secret("same", "b"),
        "api/secret.yaml": external_secret("same", "a"),
    },
    "an artifact uses the undefined repository too": {
        ROOT: from_source("web", "web")
        + generate_artifact("fleet", "fleet")
        + from_source("a", "a", "ExternalArtifact")
        + from_source("b", "b", "ExternalArtifact")
    },
    "a child defines the repository of the bootstrap": {
        ROOT: from_source("self", "cluster") + flux("web"),
        "web/git.yaml": FLEET_REPOSITORY,
    },
    "a child has a duplicate of the repository": {
        ROOT: FLEET_REPOSITORY + from_source("web", "web") + flux("config"),
        "config/git.yaml": manifest("GitRepository", "fleet", url=URL, ref={"tag": "v1"})
        + flux("other"),
    },
    "two parents deploy the definition": {
        ROOT: flux("api") + from_source("web", "web"),
        "api/config.yaml": flux("config"),
        "web/config.yaml": flux("config"),
        "config/git.yaml": FLEET_REPOSITORY,
    },
}


@pytest.mark.parametrize("layout", LATE_DEFINITIONS)
async def test_a_late_definition_hides_no_change(planner: Planner, layout: str) -> None:
    await assert_edit_is_shown(planner, LATE_DEFINITIONS[layout], "web/edited.yaml")


@pytest.mark.parametrize("directory", ["cluster", "config"])
@pytest.mark.parametrize("repository", ["flux-system", "elsewhere"])
async def test_the_generator_of_an_artifact_is_found(
    planner: Planner, directory: str, repository: str
) -> None:
    generator = generate_artifact("fleet", repository)
    files = {
        ROOT: from_source("web", "web", "ExternalArtifact") + flux("config") + flux("sources"),
        f"{directory}/generator.yaml": generator,
        "sources/git.yaml": manifest("GitRepository", "elsewhere", url=URL),
    }
    await assert_edit_is_shown(planner, files, "apps/web/edited.yaml")


async def test_an_artifact_from_an_undefined_repository_may_have_the_copied_files(
    planner: Planner,
) -> None:
    generator = generate_artifact("fleet", "undefined")
    files = {ROOT: from_source("web", "web", "ExternalArtifact") + generator}
    done = await planner.commit(files, {"apps/web/new.yaml": manifest("ConfigMap", "new")})
    assert done.results[0].has_changes is None


async def test_a_late_external_secret_reaches_the_users_of_its_target(planner: Planner) -> None:
    secret = external_secret("fetcher", "vars")
    files = {
        ROOT: flux("web", postBuild={"substituteFrom": [{"kind": "Secret", "name": "vars"}]})
        + flux("config", postBuild=substitute_from("absent")),
        "config/secret.yaml": secret,
        "web/web.yaml": manifest("ConfigMap", "web", data={"a": "${A}"}),
    }
    done = await planner.commit(files, {"config/secret.yaml": secret.replace("old", "new")})
    assert Reason.HIDDEN_VALUE in dict(list_reasons(done))


async def test_an_unreadable_resource_set_may_read_a_path_in_json(planner: Planner) -> None:
    template = flux("web") + manifest("HelmRelease", "api", values={"ingress": {"path": "/"}})
    assert '"path": "web"' in template
    resource_set = manifest(
        "ResourceSet", "set", inputsFrom=[{"name": "x"}], resourcesTemplate=template
    )
    assert_unaffected(await planner.commit({ROOT: resource_set}, README))
    done = await planner.commit(
        {ROOT: resource_set}, {"web/new.yaml": manifest("ConfigMap", "new")}
    )
    assert done.results[0].has_changes is None


@pytest.mark.parametrize("name", ["fetcher", "vars"])
@pytest.mark.parametrize("config_map", ["absent", "present"])
async def test_a_secret_is_found_although_an_external_secret_adds_to_it(
    planner: Planner, config_map: str, name: str
) -> None:
    merging = external_secret(name, "vars").replace("target: {", "target: {creationPolicy: Merge, ")
    adds_one_key = merging.replace("dataFrom: [extract: {key: old}]", "data: [secretKey: OTHER]")
    files = {
        ROOT: adds_one_key + with_variables("web", "vars", config_map) + flux("config"),
        "cluster/present.yaml": manifest("ConfigMap", "present"),
        "config/secret.yaml": manifest("Secret", "vars", stringData={"A": CANARY}),
        "web/web.yaml": manifest("ConfigMap", "web", data={"a": "${A:=none}"}),
    }
    done = await planner.commit(
        files, {"web/web.yaml": manifest("ConfigMap", "web", data={"a": "none"})}
    )
    assert list_changes(done) == ["modify ConfigMap/default/web"]
    assert_absent(CANARY, repr(done))


@pytest.mark.parametrize(("count", "has_changes"), [(3, True), (4, None)])
async def test_the_remote_bases_of_a_source_have_a_limit(
    planner: Planner, monkeypatch: pytest.MonkeyPatch, count: int, has_changes: bool | None
) -> None:
    assert MAX_REMOTES == 50
    monkeypatch.setattr("foretell.kubernetes.sources.step_runner.MAX_REMOTES", 3)
    bases = [f"{URL}//base{number}" for number in range(count)]
    files = {f"base{number}/kustomization.yaml": "resources: []" for number in range(count)}
    files["cluster/kustomization.yaml"] = f"resources: {[*bases, 'web.yaml']}"
    files["cluster/web.yaml"] = manifest("ConfigMap", "old")

    done = await planner.commit(files, {"cluster/web.yaml": manifest("ConfigMap", "new")})

    assert done.results[0].has_changes is has_changes
    assert (Reason.LIMIT in dict(list_reasons(done))) == (has_changes is None)
