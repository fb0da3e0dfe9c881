"""Guess whether a file that no target reads is deployment input. If unsure, it is."""

import posixpath
import re
from collections.abc import Sequence
from enum import StrEnum
from typing import Protocol

from foretell.text.paths import list_parents
from foretell.text.versions import VERSION


class ComparedFiles(Protocol):
    """The files of the base and the head. Paths are relative to the top directory, which is ""."""

    def read(self, path: str) -> tuple[str, str]:
        """Return the start of a file in the base and in the head, each "" if it's missing."""

    def list_names(self, directory: str) -> Sequence[str]:
        """Return the names in a directory of either revision."""

    def is_submodule(self, path: str) -> bool:
        """Return whether a changed path is a git submodule in either revision."""

    def is_referenced(self, path: str) -> bool:
        """Return whether a manifest, a script, a link or infrastructure code names a directory."""

    def name_renderer(self, file_name: str) -> str:
        """Return the name of the renderer that such a file is written for, or ""."""


class InputType(StrEnum):
    """What a file seems to be, as reports name it. A renderer's own files have its name instead."""

    MANIFEST = "Kubernetes manifest"
    HELM = "Helm"
    KUSTOMIZE = "Kustomize"
    YAML = "YAML"
    VALUES = "values"
    ENV = "environment file"
    SUBMODULE = "submodule"
    GIT_ATTRIBUTES = "git attributes that rewrite files"
    HELMFILE = "helmfile"
    CUE = "CUE"
    TERRAGRUNT = "Terragrunt"
    TERRAFORM = "Terraform"
    COMPOSE = "Docker Compose"
    OTHER_TOOL = "infrastructure code"


FOLLOWED_TYPES = frozenset(
    {
        InputType.MANIFEST,
        InputType.HELM,
        InputType.KUSTOMIZE,
        InputType.YAML,
        InputType.VALUES,
        InputType.ENV,
    }
)
"""A Kubernetes target can read such a file although its config doesn't name it."""

_WITHOUT_OBJECTS = frozenset(
    {
        *(InputType.YAML, InputType.VALUES, InputType.ENV, InputType.CUE, InputType.TERRAGRUNT),
        *(InputType.TERRAFORM, InputType.COMPOSE, InputType.OTHER_TOOL),
    }
)

_TOOL_FILES = tuple(
    (input_type, re.compile(rf"\A(?:{names})"))
    for input_type, names in (
        (InputType.HELMFILE, r"helmfile.*\.(?:ya?ml|lock|d)|.*\.gotmpl"),
        (InputType.HELM, r"Chart\.(?:yaml|lock)|\.helmignore"),
        (InputType.KUSTOMIZE, r"kustomization\.ya?ml|Kustomization"),
        (InputType.CUE, r".*\.cue|cue\.mod"),
        (InputType.TERRAFORM, r".*\.(?:tf|tofu|tfvars)(?:\.json)?|.*\.tf(?:tpl|backend)"),
        (InputType.TERRAFORM, r"\.terraform\.lock\.hcl"),
        (InputType.TERRAGRUNT, r"terragrunt.*\.hcl"),
        (InputType.COMPOSE, r"(?:docker-)?compose(?:\.\w+)?\.ya?ml"),
        (InputType.OTHER_TOOL, r".*\.(?:bicep|bicepparam|dhall|hcl|k|nomad|pkl)"),
        (InputType.OTHER_TOOL, r"Pulumi.*\.ya?ml|cdk\.json|cdktf\.json|cdk8s\.yaml"),
    )
)
"""The files of each tool. They also mark a directory as one that the tool reads."""

