"""Translate the output of `helmfile build` into releases that Foretell can render.

The output has one *state* for each helmfile: its content, with bases merged and templates
evaluated. Most releases become a chart and its values. Anything that a plan can't evaluate, such as
a hook or `jsonPatches`, becomes an `UnevaluatedStep` with its settings and possible files. The plan
is then Unknown only if the pull request changes those.

The upstream functions named below are in pkg/state of helmfile 1.5.2.
"""

import os
import posixpath
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from foretell.errors import AgentRejected, InvalidRequest, NotRenderable
from foretell.frozen import Frozen, replace
from foretell.kubernetes.deployers.releases import HELM, DeployerRules
from foretell.kubernetes.file_search import read_input, read_input_text
from foretell.kubernetes.helm.config import split_oci_tag
from foretell.kubernetes.helm.integers import select_integers
from foretell.kubernetes.helm.templates.value_reads import ValuePath
from foretell.kubernetes.helm.value_uses import ChartTemplates
from foretell.kubernetes.helm.values import merge_values
from foretell.kubernetes.helmfile.build import Build
from foretell.kubernetes.helmfile.fields import (
    OPTION_FIELDS,
    RELEASE_FIELDS,
    STATE_DEFAULTS,
    STATE_FIELDS,
    read_helm_options,
)
from foretell.kubernetes.helmfile.placeholders import ENCRYPTED, ENV, EXEC, SECRET, HiddenUse
from foretell.kubernetes.helmfile.releases import HelmfileRelease, ReleaseSet, UnevaluatedStep
from foretell.kubernetes.helmfile.stated_inputs import StatedInputs
from foretell.kubernetes.helmfile.values_files import (
    REQUIRED_FILES_KEY,
    UNREADABLE_KEY,
    State,
    UnreadableValues,
    has_prepare_hook,
)
from foretell.kubernetes.source_agents.readers import make_problem
from foretell.kubernetes.sources.allow_lists import AllowList
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.files.directories import RepositoryReader, is_chart
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.set_values import (
    decode_set_file,
    escape_value,
    format_placeholder,
    list_placeholders,
    set_values,
)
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
from foretell.system.cache_keys import encode
from foretell.system.checkout_provider import CheckoutTree
from foretell.system.known_versions import HELMFILE, Version, format_version, parse_version
from foretell.system.reads import Reads
from foretell.system.tree import safe_join
from foretell.text.lfs import PLACEHOLDER
from foretell.text.nested import FieldPath, find_scalars, find_strings
from foretell.text.yaml import load_documents

_KEEPS_BACKSLASHES = (1, 8, 3)
_PASSES_EMPTY_VALUES = (1, 10)
"""The versions of helmfile that changed how a `set` entry reaches helm."""
_NAME_TEMPLATE = re.compile(r"\{\{ *+\.Release\.(Name|Namespace) *+\}\}")
_PATH_FIELDS = (
    "chart",
    "postRenderer",
    *OPTION_FIELDS,
    "jsonPatches",
    "strategicMergePatches",
    "transformers",
    "dependencies",
)
"""The fields of a release that can name files."""
_NOT_IN_SETTINGS = (
    "chartPath",
    "labels",
    "hooks",
    "secrets",
    "set",
    "setString",
    "setTemplate",
    REQUIRED_FILES_KEY,
    UNREADABLE_KEY,
)
"""The fields to leave out of a release's settings, which are both reported and hashed."""


