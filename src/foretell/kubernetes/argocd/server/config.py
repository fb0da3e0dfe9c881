"""The `config` of a job agent of type `argo-cd`, and the Application that its template defines."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Annotated, Any, Final

from pydantic import AfterValidator, BaseModel, Field
from pydantic_core import PydanticCustomError

from foretell.engine.agent.config import ConfigReader
from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.field_types import make_pattern_validator
from foretell.engine.agent.interface import AgentTools
from foretell.engine.agent.protected_fields import check_protected_fields
from foretell.errors import AgentRejected, InvalidRequest
from foretell.inventory.secrets import MaskedSecret
from foretell.inventory.validation import STRICT, Duration
from foretell.kubernetes.argocd.inventory import BASE_BRANCH
from foretell.kubernetes.argocd.repository import is_pinned, is_same_repository, tracks_branch
from foretell.kubernetes.argocd.server.injection import has_same_structure, remove_yaml_syntax
from foretell.kubernetes.argocd.spec import ApplicationSource, ApplicationSpec
from foretell.model.context import Side
from foretell.model.plan import CommitRef, JsonObject, WorkspaceId
from foretell.model.revision import choose_revision
from foretell.text.urls import parse_base_url
from foretell.text.yaml import load_documents

API_VERSION = "argoproj.io/v1alpha1"
DEFAULT_TIMEOUT = timedelta(minutes=5)
DEFAULT_CONCURRENCY = 40
_NAME = r"(?=.{1,253}\Z)[a-z0-9]([-a-z0-9.]*[a-z0-9])?"
"""An RFC 1123 subdomain, the format of Kubernetes object names."""

_PROTECTED_FIELDS: Final = (
    "template.metadata.name",
    "template.metadata.namespace",
    "template.spec.project",
    "template.spec.destination.name",
    "template.spec.destination.server",
    "template.spec.destination.namespace",
    *(
        f"template.spec.{source}.{name}"
        for source in ("source", "sources", "sourceHydrator.drySource")
        for name in ("repoURL", "path", "chart", "helm.releaseName", "helm.valueFiles")
    ),
)
"""The fields that decide which Application, cluster, repositories and files Argo CD reads."""

JsonMap = dict[str, Any]


def _check_server_url(value: str) -> str:
    try:
        return str(parse_base_url(value))
    except InvalidRequest as error:
        raise PydanticCustomError("url", "{problem}", {"problem": error.message}) from None


ServerUrl = Annotated[str, AfterValidator(_check_server_url)]
ProjectName = Annotated[str, make_pattern_validator(_NAME, "the name of an AppProject")]


def _check_template(value: Any) -> Any:
    if not isinstance(value, dict | str) or not value:
        raise PydanticCustomError("template", "expected the Application, as a map or as YAML text")
    return value


class ProposedCommit(BaseModel):
    """A commit that may be merged into `branch`. `branch` is "" if it isn't known.

    A source is rendered at `commit` if it's in `repository` (OWNER/NAME, or a URL) and tracks
    `branch`. If `branch` is "", the source may track any branch.
    """

    model_config = STRICT

    repository: Annotated[str, make_pattern_validator(r"[^\0\n]{1,2048}", "OWNER/NAME, or a URL")]
    """OWNER/NAME, or a URL."""
    commit: Annotated[
        str, make_pattern_validator(r"[^\s\0]{0,255}", "a commit, or a branch or tag")
    ]
    """The commit to render."""
    branch: Annotated[str, make_pattern_validator(r"[^\s\0]{0,255}", "the name of a branch")] = ""
    """The branch that it will be merged into."""

    def affects(self, source: ApplicationSource) -> bool:
        """Return whether merging the commit changes what the source renders."""
        return (
            bool(self.commit)
            and not source.chart
            and is_same_repository(self.repository, source.repo_url)
            and tracks_branch(source.revision, self.branch)
        )


class ArgoCdConfig(BaseModel):
    """The keys in `docs/reference/agents.md`."""

    model_config = STRICT

    server_url: ServerUrl
    """The URL of Argo CD's API server."""
    api_key: Annotated[str, Field(min_length=1, repr=False)]
    """A secret reference to a token of an Argo CD account."""
    template: Annotated[Any, AfterValidator(_check_template)]
    """The Application, as a map or as YAML text."""
    revision: ProposedCommit | None = None
    """The commit for Applications that track a branch. Default: the pull request's head."""
    use_existing_application: bool = False
    """Whether to do without a temporary Application if only a revision changes."""
    plan_project: ProjectName | None = None
    """The AppProject of temporary Applications. Default: that of the original."""
    timeout: Duration = DEFAULT_TIMEOUT
    """The time limit for one target. Default: `5m`."""
    ca_file: (
        Annotated[str, make_pattern_validator(r"/[^\0\n]{1,1000}", "an absolute path")] | None
    ) = None
    """A PEM file with the certificate authority of the server."""
    concurrency: Annotated[int, Field(ge=1, le=200)] = DEFAULT_CONCURRENCY
    """Parallel renders per worker process."""

    def get_temporary_project(self, project: str) -> str:
        """Return the AppProject for a temporary copy of an Application that is in `project`."""
        return self.plan_project or project


