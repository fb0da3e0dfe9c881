"""What Foretell reads from a chart before Helm does, and how often it renders the chart."""

import gzip
import io
import json
import sys
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest

from foretell.errors import AgentRejected, AgentUnavailable, NotRenderable
from foretell.frozen import replace
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.chart_info import read_chart
from foretell.kubernetes.helm.client import HelmBinary
from foretell.kubernetes.helm.config import HelmConfig
from foretell.kubernetes.helm.dependencies import add_dependencies
from foretell.kubernetes.helm.live_release import read_live_release
from foretell.kubernetes.helm.render import HelmRunner
from foretell.kubernetes.helm.render_inputs import HelmInputs, read_values_file
from foretell.kubernetes.helm.templates.features import TemplateFeature
from foretell.kubernetes.helm.value_uses import read_switches
from foretell.kubernetes.helm.version_ranges import is_in_range
from foretell.kubernetes.source_agents.helm_agent import HelmAgent
from foretell.reasons import Reason
from foretell.system.agent_settings import AgentSettings
from foretell.system.checkout_provider import CheckoutProvider
from foretell.system.net.allowed_servers import UNRESTRICTED
from foretell.system.settings import make_settings
from foretell.testing.agents import agent_tools, make_context, make_side
from tests.support.helm.chart_server import Server

REPOSITORY = "https://charts.example.test"


@pytest.mark.parametrize(
    ("locked", "versions"),
    [
        ([("redis", "19.1.0"), ("redis", "20.3.1")], ["19.1.0", "20.3.1"]),
        ([("redis", "19.1.0")], ["^19", "^20"]),  # out of date: helm would refuse it
        ([], ["^19", "^20"]),
        ([("redis", "19.1.0"), ("redis", "19.1.0")], ["19.1.0", "^20"]),
    ],
)
def test_each_dependency_has_the_version_that_its_lock_file_pins(
    tmp_path: Path, locked: list[tuple[str, str]], versions: list[str]
) -> None:
    def format_dependencies(pairs: list[tuple[str, str]]) -> str:
        entries = [{"name": n, "version": v, "repository": REPOSITORY} for n, v in pairs]
        return json.dumps({"apiVersion": "v2", "name": "web", "dependencies": entries})

    (tmp_path / "Chart.yaml").write_text(format_dependencies([("redis", "^19"), ("redis", "^20")]))
    (tmp_path / "Chart.lock").write_text(format_dependencies(locked))
    assert [
        dependency.version for dependency in read_chart(tmp_path).missing_dependencies
    ] == versions


@pytest.mark.parametrize(
    ("condition", "uses_capabilities"),
    [
        ('.Capabilities.APIVersions.Has "policy/v1"', False),
        ('.Capabilities.APIVersions.Has "networking.k8s.io/v1/Ingress"', False),
        ('.Capabilities.APIVersions.Has "v1"', False),
        ('$.Capabilities.APIVersions.Has "monitoring.coreos.com/v1"', True),
        ('.Capabilities.APIVersions.Has "gateway.networking.k8s.io/v1"', True),
        (".Capabilities.APIVersions.Has .Values.api", True),
        ('has "acme.test/v1" .Capabilities.APIVersions', True),
    ],
)
def test_only_checks_for_custom_apis_need_a_cluster(
    tmp_path: Path, condition: str, uses_capabilities: bool
) -> None:
    (tmp_path / "Chart.yaml").write_text("name: web\n")
    (tmp_path / "templates").mkdir()
    (tmp_path / "templates" / "budget.yaml").write_text(f"{{{{ if {condition} }}}}{{{{ end }}}}")
    assert read_chart(tmp_path).uses_capabilities is uses_capabilities


def write_chart(directory: Path, file: str, template: str) -> None:
    path = directory / file
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(template)
    (directory / "Chart.yaml").write_text("name: web\n")