def read_releases(
    build: Build, checkout: CheckoutTree, inputs: StatedInputs, *, namespace: str
) -> ReleaseSet:
    """Return the releases of the helmfile at the checkout's `path`.

    Args:
        namespace: The namespace of the releases that name none.
    """
    if build.failure:
        problem = RenderProblem(build.failure, build.failure_reason, is_error=build.is_error)
        return ReleaseSet(
            opened=build.opened, failure=problem, lacks_state_value=build.lacks_state_value
        )

    root, path = checkout.root, checkout.path
    placeholders = list_placeholders(inputs.values)
    reads = Reads(root.resolve())
    reader = RepositoryReader(reads.root, problems=list(build.pointers), reads=reads)
    repositories = [
        repo for state in build.states for repo in state.fields.get_maps("repositories")
    ]
    directory = path if (root / path).is_dir() else posixpath.dirname(path)

    releases: list[HelmfileRelease] = []
    steps = list(_list_steps_of_files(build, directory))
    features = set(build.features)
    for state in build.states:
        translator = _Translator(
            reader,
            state,
            repositories,
            namespace=namespace,
            environment=inputs.environment,
            has_placeholders=bool(build.features or placeholders),
            missing_files=build.missing_files,
            state_placeholders=frozenset(map(format_placeholder, placeholders)),
            opened=build.opened,
            version=build.version or parse_version(HELMFILE.newest),
        )
        steps += translator.read_hooks(state.fields)
        steps += translator.read_unsupported_fields()
        selected = list(filter(translator.is_selected, state.fields.get_maps("releases")))
        releases += map(translator.translate, selected)
        if any(map(has_prepare_hook, (state.fields, *selected))):
            features.add("hooks")
    steps += (
        UnevaluatedStep(pointer, (pointer.file,)) for pointer in dict.fromkeys(reader.problems)
    )

    hidden_uses = {use for file in build.edited.values() for use in file.hidden_uses}
    if build.has_hidden_variable:
        features.add(ENV)
        hidden_uses.add(HiddenUse("a hidden variable"))
    return ReleaseSet(
        releases,
        steps,
        opened=build.opened | reads.paths,
        features=frozenset(features),
        hidden_uses=frozenset(hidden_uses),
        is_version_0=build.is_version_0,
        switches=_find_switches(root, build.opened, placeholders),
        state_values=_read_state_files(root, inputs.values_files),
    )


def _find_switches(root: Path, opened: Collection[str], keys: Collection[ValuePath]) -> set[str]:
    """Return the state values that may decide what else a helmfile's templates output."""
    if not keys:
        return set()
    # The templates read state values as those of a chart read its values.
    texts = (read_input(root, path).replace(b".StateValues", b".Values") for path in sorted(opened))
    templates = ChartTemplates({f"templates/{n}.yaml": text for n, text in enumerate(texts)})
    return set(map(".".join, templates.find_switches(sorted(keys), defaults={})))


def _read_state_files(root: Path, paths: Iterable[str]) -> list[Any]:
    documents = []
    for path in paths:
        with suppress(InvalidRequest):  # it's a template
            content = safe_join(root, path).read_bytes()
            documents += [document.value for document in load_documents(content, source=path)]
    return documents


