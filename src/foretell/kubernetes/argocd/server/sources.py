"""The sources of an Application: types, revisions, and build variables.

Argo CD names a Helm release after the Application unless `releaseName` is set, and replaces build
variables such as `$ARGOCD_APP_NAME` in some parameters. A temporary Application has a different
name, so the original's release name and variable values have to be written into its sources.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from foretell.kubernetes.argocd.server.models import Application
from foretell.kubernetes.argocd.spec import ApplicationSource, SourceType

TARGET_REVISION_VARIABLE = "ARGOCD_APP_SOURCE_TARGET_REVISION"
# Argo CD expands variables only in these fields. See its reposerver/repository and util/kustomize.
_SUBSTITUTED_PATHS = (
    "helm.parameters.*.value",
    "helm.fileParameters.*.path",
    "helm.valueFiles.*",
    "kustomize.images.*",
    "kustomize.commonLabels.*",
    "directory.jsonnet.tlas.*.value",
    "directory.jsonnet.extVars.*.value",
    "plugin.env.*.value",
)
_ANNOTATION_PATHS = ("kustomize.commonAnnotations.*",)
_VARIABLE = re.compile(r"\$\$|\$([A-Za-z_][A-Za-z0-9_]*)|\$\{([A-Za-z_][A-Za-z0-9_]*)\}")
"""The syntax of Go's `os.Expand`. `$$` is an escaped dollar sign."""


def join_target_revisions(sources: Sequence[ApplicationSource]) -> str:
    """Return the `targetRevision` of each source, separated by commas."""
    return ", ".join(source.revision for source in sources)


def infer_source_type(source: ApplicationSource, index: int, live_app: Application | None) -> str:
    """Return the type of a source, such as Helm, or "" if Argo CD has to detect it.

    A source that doesn't declare a type inherits it from the live source in the same directory.
    """
    if source.declared_type:
        return source.declared_type
    if live_app is None:
        return ""
    live_sources, types = live_app.spec.sources, live_app.status.detected_types
    if len(types) != len(live_sources) or not all(types):
        return ""
    pairs = list(zip(live_sources, types, strict=True))
    # Prefer the source at the same index.
    for live_source, type in pairs[index : index + 1] + pairs:
        if (live_source.repo_url, live_source.path) == (source.repo_url, source.path):
            return type
    return ""


def prefix_with_source(message: str, sources: Sequence[ApplicationSource]) -> str:
    """Prefix an error with the source that caused it, because Argo CD doesn't name the source.

    The source is a guess: the one whose URL, path, chart and revision have the most matches in
    `message`. If there is a tie, the prefix lists every source. With only one source, there is no
    prefix.
    """
    if len(sources) < 2:
        return message
    identifiers = ((item.target_revision, item.path, item.chart, item.repo_url) for item in sources)
    scores = [sum(text in message for text in texts if text) for texts in identifiers]
    best = max(scores)
    if best and scores.count(best) == 1:
        index = scores.index(best)
        return f"{_describe_source(index, sources[index])}: {message}"
    titles = ", ".join(_describe_source(index, source) for index, source in enumerate(sources))
    return f"one of {titles}: {message}"


def _describe_source(index: int, source: ApplicationSource) -> str:
    path = source.chart or source.path or source.ref or "."
    return f"source #{index + 1} ({source.repo_url} {path} at {source.revision})"


@dataclass(frozen=True, slots=True)
class BuildVariables:
    """The values of Argo CD's build variables for the original Application.

    `sources` provide `$ARGOCD_APP_SOURCE_TARGET_REVISION`. They have the original `targetRevision`,
    such as `main`, even if a specific commit is rendered.
    """

    app_name: str
    project_name: str
    sources: Sequence[ApplicationSource]

    def substitute(self, source: ApplicationSource, index: int) -> ApplicationSource:
        """Return the source with build variables such as `$ARGOCD_APP_NAME` expanded."""
        values = {
            "ARGOCD_APP_NAME": self.app_name,
            "ARGOCD_APP_PROJECT_NAME": self.project_name,
            TARGET_REVISION_VARIABLE: self.sources[index].target_revision,
        }

        def expand(text: str) -> str:
            return _VARIABLE.sub(lambda match: values.get(match[1] or match[2], match[0]), text)

        paths = list(_SUBSTITUTED_PATHS)
        if source.get_options(SourceType.KUSTOMIZE).get("commonAnnotationsEnvsubst"):
            paths += _ANNOTATION_PATHS
        for path in paths:
            source = ApplicationSource(_transform_at(source.fields, path.split("."), expand))
        return source


def make_name_independent(
    sources: Sequence[ApplicationSource],
    types: Sequence[str],
    application_name: str,
    environment: BuildVariables,
) -> list[ApplicationSource]:
    """Return sources that render the same in an Application of any name."""
    sources = [
        _embed_release_name(source, application_name) if type == SourceType.HELM else source
        for source, type in zip(sources, types, strict=True)
    ]
    return [environment.substitute(source, index) for index, source in enumerate(sources)]


def _embed_release_name(source: ApplicationSource, application_name: str) -> ApplicationSource:
    name = source.get_release_name(application_name)
    return source.with_fields(helm={**source.get_options(SourceType.HELM), "releaseName": name})


def _transform_at(value: Any, path: Sequence[str], transform: Callable[[str], str]) -> Any:
    """Apply `transform` to the string at `path`. `*` matches every item of a list or map."""
    if not path:
        return transform(value) if isinstance(value, str) else value
    head, *subpath = path
    if isinstance(value, list) and head == "*":
        return [_transform_at(item, subpath, transform) for item in value]
    if isinstance(value, dict):
        keys = [key for key in value if head in ("*", key)]
        return {**value, **{key: _transform_at(value[key], subpath, transform) for key in keys}}
    return value