CONFIG: Final = ConfigReader(
    "argo-cd",
    ArgoCdConfig,
    secrets=(("apiKey",),),
    version_keys=("revision", "template"),
    protected_fields=("caFile", "planProject", "serverUrl"),
    connection_keys=("caFile", "serverUrl"),
)


@dataclass(frozen=True, slots=True)
class DesiredApplication:
    """An Application as its template or the server defines it.

    An empty `namespace` means the namespace that Argo CD runs in. `document` is the whole manifest.
    `commits` are the commits to preview, such as the head of a pull request.
    `version_revisions` maps the index of a source that has the version's tag to the revision that
    the version means, if that is another one.
    """

    name: str
    namespace: str
    spec: ApplicationSpec
    document: JsonMap = field(repr=False)
    commits: tuple[ProposedCommit, ...] = ()
    version_revisions: Mapping[int, str] = field(default_factory=dict)

    @property
    def sources(self) -> list[ApplicationSource]:
        """Return the Application's sources, pinned to the proposed commits that affect them."""
        sources = [self._pin_to_proposed_commit(source) for source in self.spec.sources]
        for index, revision in self.version_revisions.items():
            sources[index] = sources[index].with_fields(targetRevision=revision)
        return sources

    @property
    def needs_hydration(self) -> bool:
        """Return whether Argo CD has to hydrate the proposed commit before it can render it.

        An Application with a `sourceHydrator` syncs from a branch of generated (hydrated)
        manifests. It needs hydration unless the proposed commit is known to target that branch.
        """
        if not self.spec.is_hydrated:
            return False
        sources = self.spec.sources
        commits = [commit for commit in self.commits if any(map(commit.affects, sources))]
        return not commits or any(not commit.branch for commit in commits)

    def _pin_to_proposed_commit(self, source: ApplicationSource) -> ApplicationSource:
        """Return the source pinned to the first proposed commit that affects it, if any."""
        commits = (proposed.commit for proposed in self.commits if proposed.affects(source))
        commit = next(commits, None)
        return source if commit is None else source.with_fields(targetRevision=commit)


@dataclass(frozen=True, slots=True)
class ApplicationSide:
    """One side's validated config with its Application.

    `placeholders` maps each placeholder in the Application to its secret. `secrets` are the
    strings to mask in errors: the placeholders and the secrets of the connection.
    """

    config: ArgoCdConfig
    application: DesiredApplication
    secrets: frozenset[str] = field(repr=False)
    placeholders: Mapping[str, MaskedSecret] = field(repr=False)


async def configure_side(
    side: Side,
    tools: AgentTools,
    workspace_id: WorkspaceId,
    head: CommitRef | None = None,
    *,
    lookup_only: bool = False,
) -> ApplicationSide:
    """Resolve and validate the config of a side. `head` is the commit of the plan request.

    On a server, a plan request must not set protected fields such as `repoURL`. `lookup_only` skips
    that check, so use its result only to look up the previous Application, never to render. Raises
    AgentRejected for an invalid template, reference or key.
    """
    with mask_errors():
        resolved = await CONFIG.resolve(side, tools, workspace_id)
    secrets = resolved.secrets | resolved.placeholders.keys()
    with mask_errors(secrets):
        config = CONFIG.read(resolved.value)
        template = config.template
        if isinstance(template, str) and not tools.settings.is_local:
            template = await _parse_untrusted_template(template, side, tools, workspace_id)
        application = read_template(template)
        if not tools.settings.is_local and not lookup_only:
            await _check_protected_fields(application.document, side, tools, workspace_id)
        commits = (config.revision, _make_proposed_commit(side, head) if head else None)
        proposed_commits = tuple(commit for commit in commits if commit is not None)
        application = replace(application, commits=proposed_commits)
        if not lookup_only:
            application = await _resolve_version(application, side, head, tools, workspace_id)
        return ApplicationSide(config, application, secrets, resolved.placeholders)


