"""Translate the states that helmfile has computed into what to render.

Source: helmfile's docs, "Configuration".
"""

import os
import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Self

from foretell.errors import AgentRejected, InvalidRequest, NotRenderable
from foretell.kubernetes.diff.releases import HELM, DeployerRules, ReleaseObjects
from foretell.kubernetes.gitops.readers import make_problem
from foretell.kubernetes.helm.render import merge_values
from foretell.kubernetes.helmfile.cli import Build
from foretell.kubernetes.helmfile.placeholders import ENCRYPTED, EXEC, SECRET
from foretell.kubernetes.helmfile.values_files import UNREADABLE_KEY, State
from foretell.kubernetes.inputs import encode
from foretell.kubernetes.sources.allow_lists import AllowList
from foretell.kubernetes.sources.directories import RepositoryReader, is_chart
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.set_values import escape_value, set_values
from foretell.kubernetes.sources.specs import (
    PLACEHOLDER_PREFIX,
    DeploySpec,
    Directory,
    GitPath,
    Release,
    RemoteChart,
)
from foretell.model.digest import digest
from foretell.reasons import Reason
from foretell.system.reads import Reads
from foretell.text.nested import find_strings

_RELEASE = AllowList(
    "apiVersions chart condition hooks inherit installed kubeContext kubeVersion name namespace "
    "secrets set setString setTemplate skipCRDs skipSchemaValidation takeOwnership values "
    "valuesPathPrefix valuesTemplate version",
    irrelevant="atomic cascade chartPath cleanupOnFail createNamespace deleteTimeout deleteWait "
    "description diffArgs disableAutoDetectedKubeVersionForDiff disableOpenAPIValidation "
    "disableValidation disableValidationOnInstall force forceConflicts historyMax "
    "insecureSkipTLSVerify keyring kubedogBurst kubedogQPS labels missingFileHandler "
    "missingFileHandlerConfig needs plainHttp postRendererArgs recreatePods skipDeps skipKinds "
    "skipRefresh suppressDiff suppressOutputLineRegex syncReleaseLabels timeout trackFailOnError "
    "trackKinds trackLogs trackMode trackResources trackTimeout unitTests updateStrategy verify "
    "wait waitForJobs waitRetries args syncArgs",
    unsupported="adopt dependencies devel directory enableDNS env forceGoGetter forceNamespace "
    "jsonPatches postRenderer reuseValues strategicMergePatches transformers",
)
"""The fields of a release and of `helmDefaults`."""
_STATE = AllowList(
    "apiVersions bases chart defaultInherit environments filepath helmDefaults helmfiles hooks "
    "kubeContext kubeVersion namespace releases renderedvalues repositories templates values",
    irrelevant="commonLabels missingFileHandler missingFileHandlerConfig",
)
_STATE_DEFAULTS = {"helmBinary": "helm", "kustomizeBinary": "kustomize"}
_OPTION_FIELDS = ("args", "diffArgs", "syncArgs")
_OPTION = re.compile(r"""(?<![^\s"'])-[^\s=]*""")
_OTHER_OPTIONS = frozenset(
    f"--{name}"
    for name in (
        "atomic", "burst-limit", "cleanup-on-fail", "create-namespace", "debug", "description",
        "disable-openapi-validation", "force", "force-conflicts", "hide-notes", "history-max",
        "insecure-skip-tls-verify", "kube-context", "plain-http", "qps",
        "rollback-on-failure", "timeout", "verify", "wait", "wait-for-jobs",
        # Of the plug-in helm-diff:
        "color", "context", "disable-validation", "no-color",
        "normalize-manifests", "output", "show-secrets", "strip-trailing-cr", "suppress",
        "suppress-output-line-regex", "suppress-secrets", "three-way-merge",
    )
)  # fmt: skip
"""The options of helm that neither change what it renders, nor start a tool."""
_FOLLOWED_OPTIONS = frozenset({"--include-crds", "--no-hooks", "--skip-crds", "--skip-tests"})
_RELEASE_FIELD = re.compile(r"\{\{ *+\.Release\.(Name|Namespace) *+\}\}")
_PATH_FIELDS = ("jsonPatches", "strategicMergePatches", "transformers", "dependencies")
_NOT_SHOWN = (
    "chartPath",
    "labels",
    "hooks",
    "secrets",
    "set",
    "setString",
    "setTemplate",
    UNREADABLE_KEY,
)


