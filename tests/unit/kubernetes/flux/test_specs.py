"""Read Flux objects, and the objects that they refer to."""

from typing import Any

import pytest

from foretell.errors import AgentRejected, NotRenderable
from foretell.frozen import replace
from foretell.kubernetes.flux.references import list_paths
from foretell.kubernetes.flux.releases import read_helm_release
from foretell.kubernetes.flux.translate import read_kustomization
from foretell.kubernetes.sources.allow_lists import UndeclaredField
from foretell.kubernetes.sources.objects import RenderedObject, YamlDocument
from foretell.kubernetes.sources.reading import read_objects
from foretell.kubernetes.sources.specs import DeploySpec, GitPath, Release
from foretell.prose import ObjectKey
from foretell.text.nested import get_at
from tests.support.canary import assert_absent
from tests.support.kubernetes.gitops import CANARY, URL, manifest

SOURCE = {"kind": "GitRepository", "name": "flux-system"}
CHART = {"spec": {"chart": "charts/web", "sourceRef": SOURCE}}
ENCRYPTED = "ENC[AES256_GCM,data:YQ==,type:str]"


def parse(text: str) -> list[RenderedObject]:
    objects = read_objects([YamlDocument(text)], DeploySpec((), "shop")).objects
    parent = ObjectKey("Kustomization", "shop", "parent")
    return [replace(item, deployers=(None, parent)) for item in objects]


def read_release(others: str = "", **spec: Any) -> DeploySpec:
    deployer, *objects = parse(manifest("HelmRelease", "web", **{"chart": CHART} | spec) + others)
    return read_helm_release(deployer, objects)


def get_release(spec: DeploySpec) -> Release:
    (release,) = spec.sources
    assert isinstance(release, Release)
    return release


def refer(kind: str = "ConfigMap", **fields: Any) -> list[dict[str, Any]]:
    return [{"kind": kind, "name": "data", **fields}]


@pytest.mark.parametrize(
    ("text", "fields", "expected"),
    [
        ("2", {"targetPath": "db.port"}, {"db": {"port": 2, "hosts": ["a"]}}),
        ("'2'", {"targetPath": "db.hosts[1]"}, {"db": {"port": 1, "hosts": ["a", "2"]}}),
        ("{b,c},db.port=3", {"targetPath": "db.hosts"}, {"db": {"port": 3, "hosts": ["b", "c"]}}),
        ("{b,c}", {"targetPath": r"a\.b", "literal": True}, {"a.b": "{b,c}"}),
        ("{db: {port: 2}, size: 3}", {}, {"size": 3}),
        ("size: 3", {"valuesKey": "other", "optional": True}, {}),
        ("size: 3", {"name": "other", "optional": True}, {}),
    ],
)
def test_merges_the_values_of_a_config_map(
    text: str, fields: dict[str, Any], expected: dict[str, Any]
) -> None:
    inline = {"db": {"port": 1, "hosts": ["a"]}}
    data = manifest("ConfigMap", "data", data={"values.yaml": text})
    spec = read_release(data, values=inline, valuesFrom=refer(**fields))
    assert get_release(spec).values == (inline | expected,)


@pytest.mark.parametrize(
    ("keys", "inline", "port", "is_integer"),
    [
        (["number"], {}, 2, True),
        (["quoted"], {}, "2", False),
        (["number", "quoted"], {}, "2", False),
        (["file", "number"], {}, 2, True),
        (["number", "file"], {}, 2, False),
        (["number"], {"db": {"port": 1}}, 2, True),
        (["number", "file"], {"db": {"port": 1}}, 2, True),
        (["file", "number"], {"db": {"port": 1}}, 1, False),
    ],
)
def test_only_a_target_path_that_wins_gives_an_integer(
    keys: list[str], inline: dict[str, Any], port: object, is_integer: bool
) -> None:
    data = {"number": "2", "quoted": "'2'", "file": "db: {port: 2, size: 3}"}
    references = [
        refer(valuesKey=key, targetPath="" if key == "file" else "db.port")[0] for key in keys
    ]

    spec = read_release(
        manifest("ConfigMap", "data", data=data), values=inline, valuesFrom=references
    )

    release = get_release(spec)
    assert get_at(release.values, (0, "db", "port")) == port
    assert release.integers == ((("db", "port"),) if is_integer else ())