_TEST_OR_EDITOR_FILE = re.compile(
    r"""(?:.*/)?(?: \.(?:devcontainer|vscode|idea|renovate) | node_modules
                  | testdata | fixtures | \w*cassettes )/.*
      | (?:tests|docs?/(?:.*/)?(?:examples?|samples?))/.*""",
    re.VERBOSE,
)
_CHART_TEST_DIRECTORIES = ("ci", "test", "tests", "unittest", "unittests")
_DOCS_OR_CI_FILE = re.compile(
    r"(?:docs?|(?:.*/)?\.(?:github|gitlab|gitea|forgejo|circleci|buildkite|woodpecker))/.*"
)
"""Such a directory has unrelated YAML files, but it can also have a chart that is deployed."""
_HIDDEN_SETTINGS = re.compile(
    r"""\.(?!argocd-source)[^./]*\.ya?ml
      | (?:.*/)?\.(?!helmignore)[^./]*(?:\.(?!ya?ml)\w+)?""",
    re.VERBOSE,
)
"""Most hidden files configure development tools. YAML in a subdirectory may be a deployer's."""
_NO_INPUT_NAME = re.compile(
    r""".*\.(?:md|mdx|rst|adoc|png|jpe?g|gif|svg|ico|pdf|drawio|example|sample)
      | .*\.(?:md|rst)\.gotmpl
      | (?:LICENSE|NOTICE|README|CHANGELOG|CODEOWNERS|OWNERS|Dockerfile|Containerfile)(?:[._-].*)?
      | Makefile | Jenkinsfile | [Jj]ustfile | docker-bake\.hcl | .*\.(?:tftest|tofutest)\.hcl
      | (?:Taskfile|mkdocs|codecov|catalog-info|skaffold|openapi|swagger|pnpm-\w+|lefthook)\.ya?ml
      | (?:azure-pipelines|bitbucket-pipelines|cloudbuild|buildspec|ct)\.ya?ml
      | renovate\.json5? | package(?:-lock)?\.json | go\.(?:mod|sum) | pyproject\.toml
      | \.(?=\w*lint|[\w-]*ci|pre-commit|goreleaser|sops|terraform-docs)[\w-]*\.ya?ml""",
    re.VERBOSE,
)
"""Documentation, and the settings of tools that deploy nothing."""
_SOURCE_CODE = re.compile(r".*\.(?:c|cc|cpp|cs|go|h|java|jsx?|kt|php|py|rb|rs|scala|swift|tsx?)")
_PROGRAM_SUFFIXES = (".gotmpl", ".jsonnet", ".libsonnet")
_HELMFILE_KEY = re.compile(r"(?m)^(?:releases|helmDefaults|helmfiles|templates|environments):")
_VERSION_OR_DIGEST = re.compile(rf"{VERSION.pattern}|sha256:[0-9a-f]{{64}}")
_AUTOMATION_MARKER = "$imagepolicy"
_ENV_FILE = re.compile(r".*\.env|\.env\..*|\.sourceignore")
_VALUES_FILE = re.compile(r"(?=(?:.*[._-])?values[._-]).*\.(?:ya?ml|json)")
_VALUES_PATH = re.compile(r"(?:^|[/._-])values[/._-]")
_API_VERSION = re.compile(r"""(?<!\w)apiVersion["']? ?:|\bAWSTemplateFormatVersion\b""")
_API_VERSION_VALUE = re.compile(r"""apiVersion["']? ?: *["']?(\S*)""")
_OTHER_API = re.compile(r"(?:backstage\.io|cli\.kyverno\.io|k3d\.io|kind\.x-k8s\.io|skaffold)/")
_COMPONENT_API = re.compile(r"(?:(?!kustomize)\w+\.config|apiserver|audit|kubeadm)\.k8s\.io/")
_METADATA = re.compile(r"""(?<!\w)metadata["']? ?:""")


def may_have_objects(input_type: str) -> bool:
    """Return whether files of this type can hold Kubernetes objects that Foretell could render."""
    return input_type not in _WITHOUT_OBJECTS


def changes_a_program(path: str, files: ComparedFiles) -> bool:
    """Return whether more than versions change in a helmfile, in its templates or in Jsonnet.

    Such a file may have branches that a plan doesn't take, and settings that no object shows.
    """
    before, after = files.read(path)
    is_helmfile = "helmfile" in path and bool(_HELMFILE_KEY.search(f"{before}\n{after}"))
    if not (path.endswith(_PROGRAM_SUFFIXES) or is_helmfile):
        return False
    return _VERSION_OR_DIGEST.sub("", before) != _VERSION_OR_DIGEST.sub("", after)


def describe_image_automation(path: str, files: ComparedFiles) -> str:
    """Return a note if a comment changes that tells Flux which new images to commit, or "".

    Source: the Flux docs, "Image Update Automations", "Marking images for update".
    """
    before, after = map(_list_marked_lines, files.read(path))
    if before == after:
        return ""
    return f"an `{_AUTOMATION_MARKER}` marker changes, so Flux may commit other images here"


def _list_marked_lines(text: str) -> list[tuple[str, str]]:
    """Return each marked field without its tag, and its marker."""
    lines = (line.partition("#") for line in text.splitlines() if _AUTOMATION_MARKER in line)
    return [
        (code.partition("@")[0].rpartition(":")[0].strip(), marker) for code, _, marker in lines
    ]


def classify_opaque_file(path: str, files: ComparedFiles, *, is_read: bool) -> InputType | None:
    """Return what a file is, if a deployer's checkout may differ from Foretell's because of it.

    `is_read` says whether a target reads the path.
    Source: gitattributes(5), "Checking-out and checking-in".
    """
    if is_read and files.is_submodule(path):
        return InputType.SUBMODULE
    if posixpath.basename(path) != ".gitattributes":
        return None
    before, after = (set(text.splitlines()) for text in files.read(path))
    words = {word.partition("=")[0] for line in after - before for word in line.split()}
    return InputType.GIT_ATTRIBUTES if words & {"ident", "working-tree-encoding"} else None


