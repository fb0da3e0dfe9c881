"""What Flux 2.10 and the Helm in it do, where earlier releases differ."""

import pytest

from foretell.model.diagnostic import is_unknown
from foretell.reasons import Reason
from tests.support.forges.git_server import serve_git
from tests.support.git import commit_files
from tests.support.kubernetes.deployers import IN_DEFAULT, OWN_CHART, ROOT, application
from tests.support.kubernetes.gitops import CHART, Planner, join_details, list_changes, manifest

RELEASE = {ROOT: manifest("HelmRelease", "web", chart=OWN_CHART)}
LAYOUT = {
    ROOT: manifest("Kustomization", "flux", path="flux", **IN_DEFAULT)
    + manifest(
        "Kustomization", "apps", path="apps", postBuild={"substitute": {"A": "a"}}, **IN_DEFAULT
    )
}


def flux_instance(is_strict: bool) -> dict[str, str]:
    patch = "- {op: add, path: /args/-, value: --feature-gates=StrictPostBuildSubstitutions=false}"
    spec = {"kustomize": {"patches": [{"patch": f"# {patch}" if is_strict else patch}]}}
    text = manifest("FluxInstance", "flux", spec=spec)
    return {"flux/a.yaml": text.replace(": v1", ": fluxcd.controlplane.io/v1")}


def config(value: str) -> dict[str, str]:
    return {"apps/a.yaml": manifest("ConfigMap", "a", data={"a": value})}


@pytest.mark.parametrize("is_strict", [True, False])
async def test_a_feature_gate_allows_an_unset_variable(planner: Planner, is_strict: bool) -> None:
    """Source: internal/features/features.go (kustomize-controller 1.10.3)."""
    files = LAYOUT | flux_instance(is_strict) | config("x")
    done = await planner.commit(files, config("z${UNSET}"))
    assert ("variable not set" in done.failure) == is_strict
    assert is_strict or "  a: z\n" in done.results[0].proposed


async def test_only_the_crds_of_a_chart_are_applied_from_their_directory(planner: Planner) -> None:
    """Source: `applyCRDs` in internal/action/crds.go (helm-controller 1.7.3)."""
    chart = {"spec": OWN_CHART["spec"] | {"reconcileStrategy": "Revision"}}
    files = CHART | {ROOT: manifest("HelmRelease", "web", chart=chart)}
    done = await planner.commit(files, {"charts/web/crds/a.yaml": manifest("ConfigMap", "a")})
    (change,) = done.results[0].resources
    assert not change.is_applied
    assert change.reason == "Flux applies only the CRDs in crds/"


async def test_a_field_of_a_later_release_is_unknown_only_if_affected(planner: Planner) -> None:
    later = {ROOT: manifest("HelmRelease", "web", chart=OWN_CHART, canaryAnalysis=True)}
    done = await planner.commit(CHART | RELEASE, later)
    assert not done.failure
    details = join_details(done, Reason.UNKNOWN_FIELD)
    assert "spec.canaryAnalysis isn't a field of Flux 2.10" in details

    done = await planner.commit(CHART | later, {"charts/web/values.yaml": "a: new"})
    assert "spec.canaryAnalysis" in join_details(done, Reason.UNKNOWN_FIELD)

    other = {"cluster/other.yaml": manifest("ConfigMap", "other")}
    assert not is_unknown((await planner.commit(CHART | later, other)).diagnostics)


async def test_an_external_schema_gets_a_note(planner: Planner) -> None:
    """Source: `ValidateAgainstSingleSchema` in pkg/chart/common/util/jsonschema.go (Helm 4.3.3)."""
    files = CHART | {ROOT: application(path="charts/web")}
    edits = {
        "charts/web/values.schema.json": '{"$ref": "https://example.test/a.json"}',
        "charts/web/values.yaml": "a: new",
    }
    done = await planner.commit(files, edits)
    assert "Helm 4.3.3, Flux 2.10 and Argo CD 3.6.6 refuse" in join_details(done, Reason.NOTE)


@pytest.mark.parametrize(("second", "is_known"), [("a: new", True), ("b: other", False)])
async def test_a_second_document_of_values_is_no_error(
    planner: Planner, second: str, is_known: bool
) -> None:
    """Source: `LoadValues` in pkg/chart/v2/loader/load.go (Helm 4.3.3)."""
    root = application(path="charts/web", helm={"valueFiles": ["prod.yaml"]})
    files = CHART | {ROOT: root, "charts/web/prod.yaml": "a: old"}

    done = await planner.commit(files, {"charts/web/prod.yaml": f"a: new\n---\n{second}"})

    assert not done.failure
    assert list_changes(done) == (["modify ConfigMap/shop/web"] if is_known else [])
    assert ("Helm 4 merges this document" in done.message) != is_known