def test_an_integer_from_a_secret_is_not_passed_with_set() -> None:
    secret = manifest("Secret", "data", stringData={"values.yaml": "73918264501"})
    spec = read_release(secret, valuesFrom=refer("Secret", targetPath="account"))
    assert get_release(spec).integers == ()


@pytest.mark.parametrize(
    "references",
    [
        refer(valuesKey="number", targetPath="size"),
        refer() + refer(valuesKey="number", targetPath="db.port"),
        refer(valuesKey="user", targetPath="db.user")
        + refer(valuesKey="number", targetPath="db.port"),
    ],
    ids=["top-level key", "map from an earlier entry", "second targetPath in a map"],
)
def test_an_inline_value_can_override_a_target_path(references: list[dict[str, Any]]) -> None:
    inline = {"size": 1, "db": {"port": 1, "user": "web"}}
    entries = {"values.yaml": "db: {user: web}", "number": "2", "user": "web"}
    data = manifest("ConfigMap", "data", data=entries)
    spec = read_release(data, values=inline, valuesFrom=references)
    assert get_release(spec).values == (inline,)


KEY = "values.yaml"
USER = {"targetPath": "db.user"}
EXTERNAL = {"target": {"name": "data"}, "data": [{"secretKey": KEY}]}


@pytest.mark.parametrize(
    ("secret", "fields", "is_defined"),
    [
        ("", USER, False),
        (manifest("Secret", "data"), USER, False),
        (manifest("Secret", "data", stringData={KEY: CANARY}), USER, True),
        (manifest("Secret", "data", data={KEY: ENCRYPTED}), USER, True),
        (manifest("Secret", "data", stringData={KEY: f"db: {{user: {CANARY}}}"}), {}, True),
        (manifest("SealedSecret", "data", spec={"encryptedData": {KEY: "x"}}), USER, True),
        (manifest("ExternalSecret", "other", spec=EXTERNAL), USER, True),
        (manifest("ExternalSecret", "data", spec={"dataFrom": [{}]}), USER, False),
    ],
)
def test_a_value_of_a_secret_is_a_placeholder(
    secret: str, fields: dict[str, Any], is_defined: bool
) -> None:
    spec = read_release(secret, valuesFrom=refer("Secret", **fields))
    assert get_release(spec).values == ({"db": {"user": "placeholder-for-db-user"}},)
    assert [item.is_defined for item in spec.placeholders] == [is_defined]
    assert_absent(CANARY, repr(spec))


@pytest.mark.parametrize(
    ("others", "spec", "error", "message"),
    [
        ("", {"valuesFrom": refer()}, NotRenderable, "no planned file defines it"),
        (manifest("ConfigMap", "data"), {"valuesFrom": refer()}, AgentRejected, "key not found"),
        ("", {"valuesFrom": refer("Service")}, AgentRejected, "expected ConfigMap or Secret"),
        ("", {"install": {"crd": "Skip"}}, UndeclaredField, "spec.install.crd: field not declared"),
        ("", {"targetnamespace": "a"}, UndeclaredField, "Did you mean targetNamespace"),
        ("", {"install": {"retries": 1}}, UndeclaredField, "Move it into remediation"),
        ("", {"install": {"values": {}}}, UndeclaredField, "Move it one level up"),
        ("", {"future": 1, "intreval": "1m"}, UndeclaredField, "spec.intreval"),
        ("", {"install": {"future": 1}}, NotRenderable, "future isn't a field of Flux 2.10"),
        ("", {"chart": {"spec": {"url": "oci://a.test/b"}}}, AgentRejected, "url isn't a field"),
        ("", {"chart": {"kind": "OCIRepository", **CHART}}, AgentRejected, "chart isn't a field"),
        ("", {"chartRef": SOURCE}, AgentRejected, "either spec.chart or spec.chartRef"),
        (
            manifest("GitRepository", "flux-system", ref={"future": "1.x"}),
            {},
            NotRenderable,
            "flux-system: spec.ref.future",
        ),
    ],
)
def test_says_whether_flux_or_foretell_cannot_read_a_release(
    others: str, spec: dict[str, Any], error: type[AgentRejected], message: str
) -> None:
    with pytest.raises(AgentRejected, match=message) as caught:
        read_release(others, **spec)
    assert caught.type is error