def classify_file(path: str, files: ComparedFiles) -> str | None:
    """Return what a file is, or None if it's documentation, source code or CI configuration."""
    name = posixpath.basename(path)
    if _TEST_OR_EDITOR_FILE.fullmatch(path) or _NO_INPUT_NAME.fullmatch(name):
        return None
    if _is_chart_test(path, files):
        return None
    if _HIDDEN_SETTINGS.fullmatch(path):
        content_type = _classify_content(path, files)
        return (
            None
            if content_type in (InputType.YAML, InputType.VALUES, InputType.HELM)
            else content_type
        )
    if _DOCS_OR_CI_FILE.fullmatch(path):
        tool = InputType.HELM if _VALUES_FILE.fullmatch(name) else _find_tool_nearby(path, files)
        return tool if tool in (InputType.HELM, InputType.KUSTOMIZE) else None
    if input_type := _classify_name(name, files):
        return input_type
    neighbor_type = _find_tool_nearby(path, files)
    if _SOURCE_CODE.fullmatch(name):
        # Programs for Pulumi or a CDK are source code too.
        return neighbor_type if neighbor_type is InputType.OTHER_TOOL else None
    if neighbor_type in (None, InputType.KUSTOMIZE) and _is_component_config(path, files):
        return None
    return neighbor_type or _classify_content(path, files)


def _is_component_config(path: str, files: ComparedFiles) -> bool:
    """Return whether a file configures a program such as the kubelet, and has no API object."""
    text = "\n".join(files.read(path))
    versions = _API_VERSION_VALUE.findall(text)
    if not versions or _METADATA.search(text):
        return False
    return all(map(_COMPONENT_API.match, versions))


def _is_for_other_api(path: str, files: ComparedFiles) -> bool:
    """Return whether each `apiVersion` in a file belongs to a tool that deploys nothing."""
    versions = [x for text in files.read(path) for x in _API_VERSION_VALUE.findall(text)]
    return bool(versions) and all(map(_OTHER_API.match, versions))


def _is_chart_index(path: str, files: ComparedFiles) -> bool:
    """Return whether a file lists the charts of a Helm repository, and has no object."""
    text = "\n".join(("", *files.read(path)))
    return "\nentries:" in text and "\ngenerated:" in text and "\nkind:" not in text


def _is_chart_test(path: str, files: ComparedFiles) -> bool:
    """Return whether a file is in a chart's directory for helm-unittest or chart-testing."""
    return any(
        name in _CHART_TEST_DIRECTORIES and "Chart.yaml" in files.list_names(chart)
        for chart, name in map(posixpath.split, list_parents(path))
    )


def _classify_name(name: str, files: ComparedFiles) -> str | None:
    tools = (tool for tool, names in _TOOL_FILES if names.fullmatch(name))
    return files.name_renderer(name) or next(tools, None)


def _find_tool_nearby(path: str, files: ComparedFiles) -> str | None:
    """Return the tool of the nearest directory around `path` that has a tool's files.

    The top directory doesn't count, because it has everything else too.
    """
    for directory in list_parents(path):
        names = (name for name in files.list_names(directory) if not _NO_INPUT_NAME.fullmatch(name))
        types = (_classify_name(name, files) for name in names)
        if directory and (input_type := next(filter(None, types), None)):
            return input_type
    return None


def _classify_content(path: str, files: ComparedFiles) -> InputType | None:
    if _ENV_FILE.fullmatch(posixpath.basename(path)):
        return InputType.ENV
    if files.is_submodule(path):
        return InputType.SUBMODULE if files.is_referenced(path) else None
    if posixpath.basename(path) == "index.yaml" and _is_chart_index(path, files):
        return None
    if any(map(_API_VERSION.search, files.read(path))):
        return None if _is_for_other_api(path, files) else InputType.MANIFEST
    is_yaml = {"yaml", "yml"}.intersection(posixpath.basename(path).split(".")[1:])
    if is_yaml and "src" not in path.split("/"):
        return InputType.VALUES if _VALUES_PATH.search(path) else InputType.YAML
    if _VALUES_FILE.fullmatch(posixpath.basename(path)):
        return InputType.HELM
    # A chart at the top of the repository.
    is_in_chart = path.startswith(("templates/", "charts/", "files/"))
    return InputType.HELM if is_in_chart and "Chart.yaml" in files.list_names("") else None