class _Translator(Frozen):
    """Translates the releases of one state.

    Attributes:
        reader: Its `problems` are the files in Git LFS that have been read.
        repositories: The chart repositories of all states, because `helm repo add` is global.
        has_placeholders: helmfile ran with made-up values, which may have caused invalid YAML.
        state_placeholders: Those of them that stand for state values.
        opened: The files that helmfile has read.
    """

    reader: RepositoryReader
    state: State
    repositories: Sequence[Fields]
    namespace: str
    environment: str
    has_placeholders: bool
    missing_files: Mapping[str, RenderProblem]
    state_placeholders: Collection[str]
    opened: Collection[str]
    version: Version

    def is_selected(self, release: Fields) -> bool:
        """Evaluate a `condition` such as `web.enabled`. Mirrors `ConditionEnabled`."""
        if not (condition := release.get_str("condition")):
            return True
        if condition.lower() in ("true", "false"):  # since 1.7, also from `conditionTemplate`
            return condition.lower() == "true"

        *parents, last = condition.split(".")
        values = self.state.fields.get_map("renderedvalues")
        for key in parents:
            if key not in values:
                raise AgentRejected(f"{self.state.file}: condition {condition} has no value")
            values = values.get_map(key)
        return values.value.get(last) is True

    def read_hooks(self, fields: Fields) -> Iterator[UnevaluatedStep]:
        """Yield a step for the hooks of a state or a release, if it has any."""
        hooks = fields.value.get("hooks")
        if not hooks:
            return

        # helmfile evaluates a hook's templates only when it runs the hook. So fill in paths such as
        # `hooks/{{ .Release.Name }}.sh` here, and count the values as settings if it may use them.
        texts = [
            _NAME_TEMPLATE.sub(lambda match: fields.get_str(match[1].lower()), text)
            for text in find_strings(hooks)
        ]
        uses_values = any("Values" in text for text in texts)
        values = self.state.fields.value.get("renderedvalues") if uses_values else None

        message = "a hook or its files changed, and a plan never runs hooks"
        yield _make_step(message, Reason.PLUGIN, [hooks, values], self._find_paths(texts))

    def read_unsupported_fields(self) -> Iterator[UnevaluatedStep]:
        """Yield a step for each field of the state that a plan doesn't follow."""
        for key in self._list_unknown_fields(STATE_FIELDS, self.state.fields):
            if (value := self.state.fields.value[key]) != STATE_DEFAULTS.get(key):
                message = f"{key} or its files changed, and a plan doesn't evaluate it"
                yield _make_step(message, Reason.UNSUPPORTED, value, self._find_paths(value))

    def _list_unknown_fields(self, allow_list: AllowList, fields: Fields) -> list[str]:
        """Return the unlisted fields, except for zero values that a newer helmfile adds itself."""
        return [
            field.path
            for field in allow_list.check(fields)
            if fields.value[field.path] or self._is_in_repository(field.path)
        ]

    def _is_in_repository(self, key: str) -> bool:
        return any(key in read_input_text(self.reader.root, path) for path in self.opened)

    def _read_empty_settings(self, release: Fields) -> Iterator[UnevaluatedStep]:
        """Yield a step for the `set` entries that an older helmfile prints without their value."""
        entries = (*release.get_maps("set"), *release.get_maps("setString"))
        names = [entry.get_str("name") for entry in entries if entry.value.keys() == {"name"}]
        if names and self.version < _PASSES_EMPTY_VALUES:
            message = (
                "a `set` entry without a value changed. helmfile 1.10 passes an empty text to "
                f"helm, and helmfile {format_version(self.version)} drops it"
            )
            yield _make_step(message, Reason.UNSUPPORTED, names)

    def translate(self, entry: Fields) -> HelmfileRelease:
        """Translate an entry of `releases`. If it can't be rendered, its spec has the reason."""
        fields = {**self.state.fields.get_map("helmDefaults").value, **entry.value}
        required_files = fields.pop(REQUIRED_FILES_KEY)
        with_defaults = Fields(fields)
        release = self._identify(with_defaults, self._choose_kube_context(entry))
        if with_defaults.value.get("installed") is False:
            return release

        steps = [*self.read_hooks(with_defaults), *self._read_empty_settings(with_defaults)]
        if secrets := with_defaults.value.get("secrets"):
            message = "the release's `secrets` changed, and a plan never decrypts them"
            steps.append(_make_step(message, Reason.ENCRYPTED, secrets))

        settings = {key: value for key, value in entry.value.items() if key not in _NOT_IN_SETTINGS}
        spec: DeploySpec | UnevaluatedStep
        if unreadable := entry.value.get(UNREADABLE_KEY):
            spec = self._describe_failure(unreadable.error, with_defaults, settings, unreadable)
        else:
            try:
                # If the merge fails, `values` remains the list of layers.
                settings["values"], integers = _merge_release_values(
                    with_defaults, self._read_file, self.version
                )
                namespace = release.deployer.namespace
                spec = self._make_spec(with_defaults, namespace, settings, integers)
            except (AgentRejected, InvalidRequest) as error:
                spec = self._describe_failure(error, with_defaults, settings, unreadable=None)

        missing = tuple(filter(None, map(self.missing_files.get, required_files)))
        if isinstance(spec, DeploySpec):
            lacks_values = any(not problem.is_error for problem in missing)
            problems = (*missing, *self._select_pointers(settings))
            spec = replace(spec, problems=problems, may_fail=spec.may_fail or lacks_values)
        else:
            steps += (UnevaluatedStep(problem, (problem.file,)) for problem in missing)
        return replace(release, spec=spec, settings=settings, unevaluated_steps=tuple(steps))

    def _select_pointers(self, settings: Mapping[str, Any]) -> Iterable[RenderProblem]:
        """Return the files in Git LFS whose placeholder may be in the values of a release."""
        has_placeholder = PLACEHOLDER.decode().strip() in encode(settings)
        return dict.fromkeys(self.reader.problems) if has_placeholder else ()

    def _identify(self, fields: Fields, kube_context: str) -> HelmfileRelease:
        """Return a release without its chart. Top-level fields win, as in `ApplyOverrides`."""
        state = self.state.fields
        deployer = RenderedObject(
            group="helmfile",
            kind="Release",
            namespace=state.get_str("namespace") or fields.get_str("namespace") or self.namespace,
            name=fields.get_str("name"),
            text="",
            value={},
            file=self.state.file,
        )
        return HelmfileRelease(deployer, kube_context, _read_deployer_rules(fields))

    def _choose_kube_context(self, entry: Fields) -> str:
        """Mirrors `getKubeContext`, after `ApplyOverrides`. Return "" for the current context."""
        state = self.state.fields
        environment = state.get_map("environments").get_map(self.environment)
        for fields in (state, entry, environment, state.get_map("helmDefaults")):
            if kube_context := fields.get_str("kubeContext"):
                return kube_context
        return ""

    def _make_spec(
        self,
        fields: Fields,
        namespace: str,
        settings: Mapping[str, Any],
        integers: tuple[FieldPath, ...],
    ) -> DeploySpec:
        source = self._read_source(fields, namespace, settings["values"], integers)
        # In these cases, the real deployment may succeed although our render fails.
        may_fail = (
            PLACEHOLDER_PREFIX in encode(settings)
            or fields.get_bool("skipSchemaValidation")
            or has_prepare_hook(fields)
        )
        return DeploySpec((source,), namespace, may_fail=may_fail)

    def _describe_failure(
        self,
        error: AgentRejected | InvalidRequest,
        fields: Fields,
        settings: Mapping[str, Any],
        unreadable: UnreadableValues | None,
    ) -> UnevaluatedStep:
        """Return the step for a release that can't be rendered, with its settings and files."""
        path_fields = fields.pick(*_PATH_FIELDS)
        named_paths = self._find_paths(path_fields)
        values_files = unreadable.files if unreadable else ()
        values_digest = unreadable.digest if unreadable else None

        # `settings` lacks these if the values couldn't be merged.
        set_entries = fields.pick("set", "setString")
        # helmfile evaluates a patch such as `patch.yaml.gotmpl` with the environment's values.
        has_templates = any(path.endswith(".gotmpl") for path in named_paths)
        state_values = self.state.fields.value.get("renderedvalues") if has_templates else None

        inputs = [path_fields, settings, values_digest, set_entries, state_values]
        fingerprint = digest("settings", encode(inputs))
        problem = make_problem(
            None, error, may_be_spurious=bool(unreadable) and self.has_placeholders
        )
        return UnevaluatedStep(
            replace(problem, fingerprint=fingerprint), named_paths + values_files
        )

    def _read_file(self, name: str) -> bytes:
        return self.reader.read_data(self.reader.find(self._to_path(name)))

    def _to_path(self, name: str) -> str:
        return posixpath.normpath(posixpath.join(posixpath.dirname(self.state.file), name))

    def _find_paths(self, settings: object) -> tuple[str, ...]:
        """Return each word of the settings as a path. Most of them don't exist."""
        words = {word for text in find_strings(settings) for word in re.findall(r"[\w./-]+", text)}
        return tuple(sorted(self._to_path(word) for word in words if not word.startswith("/")))

    def _read_source(
        self,
        fields: Fields,
        namespace: str,
        values: Mapping[str, Any],
        integers: tuple[FieldPath, ...],
    ) -> Release | Directory:
        if unknown := self._list_unknown_fields(RELEASE_FIELDS, fields):
            raise NotRenderable(f"{unknown[0]} isn't supported. Foretell knows {HELMFILE.title}")
        options = read_helm_options(fields)

        # `chart` can also be a kustomization or a directory of manifests.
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
            integers=integers,
            includes_crds=not (fields.get_bool("skipCRDs") or "--skip-crds" in options),
            skips_hooks="--no-hooks" in options,
            capabilities=fields.pick("kubeVersion", "apiVersions"),
            deployer_rules=_read_deployer_rules(fields),
            stated_placeholders=tuple(
                tuple(map(str, key))
                for key, value in find_scalars(values)
                if value in self.state_placeholders
            ),
        )

    def _find_chart(self, chart: str, version: str) -> GitPath | RemoteChart:
        """Resolve `./charts/web`, `oci://host/charts/web:1.0` or `ALIAS/web`."""
        path = self._to_path(chart)
        if chart.startswith((".", "/")) or os.path.lexists(self.reader.root / path):
            return GitPath(path)

        if chart.startswith("oci://"):
            url, _, tagged_name = chart.rpartition("/")
            name, tag = split_oci_tag(tagged_name)
            return RemoteChart(url, name, tag or version)

        alias, _, name = chart.partition("/")
        for repository in (*self.state.fields.get_maps("repositories"), *self.repositories):
            if repository.get_str("name") == alias:
                url = repository.get_str("url")
                is_oci = repository.get_bool("oci") and "://" not in url
                return RemoteChart(f"oci://{url}" if is_oci else url, name, version)
        raise NotRenderable(
            "the release's chart isn't in this repository or in one of `repositories`"
        )