async def _resolve_version(
    application: DesiredApplication,
    side: Side,
    head: CommitRef | None,
    tools: AgentTools,
    workspace_id: WorkspaceId,
) -> DesiredApplication:
    """Return the Application with the version's commit for each source that has its tag."""
    tag, sources = side.version.tag, application.spec.sources
    # Only Argo CD can read the repository, so the tag's form has to tell whether it's in git.
    revision = choose_revision(side.version, head, is_deployed=False, is_tag_in_git=is_pinned(tag))
    if side.checkout or revision in ("", tag) or all(source.revision != tag for source in sources):
        return application
    # The inventory may pin a revision that only happens to equal the tag. That one must stay, so
    # find the sources that follow if the tag is another one.
    other_side = replace(side, version=replace(side.version, tag=f"{tag}-0"))
    other = await configure_side(other_side, tools, workspace_id, lookup_only=True)
    revisions = {}
    pairs = zip(sources, other.application.spec.sources, strict=False)
    for index, (source, other_source) in enumerate(pairs):
        if not source.chart and source.revision == tag and other_source.revision != tag:
            revisions[index] = revision
    return replace(application, version_revisions=revisions)


async def _check_protected_fields(
    document: JsonMap, side: Side, tools: AgentTools, workspace_id: WorkspaceId
) -> None:
    """Raise AgentRejected if the untrusted request sets a field such as `repoURL`."""

    async def render(other_side: Side) -> JsonObject:
        template = (await CONFIG.resolve(other_side, tools, workspace_id)).value["template"]
        if isinstance(template, str):
            template = await tools.isolation.run(_read_document, template)
        return {"template": template}

    await check_protected_fields(side, {"template": document}, _PROTECTED_FIELDS, render)


async def _parse_untrusted_template(
    text: str, side: Side, tools: AgentTools, workspace_id: WorkspaceId
) -> JsonMap:
    """Parse a rendered template. Raises AgentRejected if a value from a client injects YAML."""
    document = await tools.isolation.run(_read_document, text)
    sanitized_side = remove_yaml_syntax(side)
    if sanitized_side == side:
        return document
    sanitized_text = (await CONFIG.resolve(sanitized_side, tools, workspace_id)).value["template"]
    if sanitized_text == text:
        return document
    if not has_same_structure(document, await tools.isolation.run(_read_document, sanitized_text)):
        raise _make_template_error(
            "",
            "a value from the version changes the structure of the YAML. Insert the value with "
            "`| tojson`, or write the template as a map",
        )
    return document


def _make_proposed_commit(side: Side, head: CommitRef) -> ProposedCommit:
    branch = side.version.metadata.get(BASE_BRANCH)
    return ProposedCommit(
        repository=f"{head.owner}/{head.repo}", commit=head.sha, branch=str(branch or "")
    )


def read_template(template: Any) -> DesiredApplication:
    """Read the Application in a rendered template. Raises AgentRejected for an invalid field."""
    document = _read_document(template)
    kind, version = document.get("kind"), str(document.get("apiVersion"))
    if kind != "Application" or not version.startswith("argoproj.io/"):
        raise _make_template_error(
            "", f"expected kind Application of {API_VERSION}, found {kind} of {version}"
        )
    metadata, spec = document.get("metadata"), document.get("spec")
    if not isinstance(metadata, Mapping):
        raise _make_template_error("metadata", "expected a map")
    name = metadata.get("name")
    if not isinstance(name, str) or not re.fullmatch(_NAME, name):
        raise _make_template_error("metadata.name", "expected at most 253 of a-z, 0-9, '-' and '.'")
    if not isinstance(spec, Mapping):
        raise _make_template_error("spec", "expected a map")
    namespace = str(metadata.get("namespace") or "")
    return DesiredApplication(name, namespace, _read_spec(dict(spec)), document)


def _read_document(template: Any) -> JsonMap:
    if isinstance(template, Mapping):
        return dict(template)
    try:
        documents = load_documents(str(template), source="template")
    except InvalidRequest as error:
        raise _make_template_error("", str(error)) from error
    if len(documents) != 1 or not isinstance(documents[0].value, dict):
        raise _make_template_error("", "expected one Application")
    value: JsonMap = documents[0].value
    return value


def _read_spec(fields: JsonMap) -> ApplicationSpec:
    if not isinstance(fields.get("destination"), Mapping):
        raise _make_template_error("spec.destination", "expected a map")
    spec = ApplicationSpec(fields)
    if not spec.sources or (
        spec.has_multiple_sources and len(spec.sources) < len(fields["sources"])
    ):
        raise _make_template_error("spec", "expected source, or a list of sources")
    for number, source in enumerate(spec.sources, 1):
        if not source.repo_url:
            raise _make_template_error("spec", f"source #{number} has no repoURL")
    return spec


def _make_template_error(field: str, problem: str) -> AgentRejected:
    prefix = f"{field}: " if field else ""
    return AgentRejected(f"the template is not a valid Application: {prefix}{problem}")
