"""The installed command works where only a proxy finds outside hosts, which have a private CA."""

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import certifi
import httpx
import jwt
import pytest
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.routing import Route

from foretell.reasons import Reason
from foretell.system.clock import SystemClock
from foretell.system.net.http_server import serve_app
from tests.support.canary import assert_absent
from tests.support.company_network import (
    BLOCKED_HOST,
    INTRANET_HOST,
    PASSWORD,
    PROXY,
    REGISTRY,
    Company,
    open_company,
)
from tests.support.everyday.plans import Run
from tests.support.everyday.routes import URL
from tests.support.forges.ci_jobs import (
    GITHUB_TOKEN,
    Branches,
    make_github,
    make_github_variables,
    write_event,
)
from tests.support.forges.git_server import serve_git
from tests.support.git import commit_files, write_files
from tests.support.helm.chart_server import serve
from tests.support.kubernetes.gitops import manifest
from tests.support.server import installation
from tests.support.server.installation import (
    FORETELL,
    Installation,
    Server,
    make_inventory,
    open_installation,
    put_inventory,
    request_plan,
)
from tests.support.server.signing_keys import KEY, make_jwk
from tests.support.services.argocd import ADMIN, Chart, FakeArgoCD, make_application
from tests.support.services.github import serve_github
from tests.support.services.terraform_cloud.server import FakeTerraformCloud
from tests.support.services.terraform_cloud.state import Access, Script
from tests.support.waiting import TIMEOUT

FindTool = Callable[[str], Path]
GITHUB, CHARTS, GIT = "api.github.example.com", "charts.example.com", "git.example.com"
LOGIN, KEYS, TOKENS, PEOPLE = (f"{name}.example.com" for name in ("id", "keys", "tokens", "people"))
ARGO_CD, TERRAFORM, ARCHIVIST = (f"{name}.example.com" for name in ("argo", "tfe", "archivist"))
INSIDE_NAMES = ("charts.corp.internal", "charts.local", "charts.tools.svc", "charts")
HOSTS = (GITHUB, CHARTS, GIT, LOGIN, KEYS, TOKENS, PEOPLE, ARGO_CD, TERRAFORM, ARCHIVIST)
ENV = {"HTTPS_PROXY": PROXY, "FORETELL_USE_PROXY": "true", "FORETELL_LOG_LEVEL": "debug"}
VERSIONS = ("1.0.0", "1.1.0")
GIT_URL = f"https://{GIT}/bases/.git"
SOURCES = {"web": f"https://{CHARTS}", "oci": f"oci://{REGISTRY}/acme", "git": GIT_URL}


@pytest.fixture
async def company(real_tool: FindTool, tmp_path: Path) -> AsyncIterator[Company]:
    hosts = (*HOSTS, *INSIDE_NAMES)
    async with open_company(tmp_path / "company", real_tool("tinyproxy"), hosts) as company:
        yield company


def on_443(*hosts: str) -> set[str]:
    return {f"{host}:443" for host in hosts}


def write_release(name: str, url: str, version: str) -> str:
    source = {"kind": "HelmRepository", "name": name}
    chart = {"spec": {"chart": "web", "version": version, "sourceRef": source}}
    kind = "oci" if url.startswith("oci:") else "default"
    repository = manifest("HelmRepository", name, url=url, type=kind)
    return repository + manifest("HelmRelease", name, chart=chart)


def write_git_source(name: str, url: str, version: str) -> str:
    source = {"kind": "GitRepository", "name": name}
    repository = manifest("GitRepository", name, url=url, ref={"tag": version})
    return repository + manifest("Kustomization", name, sourceRef=source, path="./app")


@dataclass
class Pipeline:
    """A CI job inside the company."""

    company: Company
    directory: Path
    real_tool: FindTool

    async def plan(self, sources: dict[str, str], **env: str) -> Run:
        """Plan a pull request that upgrades each source, by name. No output has the password."""

        def write_sources(version: str) -> dict[str, str]:
            files = {}
            for name, url in sources.items():
                write = write_git_source if url.endswith(".git") else write_release
                files[f"clusters/prod/{name}.yaml"] = write(name, url, version)
            return files

        old, new = map(write_sources, VERSIONS)
        old["foretell.yaml"] = json.dumps({"discovery": {"allowedSources": [*sources.values()]}})
        branches = Branches(self.directory / "shop", old, new, {})
        branches.git("remote", "add", "origin", URL)
        github, event = make_github(branches.head), self.directory / "event.json"
        write_event(event, branches.head)
        variables = make_github_variables(f"https://{GITHUB}", event) | {
            "GITHUB_TOKEN": GITHUB_TOKEN,
            "FORETELL_HELM": str(self.real_tool("helm4")),
            "FORETELL_KUSTOMIZE": str(self.real_tool("kustomize")),
            "FORETELL_DATA_DIR": str(self.directory / "data"),
        }

        async with serve_github(github) as address:
            self.company.publish(GITHUB, address)
            options = ("--local", "--comment", "--no-validate", "-o", "json")
            process = await self.company.run(
                FORETELL, "plan", *options, cwd=branches.directory, env=ENV | variables | env
            )

        comment = "".join(comment.body for comment in github.comments.values())
        document = json.loads(process.stdout or "{}")
        result = Run(process.returncode, document, process.stderr, comment)
        assert_no_password(result.text)
        return result

    async def run_helm(self, *arguments: str) -> None:
        helm = self.real_tool("helm4")
        process = await self.company.run(helm, *arguments, cwd=self.directory, env=ENV)
        assert process.returncode == 0, process.stderr