@pytest.mark.parametrize(
    ("file", "template", "uses_random_functions", "may_repeat"),
    [
        ("templates/a.yaml", "{{ randAlphaNum 12 }}", True, False),
        ("templates/a.yaml", "{{ randNumeric 1 }}", True, True),
        ("templates/a.yaml", "{{ keys .Values.zones | first }}", True, True),
        ("templates/a.yaml", "{{ keys .Values.zones | sortAlpha | first }}", False, False),
        ("templates/a.yaml", "{{ .Values.keys }} {{ $values }}", False, False),
        ("templates/a.yaml", '{{ printf `{"id":"%s"}` uuidv4 }}', True, False),
        ("templates/a.yaml", "{{ .Values.a }} now {b} random", False, False),
        ("files/for-tpl.yaml", "{{ uuidv4 }}", True, False),
        ("README.md", "{{ uuidv4 }}", False, False),
    ],
)
def test_random_functions_are_found_in_all_files_that_a_template_can_render(
    tmp_path: Path, file: str, template: str, uses_random_functions: bool, may_repeat: bool
) -> None:
    write_chart(tmp_path, file, template)
    content = read_chart(tmp_path)
    random_features = content.features & {TemplateFeature.RANDOM, TemplateFeature.LOW_ENTROPY}
    assert bool(random_features) == uses_random_functions
    assert (TemplateFeature.LOW_ENTROPY in random_features) == may_repeat


async def test_a_random_value_that_is_the_same_twice_by_chance_is_still_found(
    tmp_path: Path,
) -> None:
    chart = tmp_path / "chart"
    write_chart(chart, "templates/a.yaml", "{{ randInt 0 2 }}")
    helm = tmp_path / "helm"
    renders = tmp_path / "renders"
    # Fails for a copy of the chart, as helm does. Prints 0 for the first three renders, then 1.
    start = '#!/bin/sh\ncase "$*" in *chart.tgz*) exit 1;; esac\n'
    helm.write_text(f"{start}echo >> {renders}\nexpr $(wc -l < {renders}) '>' 3\ntrue\n")
    helm.chmod(0o755)
    inputs = HelmInputs(Chart("web", chart, None, read_chart(chart)), "web", "shop", None, (), {})
    async with agent_tools() as tools:
        rendered = await HelmRunner().template(tools, HelmBinary(helm, "v3"), inputs)
    assert rendered.second_render != rendered.text


async def test_values_are_passed_to_helm_without_a_file(tmp_path: Path) -> None:
    chart = tmp_path / "chart"
    write_chart(chart, "templates/a.yaml", "kind: ConfigMap")
    helm = tmp_path / "helm"
    # Prints its input, and fails if a file in its directory has the same text.
    helm.write_text("#!/bin/sh\n! grep -rq canary . && cat\n")
    helm.chmod(0o755)
    values = {"password": "canary"}
    inputs = HelmInputs(
        Chart("web", chart, None, read_chart(chart)), "web", "shop", None, (), values
    )
    async with agent_tools() as tools:
        rendered = await HelmRunner().template(tools, HelmBinary(helm, "v3"), inputs)
    assert json.loads(rendered.text) == values


async def test_a_relative_repository_is_refused_with_a_hint(tmp_path: Path) -> None:
    checkouts = CheckoutProvider(AgentSettings(trusted=True, cache_dir=tmp_path))
    with pytest.raises(AgentRejected, match="write a URL or an absolute path"):
        await checkouts.find("charts/web", repo_url="../shop", revision=None, checkout=None)