def _merge_release_values(
    release: Fields, read_file: Callable[[str], bytes], version: Version
) -> tuple[dict[str, Any], tuple[FieldPath, ...]]:
    """Merge `values`, `secrets`, `set` and `setString`. Later ones win.

    Mirrors `generateValuesFiles` and `setFlags` in pkg/state (helmfile 1.10.0), except that a `set`
    entry with a `file` keeps its position. Helm applies `--set-file` after the other options.

    Args:
        release: The release, with the content of each values file in place of its name.
        read_file: Reads the `file` of a `set` entry.

    Returns:
        The values, and the paths of the integers from `set`.
    """
    values: dict[str, Any] = {}
    for layer in release.get_maps("values"):
        values = merge_values(values, dict(layer.value))

    # SOPS encrypts only the values, so the keys can be used with placeholders.
    for layer in release.get_maps("secrets"):
        secrets = {key: value for key, value in layer.value.items() if key != "sops"}
        values = merge_values(values, _replace_scalars(secrets))

    integers: set[FieldPath] = set()
    for key in ("set", "setString"):
        for entry in release.get_maps(key):
            integers.update(
                _set_value(values, entry, read_file, version, force_string=key == "setString")
            )
    return values, select_integers(values, integers)


def _set_value(
    values: dict[str, Any],
    entry: Fields,
    read_file: Callable[[str], bytes],
    version: Version,
    *,
    force_string: bool,
) -> list[FieldPath]:
    def escape_item(item: str) -> str:
        return _escape(item.replace("\\", "\\\\") if version >= _KEEPS_BACKSLASHES else item)

    if value := entry.get_str("value"):
        text = escape_item(value)
    elif file := entry.get_str("file"):
        text = escape_value(decode_set_file(read_file(file), file))
        force_string = True
    elif items := _list_items(entry):
        text = "{" + ",".join(map(escape_item, items)) + "}"
    elif "value" in entry:
        text = ""
    else:
        return []

    assignment = f"{_escape(entry.get_str('name'))}={text}"
    return set_values(values, assignment, entry.prefix.rstrip("."), force_string=force_string)