def assert_no_password(output: str) -> None:
    assert_absent(PASSWORD, output)
    assert_absent(f"robot:{PASSWORD}", output)  # as in the header Proxy-Authorization


@pytest.fixture
def pipeline(company: Company, real_tool: FindTool, tmp_path: Path) -> Pipeline:
    return Pipeline(company, tmp_path, real_tool)


def read_failures(result: Run) -> dict[str, str]:
    """Return why each source wasn't fetched, by the name of its HelmRelease, or "git"."""
    assert result.document, result.log
    assert result.reasons <= {Reason.NOT_FETCHED}, result.messages
    return {each.subject.rpartition("/")[2] or "git": each.detail for each in result.diagnostics}


def commit_base(directory: Path) -> None:
    for version in VERSIONS:
        base = {"app/map.yaml": manifest("ConfigMap", "git", data={"v": version})}
        commit_files(directory / "bases", base, tag=version)


def list_config_maps(result: Run) -> set[str]:
    return {change["name"] for change in result.changes if change["kind"] == "ConfigMap"}


async def test_a_pull_request_gets_its_charts_and_git_source_through_the_proxy(
    pipeline: Pipeline, company: Company, real_tool: FindTool, tmp_path: Path
) -> None:
    company.start_registry(real_tool("docker-registry"))
    template = manifest("ConfigMap", "'{{ .Release.Name }}'", data={"v": "{{ .Chart.Version }}"})
    for version in VERSIONS:
        chart = f"apiVersion: v2\nname: web\nversion: {version}\n"
        write_files(tmp_path / "web", {"Chart.yaml": chart, "templates/map.yaml": template})
        await pipeline.run_helm("package", "web", "--destination", "site")
        await pipeline.run_helm("push", f"site/web-{version}.tgz", f"oci://{REGISTRY}/acme")
    await pipeline.run_helm("repo", "index", "site")
    assert set(company.take_requests()) == on_443(REGISTRY)
    commit_base(tmp_path / "git")

    with serve() as site, serve_git(tmp_path / "git") as git_address:
        site.pages = {f"/{file.name}": file.read_bytes() for file in (tmp_path / "site").iterdir()}
        company.publish(CHARTS, site.url)
        company.publish(GIT, git_address)
        result = await pipeline.plan(SOURCES)

    assert read_failures(result) == {}
    assert list_config_maps(result) == set(SOURCES)
    assert "ConfigMap" in result.comment
    assert set(company.take_requests()) == on_443(GITHUB, CHARTS, REGISTRY, GIT)


async def test_without_the_setting_the_message_names_the_unused_proxy(
    pipeline: Pipeline, company: Company
) -> None:
    result = await pipeline.plan(SOURCES, FORETELL_USE_PROXY="false")

    failures = read_failures(result)
    assert failures.keys() == SOURCES.keys()
    for message in failures.values():
        assert "HTTPS_PROXY" in message
        assert "FORETELL_USE_PROXY" in message
    assert "HTTPS_PROXY" in result.comment.replace("\\", "")
    assert set(company.take_requests()) == on_443(GITHUB)  # the forge needs no setting


async def test_hosts_that_may_be_private_never_reach_the_proxy(
    pipeline: Pipeline, company: Company
) -> None:
    urls = [f"https://{host}" for host in (*INSIDE_NAMES, INTRANET_HOST, "10.0.0.1")]
    urls += [f"https://{CHARTS}:8443", f"http://{CHARTS}"]
    sources = {f"app-{number}": url for number, url in enumerate(urls)}
    sources["git"] = f"https://{INSIDE_NAMES[0]}/bases.git"

    result = await pipeline.plan(sources, HTTP_PROXY=PROXY)

    failures = read_failures(result)
    assert failures.keys() == sources.keys()
    for message in failures.values():
        assert "FORETELL_PRIVATE_HOSTS" in message
    assert set(company.take_requests()) == on_443(GITHUB)