def pack(files: dict[str, bytes], *, before: bytes = b"") -> bytes:
    """Return a packed chart `sub`. `before` is a piece of an archive that comes first."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(f"sub/{name}")
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    return gzip.compress(before + buffer.getvalue(), compresslevel=1)


def make_long_name() -> bytes:
    """Return an entry whose name is 70 MB long. Python reads names into memory."""
    entry = tarfile.TarInfo("x")
    entry.type, entry.size = tarfile.GNUTYPE_LONGNAME, 70 * 1024**2
    return entry.tobuf() + bytes(entry.size)


CHART = {"Chart.yaml": b"name: sub\nversion: 1.0.0\n"}


def pack_nested(times: int) -> bytes:
    packed = pack(CHART)
    for _ in range(times):
        packed = pack({**CHART, "charts/sub-1.0.0.tgz": packed})
    return packed


INVALID_ARCHIVES: dict[str, tuple[Callable[[], bytes], str]] = {
    "long name": (lambda: pack(CHART, before=make_long_name()), "unpacks to more than 64 MiB"),
    "large file": (
        lambda: pack({**CHART, "a": bytes(70 * 1024**2)}),
        "unpacks to more than 64 MiB",
    ),
    "many packed charts": (
        lambda: pack({f"charts/{n}.tgz": pack({"a": bytes(20 * 1024**2)}) for n in range(5)}),
        "unpacks to more than 64 MiB",
    ),
    "deep": (lambda: pack_nested(20), "nested more than 8 levels deep"),
    "many files": (
        lambda: pack(CHART, before=tarfile.TarInfo("sub/a").tobuf() * 20_000),
        "more than 20,000 files",
    ),
    "global name": (
        lambda: pack(CHART, before=tarfile.TarInfo.create_pax_global_header({"path": "sub/a"})),
        "has unusual headers",
    ),
    "invalid header": (
        lambda: pack(CHART, before=tarfile.TarInfo("sub/a").tobuf() + b"x" * 512),
        "has unusual headers",
    ),
    "not an archive": (lambda: b"no", "is not a packed chart"),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "place"),
    [
        *((name, "charts/sub-1.0.0.tgz") for name in INVALID_ARCHIVES),
        # A chart that is itself packed has the same reader: one case for each way into it.
        *((name, "../sub-1.0.0.tgz") for name in ("large file", "deep", "not an archive")),
    ],
)
def test_a_packed_chart_has_limits_on_what_it_unpacks_to(
    tmp_path: Path, name: str, place: str
) -> None:
    make, message = INVALID_ARCHIVES[name]
    chart = tmp_path / "web"
    (chart / "charts").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("name: web\n")
    (chart / place).write_bytes(make())
    with pytest.raises(AgentRejected, match=message):
        read_chart(chart if place.startswith("charts/") else chart / place)


def test_a_large_values_file_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "Chart.yaml").write_text("name: web\n")
    (tmp_path / "values.yaml").write_text("\n" * 8_000_000)
    with pytest.raises(AgentRejected, match=r"the chart's values.yaml is over 5 MiB"):
        read_chart(tmp_path)


def test_files_in_a_linked_directory_belong_to_the_chart(tmp_path: Path) -> None:
    write_chart(tmp_path, "common/a.yaml", "replicas: 1")
    write_chart(tmp_path / "web", "values.yaml", "")
    (tmp_path / "web/templates").symlink_to("../common")
    before = read_chart(tmp_path / "web")
    (tmp_path / "common/a.yaml").write_text("replicas: 2")
    assert read_chart(tmp_path / "web").content_digest != before.content_digest


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("./values.schema.json", tarfile.REGTYPE),
        ("sub\\values.schema.json", tarfile.REGTYPE),
        ("sub/values.schema.json/x/..", tarfile.REGTYPE),
        ("sub/values.schema.json", b"Z"),
    ],
)
def test_a_packed_schema_is_found_wherever_helm_finds_it(
    tmp_path: Path, name: str, kind: bytes
) -> None:
    entry = tarfile.TarInfo(name)
    entry.type, entry.size = kind, tarfile.BLOCKSIZE
    schema = b'{"$ref": "file:///etc/key.json"}'.ljust(entry.size)
    (tmp_path / "sub.tgz").write_bytes(pack(CHART, before=entry.tobuf() + schema))
    assert read_chart(tmp_path / "sub.tgz").has_external_schema


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has files in memory")
async def test_credentials_are_passed_to_helm_without_a_file_on_the_disk(tmp_path: Path) -> None:
    helm = tmp_path / "helm"
    # `grep -r` doesn't follow links, `grep -R` does.
    helm.write_text(
        "#!/bin/sh\n! grep -rq canary . && grep -Rq canary . && echo 'in memory' >&2\nexit 1\n"
    )
    helm.chmod(0o755)
    tool = HelmBinary(helm, "4.0.0")
    config = HelmConfig(chart="web", kubeconfig="users: [{user: {token: canary}}]")
    with pytest.raises(AgentUnavailable, match="in memory"):
        await read_live_release(tool, "web", config, UNRESTRICTED)


def test_a_large_values_file_is_read(tmp_path: Path) -> None:
    values = {"a": [0] * 25_000}
    write_chart(tmp_path, "values.yaml", json.dumps(values))
    chart = Chart("web", tmp_path, tmp_path, read_chart(tmp_path))
    assert read_values_file(chart, "values.yaml").values == values


def test_too_many_values_exceed_a_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("foretell.kubernetes.helm.values._MAX_VALUES", 100)
    write_chart(tmp_path, "values.yaml", json.dumps({"a": [0] * 99}))
    chart = Chart("web", tmp_path, tmp_path, read_chart(tmp_path))
    write_chart(tmp_path, "values.yaml", json.dumps({"a": [0] * 100}))
    with pytest.raises(AgentRejected, match="more than 100 values"):
        read_chart(tmp_path)
    with pytest.raises(NotRenderable, match="more than 100 values") as refusal:
        read_values_file(chart, "values.yaml")
    assert refusal.value.diagnostic_reason is Reason.LIMIT


def test_local_dependencies_are_counted_before_they_are_copied(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("foretell.kubernetes.helm.files.archives.MAX_CHART_BYTES", 1_000)
    for name in ("web", "first", "second"):
        write_chart(tmp_path / name, "data", "x" * 400)
    entries = [{"name": name, "repository": f"file://../{name}"} for name in ("first", "second")]
    (tmp_path / "web/Chart.yaml").write_text(json.dumps({"dependencies": entries}))
    with pytest.raises(AgentRejected, match="chart second unpacks to more than"):
        add_dependencies(tmp_path / "web", tmp_path, tmp_path / "cache", {})


@pytest.mark.parametrize(
    ("is_local", "attempt", "error"),
    [(True, 2, AgentUnavailable), (True, 3, AgentRejected), (False, 3, AgentUnavailable)],
)
async def test_a_local_plan_gives_up_after_three_attempts(
    tmp_path: Path, server: Server, is_local: bool, attempt: int, error: type[Exception]
) -> None:
    helm = tmp_path / "helm"
    helm.write_text("#!/bin/sh\necho v4.0.0")
    server.pages["/index.yaml"] = 503, {"Retry-After": "0"}, b""
    helm.chmod(0o755)
    side = make_side({"chart": "web", "repoURL": server.url})
    context = replace(make_context("helm", current=None, proposed=side), attempt=attempt)
    settings = make_settings(helm=helm, cache_dir=tmp_path / "cache", private_hosts=("127.0.0.1",))
    async with agent_tools(settings) as tools:
        agent = HelmAgent(replace(tools, settings=replace(tools.settings, trusted=is_local)))
        with pytest.raises(error, match="status 503"):
            await agent.plan_masked(context, None)


@pytest.mark.parametrize(
    ("constraint", "is_allowed"),
    [
        *((text, True) for text in ("1.2.3", "v1.2.3", "^1.1", "~1.2.0", "1.x.x", ">= 1.0.0", "*")),
        *((text, False) for text in ("1.2.4", "1.2.3-rc.1", "^1.3", "^0.9", "~1.1", "2.x", ">=2")),
        *((text, True) for text in (">=1.0 <2.0", ">1.1, <=1.2", "1 - 1.2", "^2 || ^1", "!=1.3")),
        *((text, False) for text in (">=2.0 <3.0", ">=1,<1.2.3", "1.3 - 2", "^2 || ^3", ">1.2")),
        *((text, False) for text in ("!=1.2.x", ">=1.2.4-0", "~>1.1", "1.2.3+build", "latest")),
        ("~0.0.0", True),
        ("~0.0", False),
    ],
)
def test_an_outdated_lock_file_does_not_hide_a_new_version(
    tmp_path: Path, constraint: str, is_allowed: bool
) -> None:
    for file, version in (("Chart.yaml", constraint), ("Chart.lock", "1.2.3")):
        entry = {"name": "redis", "version": version, "repository": REPOSITORY}
        (tmp_path / file).write_text(json.dumps({"dependencies": [entry]}))
    (dependency,) = read_chart(tmp_path).dependencies
    assert dependency.version == ("1.2.3" if is_allowed else constraint)


@pytest.mark.parametrize(
    ("constraint", "is_allowed"),
    [("^1", False), ("^1.0.0-0", True), (">1.2.3-rc.9 <1.2.3", True), (">=1.2.3-rc.a", False)],
)
def test_a_locked_prerelease_needs_a_range_with_a_prerelease(
    constraint: str, is_allowed: bool
) -> None:
    assert is_in_range("1.2.3-rc.10", constraint) is is_allowed


def test_a_packed_dependency_does_not_count_for_a_shorter_name(tmp_path: Path) -> None:
    entries = [{"name": name, "repository": REPOSITORY} for name in ("redis", "redis-cluster")]
    (tmp_path / "Chart.yaml").write_text(json.dumps({"dependencies": entries}))
    (tmp_path / "charts").mkdir()
    (tmp_path / "charts/redis-cluster-1.0.0-rc.1.tgz").write_bytes(pack(CHART))
    assert [entry.name for entry in read_chart(tmp_path).missing_dependencies] == ["redis"]


@pytest.mark.parametrize("name", ["../../../../outside", "team/redis", "a" * 300, "a\0b"])
def test_a_pulled_dependency_stays_in_charts_whatever_its_name(tmp_path: Path, name: str) -> None:
    chart, archive = tmp_path / "web", tmp_path / "pulled.tgz"
    chart.mkdir()
    entry = {"name": name, "repository": REPOSITORY}
    (chart / "Chart.yaml").write_text(json.dumps({"dependencies": [entry]}))
    tarfile.open(archive, "w:gz").close()
    pulled = dict.fromkeys(read_chart(chart).dependencies, archive)

    copy, _ = add_dependencies(chart, tmp_path, tmp_path / "cache", pulled)

    assert [path.parent for path in tmp_path.rglob("*-pulled.tgz")] == [copy / "charts"]


@pytest.mark.parametrize("directory", ["db", "local-0-db"])
@pytest.mark.parametrize(
    ("aliases", "keys"), [([], ("db.on",)), ([""], ("db.on",)), (["a", "b"], ("a.on", "b.on"))]
)
def test_a_subchart_reads_values_under_its_name_or_aliases(
    tmp_path: Path, directory: str, aliases: list[str], keys: tuple[str, ...]
) -> None:
    write_chart(tmp_path, f"charts/{directory}/templates/a.yaml", "{{ if .Values.on }}{{ end }}")
    write_chart(tmp_path, f"charts/{directory}/Chart.yaml", "name: db")
    entries = [{"name": "db", "alias": alias} for alias in aliases]
    (tmp_path / "Chart.yaml").write_text(json.dumps({"dependencies": entries}))
    chart = Chart("web", tmp_path, None, read_chart(tmp_path))

    switches = read_switches(chart.files, [("db", "on"), ("a", "on"), ("b", "on")])

    assert set(map(".".join, switches)) == set(keys)


@pytest.mark.parametrize(
    ("test", "is_switch"), [("", False), ("not", False), ("empty", False), ("eq `a`", True)]
)
def test_a_test_for_presence_makes_no_printed_text_a_switch(
    tmp_path: Path, test: str, is_switch: bool
) -> None:
    condition = f"{test} .Values.key".strip()
    write_chart(
        tmp_path, "templates/a.yaml", "{{ if " + condition + " }}{{ end }}{{ .Values.key }}"
    )
    chart = Chart("web", tmp_path, None, read_chart(tmp_path))

    assert bool(read_switches(chart.files, [("key",)])) is is_switch


@pytest.mark.parametrize("file", ["values.yaml", "charts/db/values.yaml"])
def test_every_document_of_the_default_values_counts(tmp_path: Path, file: str) -> None:
    write_chart(tmp_path, file, "password: for-helm-3\n")
    old = read_chart(tmp_path)
    write_chart(
        tmp_path, file, "password: for-helm-3\n---\npassword: for-helm-4\na: '{{ lookup }}'"
    )
    new = read_chart(tmp_path)
    inputs = HelmInputs(Chart("web", tmp_path, None, new), "web", "app", None, (), {})

    assert {values.get("password") for values in inputs.values_to_mask} >= {
        "for-helm-3",
        "for-helm-4",
    }
    assert new.defaults_fingerprint != old.defaults_fingerprint
    assert new.uses_lookup


@pytest.mark.parametrize("file", ["ci/a.yaml", "docs/a.txt", "README.md"])
@pytest.mark.parametrize("is_read", [True, False])
def test_docs_are_code_if_a_template_reads_them(tmp_path: Path, file: str, is_read: bool) -> None:
    write_chart(tmp_path, "templates/a.yaml", f'{{{{ .Files.Get "{file if is_read else "a"}" }}}}')
    write_chart(tmp_path, file, "old")
    old = read_chart(tmp_path).fingerprint
    write_chart(tmp_path, file, "new")
    assert (read_chart(tmp_path).fingerprint.templates_digest != old.templates_digest) is is_read