@pytest.mark.parametrize(
    ("values", "edits", "kept"),
    [
        ({"a": "new", "b": "added"}, {}, ""),
        ({"b": "added"}, {}, "the values that the change removes"),
        ({"a": "old"}, {"charts/web/values.yaml": "b: new"}, "the default values of the old chart"),
    ],
)
async def test_preserved_values_are_unknown_only_if_they_differ(
    planner: Planner, values: dict[str, str], edits: dict[str, str], kept: str
) -> None:
    """Source: `reuseValues` in pkg/action/upgrade.go (Helm 4.3.3)."""

    def release(values: dict[str, str]) -> dict[str, str]:
        spec = {"chart": OWN_CHART, "upgrade": {"preserveValues": True}, "values": values}
        return {ROOT: manifest("HelmRelease", "web", **spec)}

    done = await planner.commit(CHART | release({"a": "old"}), release(values) | edits)

    assert is_unknown(done.diagnostics) == bool(kept)
    assert kept in join_details(done, Reason.CLUSTER_DATA)
    assert kept or "a: new" in done.results[0].proposed


@pytest.mark.parametrize("deployer", ["Flux", "Argo CD"])
async def test_a_range_selects_the_newest_tag(planner: Planner, deployer: str) -> None:
    """Sources: "SemVer example" in Flux's gitrepositories.md, and Argo CD's `MaxVersion`."""
    for tag in ("v1.10.0", "v1.9.0", "v1.11.0-rc.1", "v2.0.0", "v2.1", "latest"):
        commit_files(planner.directory / "acme/apps", config(tag), tag=tag)

    with serve_git(planner.directory) as host:
        url = f"{host}/acme/apps"

        def track(versions: str) -> dict[str, str]:
            if deployer == "Argo CD":
                return {ROOT: application(repoURL=url, path="apps", targetRevision=versions)}
            source = manifest(
                "GitRepository", "apps", url=url, ref={"semver": versions, "tag": "x"}
            )
            spec = IN_DEFAULT | {"sourceRef": {"kind": "GitRepository", "name": "apps"}}
            return {ROOT: source + manifest("Kustomization", "apps", path="apps", **spec)}

        done = await planner.commit(track("^1"), track(">=1.0.0"), allowedSources=[url])
        empty = await planner.commit(track("^1"), track("^3"), allowedSources=[url])

    assert "a: v1.10.0" in done.results[0].current
    assert f"a: {'v2.0.0' if deployer == 'Flux' else 'v2.1'}" in done.results[0].proposed
    assert not is_unknown(done.diagnostics)
    assert "has no tag in the range ^3" in join_details(empty, Reason.NOT_FETCHED)


async def test_an_older_helm_names_its_version_for_an_unknown_function(planner: Planner) -> None:
    """Source: `funcMap` in pkg/engine/funcs.go (Helm 4.3.3)."""
    edits = {"charts/web/templates/a.yaml": '# {{ durationSeconds "1m" }}'}
    done = await planner.commit(CHART | {ROOT: application(path="charts/web")}, edits)
    assert "This is Helm 4.2.0. To use another, install it on PATH" in done.failure


@pytest.mark.parametrize("declared", ["tests", "other"])
async def test_the_crd_in_git_decides_what_is_misspelled(planner: Planner, declared: str) -> None:
    schema = {"properties": {"spec": {"properties": {declared: {"type": "boolean"}}}}}
    spec = {"names": {"kind": "HelmRelease"}, "versions": [{"schema": {"openAPIV3Schema": schema}}]}
    crd = manifest("CustomResourceDefinition", "helmreleases.helm.toolkit.fluxcd.io", spec=spec)
    flux = manifest("Kustomization", "flux", path="flux", **IN_DEFAULT)
    files = CHART | RELEASE | {"cluster/flux.yaml": flux}
    files["flux/crd.yaml"] = crd.replace(": v1", ": apiextensions.k8s.io/v1")

    edits = {ROOT: manifest("HelmRelease", "web", chart=OWN_CHART, tests=True)}
    done = await planner.commit(files, edits)

    is_declared = declared == "tests"
    assert ("Did you mean test?" in done.failure) != is_declared
    assert ("is in the cluster's CRD" in join_details(done, Reason.UNKNOWN_FIELD)) == is_declared


@pytest.mark.parametrize(("field", "is_typo"), [("recurs", True), ("followLinks", False)])
async def test_a_later_field_of_argo_cd_may_affect_any_file(
    planner: Planner, field: str, is_typo: bool
) -> None:
    files = {ROOT: application(path="apps", directory={field: True})} | config("old")
    done = await planner.commit(files, config("new"))
    assert is_unknown(done.diagnostics) != is_typo