async def test_an_allowed_private_host_uses_the_proxy_unless_no_proxy_has_it(
    pipeline: Pipeline, company: Company, tmp_path: Path
) -> None:
    commit_base(tmp_path / "git")
    hosts = {"direct": INTRANET_HOST, "proxied": INSIDE_NAMES[0]}
    sources = {name: f"https://{host}" for name, host in hosts.items()}
    sources["git"] = f"https://{INTRANET_HOST}/bases/.git"

    with serve_git(tmp_path / "git") as address:
        for host in hosts.values():
            company.publish(host, address)
        result = await pipeline.plan(
            sources,
            FORETELL_PRIVATE_HOSTS=",".join(hosts.values()),
            NO_PROXY="fd00::/8,[::1],no sense,*.corp.example.com",
        )

    assert list_config_maps(result) == {"git"}
    for name in hosts:
        assert "404" in read_failures(result)[name]  # the git server has no index.yaml
    assert set(company.take_requests()) == on_443(GITHUB, hosts["proxied"])


async def test_a_refusal_of_the_proxy_is_not_retried(pipeline: Pipeline, company: Company) -> None:
    sources = {"web": f"https://a.{BLOCKED_HOST}", "git": f"https://b.{BLOCKED_HOST}/bases.git"}

    result = await pipeline.plan(sources)

    failures = read_failures(result)
    assert failures.keys() == sources.keys()
    for message in failures.values():
        assert "403" in message
        assert "proxy" in message
    requests = company.take_requests()
    for name in "ab":
        assert 1 <= requests.count(f"{name}.{BLOCKED_HOST}:443") <= len(VERSIONS)


@pytest.mark.parametrize(
    ("env", "words"),
    [
        ({"HTTPS_PROXY": PROXY.replace("robot", "nobody")}, "HTTPS_PROXY"),
        ({"SSL_CERT_FILE": certifi.where(), "SSL_CERT_DIR": "/nonexistent"}, "not trusted"),
    ],
    ids=["wrong user", "other CAs"],
)
async def test_a_job_that_cannot_reach_its_forge_fails_at_once(
    pipeline: Pipeline, company: Company, env: dict[str, str], words: str
) -> None:
    result = await pipeline.plan(SOURCES, **env)

    assert result.code == 1
    assert words in result.log
    assert len(company.take_requests()) == 2  # the second is to publish the error


class Provider:
    """An OpenID provider whose keys, tokens and user info are on other hosts, as Google's are."""

    def __init__(self) -> None:
        self.nonce = ""
        self.app = Starlette(routes=[Route("/{path:path}", self._answer, methods=["GET", "POST"])])

    async def _answer(self, request: Request) -> JSONResponse:
        now = int(SystemClock().now().timestamp())
        claims = {"iss": f"https://{LOGIN}", "aud": "foretell", "sub": "1", "nonce": self.nonce}
        token = jwt.encode(
            claims | {"iat": now, "exp": now + TIMEOUT},
            jwt.Key.load(KEY, "RS256"),
            headers={"kid": "k1"},
        )
        documents: dict[str | None, Any] = {
            LOGIN: {
                "issuer": f"https://{LOGIN}",
                "authorization_endpoint": f"https://{LOGIN}/authorize",
                "jwks_uri": f"https://{KEYS}/keys",
                "token_endpoint": f"https://{TOKENS}/token",
                "userinfo_endpoint": f"https://{PEOPLE}/me",
            },
            KEYS: {"keys": [make_jwk(KEY)]},
            TOKENS: {"id_token": token, "access_token": "access"},
            PEOPLE: {"sub": "1", "preferred_username": "kim", "groups": ["sre"]},
        }
        return JSONResponse(documents[request.url.hostname])


@pytest.fixture
async def provider(company: Company) -> AsyncIterator[Provider]:
    provider = Provider()
    async with serve_app(provider.app, "127.0.0.1", 0) as address:
        for host in (LOGIN, KEYS, TOKENS, PEOPLE):
            company.publish(host, address)
        yield provider


@pytest.fixture
async def installed(
    company: Company, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Installation]:
    monkeypatch.setattr(installation, "FORETELL", company.wrap(FORETELL))
    with open_installation() as opened:
        opened.env |= ENV | {
            "FORETELL_PUBLIC_URL": "http://127.0.0.1:8080",
            "FORETELL_SIGN_IN_ISSUER": f"https://{LOGIN}",
            "FORETELL_SIGN_IN_CLIENT_ID": "foretell",
            "FORETELL_SIGN_IN_CLIENT_SECRET": "secret",
            "FORETELL_SIGN_IN_GRANTS": '[{"group": "sre", "workspace": "*", "role": "viewer"}]',
        }
        yield opened
        assert_no_password("".join(each.output + each.log.read_text() for each in opened.servers))