def _list_items(entry: Fields) -> list[str]:
    """Return the `values` of a `set` entry. Since helmfile 1.7, they keep their types."""
    items = entry.value.get("values") or []
    if not all(isinstance(item, str | int) for item in items):
        raise NotRenderable(f"{entry.prefix}values supports only text, integers and booleans")
    return [item if isinstance(item, str) else str(item).lower() for item in items]


def _escape(text: str) -> str:
    """Escape as helmfile does for `--set`. It leaves backslashes as they are."""
    return re.sub(r"[{},]", r"\\\g<0>", text)


def _replace_scalars(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _replace_scalars(item) for key, item in value.items()}
    return list(map(_replace_scalars, value)) if isinstance(value, list) else SECRET


def _list_steps_of_files(build: Build, directory: str) -> Iterator[UnevaluatedStep]:
    """Yield the commands, encrypted values and secret references in the opened files."""
    # Their paths can be relative to any of the helmfiles.
    directories = sorted({directory, *(posixpath.dirname(state.file) for state in build.states)})
    for path, file in build.edited.items():
        if EXEC in file.features:
            message = f"{path} calls `exec`, which a plan never runs"
            yield _make_step(message, Reason.PLUGIN, paths=(path, *directories))
        if ENCRYPTED in file.features:
            yield _make_step(f"{path} is encrypted", Reason.ENCRYPTED, paths=(path,))
        for name in file.secret_files:
            paths = tuple(posixpath.join(start, name) for start in directories)
            yield _make_step(
                f"{path} has a secret reference to a file", Reason.ENCRYPTED, paths=paths
            )


def _make_step(
    message: str, reason: Reason, settings: object = "", paths: tuple[str, ...] = ()
) -> UnevaluatedStep:
    fingerprint = digest("settings", encode(settings))
    problem = RenderProblem(message, reason, lacks_objects=False, fingerprint=fingerprint)
    return UnevaluatedStep(problem, paths)


def _read_deployer_rules(fields: Fields) -> DeployerRules:
    # An entry of `needs` has the form [CONTEXT/][NAMESPACE/]NAME.
    dependencies = tuple(name.rpartition("/")[2] for name in fields.get_strs("needs"))
    return replace(
        HELM,
        takes_ownership=fields.get_bool("takeOwnership"),
        ownership_hint="set takeOwnership on the release",
        runs_after=dependencies,
    )