@dataclass(frozen=True, slots=True)
class UnknownPart:
    """Something that a plan can't evaluate, such as a hook. It may read the files in `paths`.

    The render problem's fingerprint covers its settings.
    """

    problem: RenderProblem
    paths: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class HelmfileRelease:
    """A release that helmfile installs or uninstalls. `deployer` stands for it among the objects.

    `spec` is None if it's uninstalled. `inputs` are its settings and values.
    """

    deployer: RenderedObject
    context: str
    deployer_rules: DeployerRules
    spec: DeploySpec | UnknownPart | None = None
    inputs: Mapping[str, Any] = field(default_factory=dict, repr=False)
    unknown_parts: tuple[UnknownPart, ...] = ()

    @property
    def key(self) -> tuple[str, str]:
        """What identifies the release on both sides."""
        return self.context, self.deployer.title

    @property
    def rules(self) -> ReleaseObjects:
        """How its objects are deployed."""
        name = f"{self.deployer.namespace}/{self.deployer.name}"
        return ReleaseObjects(self.deployer_rules, name=name, deployer=self.deployer.title)

    def abandon(self) -> Self:
        """Return the release as one that helmfile leaves in the cluster."""
        deployer_rules = replace(
            self.deployer_rules, no_cascade="helmfile no longer manages its release"
        )
        return replace(self, deployer_rules=deployer_rules, unknown_parts=())


@dataclass(frozen=True, slots=True)
class ReleaseSet:
    """One environment on one side. `needs` names what it uses and a plan doesn't have.

    With a `failure`, helmfile couldn't compute the releases.
    """

    releases: Sequence[HelmfileRelease] = ()
    unknown_parts: Sequence[UnknownPart] = ()
    opened: frozenset[str] = frozenset()
    needs: frozenset[str] = frozenset()
    failure: RenderProblem | None = None
    uses: frozenset[str] = field(default=frozenset(), repr=False)
    """As `EditedFile.uses`, of all files."""
    is_version_0: bool = False


def read_releases(root: Path, path: str, namespace: str, build: Build) -> ReleaseSet:
    """Return the releases of the helmfile at `path`. `namespace` is the default namespace."""
    directory = path if (root / path).is_dir() else posixpath.dirname(path)
    if build.failure:
        problem = RenderProblem(build.failure, Reason.OLD_ERROR, is_error=build.is_error)
        return ReleaseSet(opened=build.opened, failure=problem)
    reads = Reads(root.resolve())
    reader = RepositoryReader(reads.root, reads=reads)
    # `helm repo add` is global, so a state can use the repositories of another.
    repositories = [
        item for state in build.states for item in state.fields.get_maps("repositories")
    ]
    releases, parts = list[HelmfileRelease](), list(_list_unknown_inputs(build, directory))
    needs = {name for file in build.edited.values() for name in file.needs}
    has_placeholders = bool(needs)
    for state in build.states:
        translator = _Translator(reader, state, repositories, namespace, has_placeholders)
        parts += translator.read_hooks(state.fields)
        parts += translator.read_other_fields()
        selected = list(filter(translator.is_selected, state.fields.get_maps("releases")))
        releases += map(translator.translate, selected)
        needs.update(["hooks"] if any(map(_prepares_files, (state.fields, *selected))) else [])
    uses = frozenset(use for file in build.edited.values() for use in file.uses)
    if build.has_hidden_variable:
        needs.add("env")
        uses |= {"a hidden variable"}
    return ReleaseSet(releases, parts, build.opened | reads.paths, frozenset(needs), uses=uses)


def _list_unknown_inputs(build: Build, directory: str) -> Iterator[UnknownPart]:
    directories = sorted({directory, *(posixpath.dirname(state.file) for state in build.states)})
    for path, file in build.edited.items():
        if EXEC in file.needs:
            reason = f"{path} calls `exec`, which a plan never runs"
            yield _make_part(reason, Reason.PLUGIN, paths=(path, *directories))
        if ENCRYPTED in file.needs:
            yield _make_part(f"{path} is encrypted", Reason.ENCRYPTED, paths=(path,))
        for name in file.references:
            paths = tuple(posixpath.join(start, name) for start in directories)
            yield _make_part(
                f"{path} has a secret reference to a file", Reason.ENCRYPTED, paths=paths
            )


def _make_part(
    message: str, reason: Reason, settings: object = "", paths: tuple[str, ...] = ()
) -> UnknownPart:
    fingerprint = digest("settings", encode(settings))
    problem = RenderProblem(message, reason, lacks_objects=False, fingerprint=fingerprint)
    return UnknownPart(problem, paths)