async def test_without_the_setting_a_server_uses_the_proxy_only_for_the_issuer(
    company: Company, provider: Provider, installed: Installation
) -> None:
    server = installed.serve("--port", "8080", FORETELL_USE_PROXY="false")

    async with httpx.AsyncClient(base_url=server.address, trust_env=False, timeout=TIMEOUT) as user:
        start = await user.get("/login/start")

    assert start.is_server_error
    assert_no_password(start.text)
    (failure,) = [line for line in server.log.read_text().splitlines() if "oidc.no_keys" in line]
    assert KEYS in failure
    assert "HTTPS_PROXY" in failure
    assert set(company.take_requests()) == on_443(LOGIN)


async def sign_in(server: Server, provider: Provider) -> httpx.Response:
    async with httpx.AsyncClient(base_url=server.address, trust_env=False, timeout=TIMEOUT) as user:
        start = await user.get("/login/start")
        assert start.is_redirect, server.log.read_text()
        query = httpx.URL(start.headers["location"]).params
        provider.nonce = query["nonce"]
        answer = {"code": "code", "state": query["state"]}
        return await user.get(query["redirect_uri"], params=answer, follow_redirects=True)


async def test_a_server_reaches_its_sign_in_provider_argo_cd_and_hcp_terraform(
    company: Company, provider: Provider, installed: Installation, tmp_path: Path
) -> None:
    argo_cd = FakeArgoCD({"token": ADMIN})
    config_map = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}}
    chart = Chart(lambda inputs: [config_map | {"data": {"v": inputs.revision}}])
    for version in VERSIONS:
        argo_cd.repository(URL).release(version, {"web": chart})
    source = {"repoURL": URL, "path": "web", "targetRevision": VERSIONS[0]}
    await argo_cd.deploy(make_application("web", source))
    application = make_application("web", source | {"targetRevision": "{{ version.tag }}"})

    cloud = FakeTerraformCloud(
        SystemClock(), {"token": Access.ADMIN}, archivist=f"https://{ARCHIVIST}"
    )
    empty_plan = {"format_version": "1.2", "planned_values": {}, "resource_changes": []}
    cloud.add("acme", "web", Script(statuses=("planned_and_finished",), plan=empty_plan))
    commit_files(tmp_path / "git" / "bases", {"main.tf": "locals {}\n"}, tag=VERSIONS[1])

    token = {"env": "SERVICE_TOKEN"}
    configs = {
        "argo-cd": {"serverUrl": f"https://{ARGO_CD}", "apiKey": token, "template": application},
        "terraform-cloud": {
            "address": f"https://{TERRAFORM}",
            "organization": "acme",
            "token": token,
            "template": {"workspace": "web"},
            "repository": {"url": f"{GIT_URL}?ref={VERSIONS[1]}"},
        },
    }
    inventory = make_inventory(targets=1)
    inventory["jobAgents"] = [
        {"name": name, "type": name, "config": config} for name, config in configs.items()
    ]
    inventory["deployments"][0]["plan"] = {"enabled": True}
    server = installed.serve(
        "--port",
        "8080",
        SERVICE_TOKEN="token",
        FORETELL_TERRAFORM_CLOUD_HOSTS=TERRAFORM,
        FORETELL_TERRAFORM_REPOSITORIES=GIT_URL,
    )

    page = await sign_in(server, provider)
    assert page.is_success, page.text
    assert "kim" in page.text
    assert set(company.take_requests()) == on_443(LOGIN, KEYS, TOKENS, PEOPLE)

    put_inventory(server, inventory)
    with serve_git(tmp_path / "git") as git_address:
        async with (
            serve_app(argo_cd.app, "127.0.0.1", 0) as argo_cd_address,
            serve_app(cloud, "127.0.0.1", 0) as cloud_address,
        ):
            company.publish(GIT, git_address)
            company.publish(ARGO_CD, argo_cd_address)
            company.publish(TERRAFORM, cloud_address)
            company.publish(ARCHIVIST, cloud_address)
            plan = await asyncio.to_thread(request_plan, server, VERSIONS[1], wait=60)

    (target,) = plan["targets"]
    statuses = [agent["status"] for agent in target["agents"]]
    assert statuses == ["completed", "completed"], target["message"]
    assert [change["kind"] for change in target["diff"]["resources"]] == ["ConfigMap"]
    assert_no_password(json.dumps(plan))
    assert set(company.take_requests()) == on_443(ARGO_CD, TERRAFORM, ARCHIVIST, GIT)