def test_reads_the_options_of_a_release() -> None:
    options: Any = {"install": {"skipCRDs": True}, "upgrade": {"crds": "Skip"}}
    options["upgrade"]["disableSchemaValidation"] = True
    release = get_release(read_release(test={"enable": True}, **options))
    assert (release.includes_crds, release.skips_tests) == (False, False)
    assert release.skips_schema_validation


def test_a_field_of_an_older_version_is_unknown() -> None:
    text = manifest("Kustomization", "web", sourceRef=SOURCE, patchesJson6902=[{}])
    (deployer,) = parse(text.replace("/v1", "/v1beta2"))
    with pytest.raises(NotRenderable, match=r"spec\.patchesJson6902 isn't supported"):
        read_kustomization(deployer, [])


@pytest.mark.parametrize(
    ("post_build", "values"),
    [
        ({"substitute": {}}, None),
        ({"substituteStrategy": "Always"}, {}),
        ({"substituteFrom": refer(), "substitute": {"A": "x\ny"}}, {"A": "xy", "B": "b"}),
        ({"substituteFrom": refer() + refer("Secret")}, {"A": "${A}", "B": "b"}),
    ],
)
def test_reads_variables(post_build: dict[str, Any], values: dict[str, str] | None) -> None:
    deployer, *objects = parse(
        manifest("Kustomization", "web", sourceRef=SOURCE, postBuild=post_build)
        + manifest("ConfigMap", "data", data={"A": "a", "B": "b"})
        + manifest("Secret", "data", stringData={"A": CANARY})
    )
    variables = read_kustomization(deployer, objects).variables
    assert (variables and variables.values) == values


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"postBuild": {"substitute": {"a-b": "c"}}}, "'a-b' var name"),
        ({"postBuild": {"substitute": {"A": 1}}}, r"spec\.postBuild\.substitute\.A: expected text"),
        ({"postBuild": {"substituteStrategy": "always"}}, "expected one of WithVariables, Always"),
        ({"components": ["https://git.example.test/a/b"]}, "must be local and relative"),
        ({"sourceRef": {}}, r"spec\.sourceRef: expected a kind and a name"),
    ],
)
def test_refuses_a_kustomization_as_flux_does(spec: dict[str, Any], message: str) -> None:
    (deployer,) = parse(manifest("Kustomization", "web", **{"sourceRef": SOURCE} | spec))
    with pytest.raises(AgentRejected, match=message) as caught:
        read_kustomization(deployer, [])
    assert caught.type is AgentRejected


def test_the_top_directory_has_the_url_of_its_source() -> None:
    deployer, *objects = parse(
        manifest("Kustomization", "web", sourceRef=SOURCE, path="./")
        + manifest("GitRepository", "flux-system", url=URL)
    )
    assert [(item.path, item.url) for item in list_paths(deployer, objects)] == [(".", URL)]


def test_an_inline_oci_repository_is_read_like_a_referenced_one() -> None:
    """Source: "Chart template" in docs/spec/v2/helmreleases.md (helm-controller 1.7.3)."""
    spec = {"url": "oci://registry.test/charts/web", "ref": {"semver": "6.x"}}
    reference = {"kind": "OCIRepository", "name": "web"}
    referenced = read_release(
        manifest("OCIRepository", "web", **spec), chart=None, chartRef=reference
    )

    assert read_release(chart={"kind": "OCIRepository", "spec": spec}) == referenced
    assert read_release(chart={"kind": "HelmChart", **CHART}) == read_release()


def test_an_artifact_can_be_generated_for_another_namespace() -> None:
    """Source: `OutputArtifact` in api/v1beta1/artifactgenerator_types.go (source-watcher 2.3.2)."""
    copy = {"from": "@repo/apps/**", "to": "@artifact/", "optional": True}
    artifacts = [{"name": "apps", "namespace": "team", "copy": [copy]}]
    sources = [{"alias": "repo", **SOURCE}]
    generator = manifest("ArtifactGenerator", "all", sources=sources, artifacts=artifacts)

    def read(namespace: str) -> DeploySpec:
        source = {"kind": "ExternalArtifact", "name": "apps", "namespace": namespace}
        text = manifest("Kustomization", "web", path="web", sourceRef=source)
        deployer, *objects = parse(text + generator)
        return read_kustomization(deployer, objects)

    location = read("team").sources[0].location
    assert isinstance(location, GitPath)
    assert location.path == "apps/web"
    with pytest.raises(NotRenderable, match="ExternalArtifact apps"):
        read("shop")