def _read_deployer_rules(fields: Fields) -> DeployerRules:
    hint = "set takeOwnership on the release"
    return replace(
        HELM,
        takes_ownership=fields.get_bool("takeOwnership"),
        ownership_hint=hint,
        runs_after=tuple(name.rpartition("/")[2] for name in fields.get_strs("needs")),
    )


def _prepares_files(fields: Fields) -> bool:
    events = (event for hook in fields.get_maps("hooks") for event in hook.get_strs("events"))
    return any(event.startswith("prepare") for event in events)


@dataclass(frozen=True, slots=True)
class _Translator:
    """Translates the releases of one state. If it `has_placeholders`, they may break its values."""

    reader: RepositoryReader
    state: State
    repositories: Sequence[Fields]
    namespace: str
    has_placeholders: bool

    def is_selected(self, release: Fields) -> bool:
        """Return False if its `condition` makes helmfile skip the release."""
        if not (condition := release.get_str("condition")):
            return True
        *parents, last = condition.split(".")
        values = self.state.fields.get_map("renderedvalues")
        for key in parents:
            if key not in values:
                raise AgentRejected(f"{self.state.file}: condition {condition} has no value")
            values = values.get_map(key)
        return values.value.get(last) is True

    def read_hooks(self, fields: Fields) -> Iterator[UnknownPart]:
        """Yield a part for the hooks of a state or a release, if it has any."""
        if hooks := fields.value.get("hooks"):
            reason = "a hook or its files changed, and a plan never runs hooks"
            texts = [
                _RELEASE_FIELD.sub(lambda match: fields.get_str(match[1].lower()), text)
                for text in find_strings(hooks)
            ]
            # helmfile evaluates a hook's templates only when it runs the hook.
            values = (
                self.state.fields.value.get("renderedvalues") if "Values" in str(texts) else None
            )
            yield _make_part(reason, Reason.PLUGIN, [hooks, values], self._find_paths(texts))

    def read_other_fields(self) -> Iterator[UnknownPart]:
        """Yield a part for each field of the state that a plan doesn't follow."""
        for key in _STATE.check(self.state.fields):
            if (value := self.state.fields.value[key]) != _STATE_DEFAULTS.get(key):
                reason = f"{key} or its files changed, and a plan doesn't evaluate it"
                yield _make_part(reason, Reason.UNSUPPORTED, value, self._find_paths(value))

    def translate(self, own_fields: Fields) -> HelmfileRelease:
        """Return the release. If it can't be rendered, its spec is an unknown part."""
        state = self.state.fields
        fields = Fields({**state.get_map("helmDefaults").value, **own_fields.value})
        namespace = state.get_str("namespace") or fields.get_str("namespace") or self.namespace
        deployer = RenderedObject(
            "helmfile", "Release", namespace, fields.get_str("name"), "", {}, self.state.file
        )
        context = state.get_str("kubeContext") or fields.get_str("kubeContext")
        release = HelmfileRelease(
            replace(deployer, deployers=("",)), context, _read_deployer_rules(fields)
        )
        if fields.value.get("installed") is False:
            return release
        parts = list(self.read_hooks(fields))
        if secrets := fields.value.get("secrets"):
            reason = "its `secrets` changed, and a plan never decrypts them"
            parts.append(_make_part(reason, Reason.ENCRYPTED, secrets))
        inputs = {key: value for key, value in own_fields.value.items() if key not in _NOT_SHOWN}
        spec: DeploySpec | UnknownPart
        unreadable = own_fields.value.get(UNREADABLE_KEY)
        try:
            if unreadable:
                raise unreadable.error
            inputs["values"] = self._read_values(fields)
            source = self._read_source(fields, namespace, inputs["values"])
            may_fail = (
                PLACEHOLDER_PREFIX in encode(inputs)
                or fields.get_bool("skipSchemaValidation")
                or _prepares_files(fields)
            )
            spec = DeploySpec((source,), namespace, may_fail=may_fail)
        except (AgentRejected, InvalidRequest) as error:
            named = fields.pick("chart", "postRenderer", *_OPTION_FIELDS, *_PATH_FIELDS)
            problem = make_problem(None, error, may_fail=bool(unreadable) and self.has_placeholders)
            problem = replace(
                problem,
                fingerprint=digest(
                    "settings", encode([named, inputs, unreadable and unreadable.digest])
                ),
            )
            spec = UnknownPart(
                problem, (*self._find_paths(named), *(unreadable.files if unreadable else ()))
            )
        return replace(release, spec=spec, inputs=inputs, unknown_parts=tuple(parts))

    def _to_path(self, name: str) -> str:
        return posixpath.normpath(posixpath.join(posixpath.dirname(self.state.file), name))

    def _find_paths(self, settings: object) -> tuple[str, ...]:
        """Return each word of the settings as a path. Most of them don't exist."""
        words = {word for text in find_strings(settings) for word in re.findall(r"[\w./-]+", text)}
        return tuple(sorted(self._to_path(word) for word in words if not word.startswith("/")))

    def _read_values(self, fields: Fields) -> dict[str, Any]:
        values: dict[str, Any] = {}
        for layer in fields.get_maps("values"):
            values = merge_values(values, dict(layer.value))
        for layer in fields.get_maps("secrets"):
            secrets = {key: value for key, value in layer.value.items() if key != "sops"}
            values = merge_values(values, _replace_scalars(secrets))
        for key in ("set", "setString"):
            for entry in fields.get_maps(key):
                self._set_value(values, entry, force_string=key == "setString")
        return values

    def _set_value(self, values: dict[str, Any], entry: Fields, *, force_string: bool) -> None:
        if text := entry.get_str("value"):
            text = _escape(text)
        elif file := entry.get_str("file"):
            content = self.reader.read(self.reader.find(self._to_path(file)))
            text, force_string = escape_value(content.decode(errors="replace")), True
        elif items := entry.get_strs("values"):
            text = f"{{{','.join(map(_escape, items))}}}"
        else:
            return
        assignment = f"{_escape(entry.get_str('name'))}={text}"
        set_values(values, assignment, entry.prefix.rstrip("."), force_string=force_string)

    def _read_source(
        self, fields: Fields, namespace: str, values: Mapping[str, Any]
    ) -> Release | Directory:
        if undeclared := _RELEASE.check(fields):
            raise NotRenderable(f"{undeclared[0]} isn't supported")
        options = set[str]()
        for key in _OPTION_FIELDS:
            own = set(_OPTION.findall(" ".join(fields.get_strs(key))))
            if not own <= _OTHER_OPTIONS | _FOLLOWED_OPTIONS:
                raise NotRenderable(f"helmDefaults.{key} has an option that may change the render")
            options |= own if key != "diffArgs" else set()
        chart = self._find_chart(fields.get_str("chart"), fields.get_str("version"))
        if isinstance(chart, GitPath):
            directory = self.reader.find(chart.path)
            if directory.is_dir() and not is_chart(directory):
                if values or any(directory.rglob("*.gotmpl")):
                    raise NotRenderable(f"{chart.path} isn't a chart, but has values or templates")
                return Directory(chart)
        return Release(
            chart,
            fields.get_str("name"),
            namespace,
            (values,),
            includes_crds=not (fields.get_bool("skipCRDs") or "--skip-crds" in options),
            skips_hooks="--no-hooks" in options,
            capabilities=fields.pick("kubeVersion", "apiVersions"),
            deployer_rules=_read_deployer_rules(fields),
        )

    def _find_chart(self, chart: str, version: str) -> GitPath | RemoteChart:
        path = self._to_path(chart)
        if chart.startswith((".", "/")) or os.path.lexists(self.reader.root / path):
            return GitPath(path)
        if chart.startswith("oci://"):
            url, _, name = chart.rpartition("/")
            name, *tag = re.split("[:@]", name, maxsplit=1)
            return RemoteChart(url, name, "".join(tag) or version)
        alias, _, name = chart.partition("/")
        for repository in (*self.state.fields.get_maps("repositories"), *self.repositories):
            if repository.get_str("name") == alias:
                url = repository.get_str("url")
                is_oci = repository.get_bool("oci") and "://" not in url
                return RemoteChart(f"oci://{url}" if is_oci else url, name, version)
        raise NotRenderable("its chart isn't in this repository or in one of `repositories`")


def _escape(text: str) -> str:
    """Escape as helmfile does for `--set`. It leaves backslashes as they are."""
    return re.sub(r"[{},]", r"\\\g<0>", text)


def _replace_scalars(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _replace_scalars(item) for key, item in value.items()}
    return list(map(_replace_scalars, value)) if isinstance(value, list) else SECRET
