"""Find the workflows and scripts that a change edits, and what they may deploy.

A plan doesn't run a pipeline, so any edit of one may change the deployment:

    - run: yq -i '.replicas = 0' deploy/prod.yaml       was 3

Only comments and the versions of the pipeline's own tools don't count.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress

from foretell.errors import ForetellError, InvalidRequest
from foretell.kubernetes.ci_scripts.ci_commands import (
    is_ci_file,
    list_ci_files,
    read_commands,
    resolve_pattern,
)
from foretell.kubernetes.ci_scripts.command_parser import list_path_patterns, remove_test_jobs
from foretell.kubernetes.sources.files.both_revisions import RepositoryFiles
from foretell.text.decoding import decode_file
from foretell.text.nested import FieldPath, find_scalars
from foretell.text.yaml import load_documents

_COMMENT = re.compile(r"""(?m)^[ \t]*+(?:#|//).*+\n?|[ \t]#[^"'\n]*+$""")
DEPLOYING_COMMAND = re.compile(
    r"""\b(?:
        (?: kubectl | oc | KUBECTL \W{0,2} ) (?: [ ] \S++ ){0,12}? [ ]
            (?: apply | create | replace | patch | delete | set | scale | rollout [ ] restart )
      | (?: helmfile | terraform | tofu | terragrunt | tk ) (?: [ ] \S++ ){0,12}? [ ]
            (?: apply | sync | destroy )
      | helm (?: [ ] -\S++ (?: [ ] \S++ )?? ){0,4} [ ]
            (?: uninstall | delete | rollback
              | (?: upgrade | install ) (?= [ ] (?> -\S++ [ ] ){0,12}+ "?\$ ) )  # only variables
      | helm [ ] secrets [ ] (?: upgrade | install )
      | argocd [ ] app [ ] (?: create | set | sync )
      | flux [ ] (?: bootstrap | push | reconcile ) | (?: kapp | skaffold ) [ ] (?: deploy | run )
    ) (?![\w./-]) (?! [^|;&\n]{0,200} --dry-run )""",
    re.VERBOSE,
)
"""The commands that change a deployment, apart from those that `read_commands` parses."""
_TOOL_VERSION = re.compile(
    r"""(?i)(?<![\w.-])(
        (?: helm | helmfile | kubectl | kustomize | terraform | tofu | terragrunt | yq | sops )
        (?: -v | [@:] | [-_]version\W{1,6} )
      | (?: tf | go | node | python | java | ruby ) [-_]version\W{1,6}
    ) v?\d[\w.]*+""",
    re.VERBOSE,
)
"""Captures `HELM_VERSION: ` in `HELM_VERSION: 3.19.0`, and `helm-v` in `helm-v3.19.0.tar.gz`."""
_TAG = re.compile(r"[:@][^/]*+\Z")
_DATA_KEY = re.compile("with|env|environment|variables|matrix|inputs|parameters|settings")
"""Below these keys, an `image` may be the one that the job deploys."""


def select_edited_pipelines(files: RepositoryFiles, changed_paths: Iterable[str]) -> list[str]:
    """Return the workflows, task files and scripts with an edit that counts."""
    called = set(list_ci_files(files, follow_tests=False))
    edited = []
    for path in changed_paths:
        if (path in called or is_ci_file(files, path)) and _has_edited_instructions(files, path):
            edited.append(path)
    return edited


def _has_edited_instructions(files: RepositoryFiles, path: str) -> bool:
    try:
        texts = [decode_file(tree.read(path) or b"", path) for tree in files.revisions]
    except InvalidRequest:
        return True  # the edit may be in the bytes that aren't text

    old, new = (list(_list_instructions(path, text.replace("\r\n", "\n"))) for text in texts)
    return old != new


def runs_deploying_command(files: RepositoryFiles, path: str) -> bool:
    """Return whether a CI file, or one that it calls, deploys in either revision.

    A temporary cluster doesn't count.
    """
    revisions = (RepositoryFiles([tree]) for tree in files.revisions)
    return any(
        _has_deploying_command(revision, called)
        for revision in revisions
        for called in list_ci_files(revision, follow_tests=False, start=path)
    )


def _has_deploying_command(files: RepositoryFiles, path: str) -> bool:
    for _, value in _list_fields(path, remove_test_jobs(files.read(path))):
        code = _COMMENT.sub("", str(value))
        if DEPLOYING_COMMAND.search(re.sub(r"(?>\\\n|[ \t])++", " ", code)):
            return True
    return any(not command.may_be_test for command in read_commands(files, path))


def list_named_files(files: RepositoryFiles, path: str) -> Iterator[str]:
    """Yield the files whose path is in a CI file, from any working directory."""
    for word in sorted(list_path_patterns(files.read(path))):
        if "." in word.rpartition("/")[2].strip("."):
            yield from files.files.intersection(resolve_pattern(word, files))


def _list_fields(path: str, text: str) -> list[tuple[FieldPath, object]]:
    """Return the scalars of a YAML file, or else the whole text."""
    if path.endswith((".yaml", ".yml")):
        with suppress(ForetellError):
            documents = load_documents(text, source=path)
            return list(find_scalars([document.value for document in documents]))
    return [((), text)]


def _list_instructions(path: str, text: str) -> Iterator[tuple[FieldPath, str]]:
    """Yield the lines of a file, without comments and the versions of actions and tools."""
    fields = _list_fields(path, text)
    for keys, value in fields:
        name = str(keys[-1]) if keys else ""
        code = _COMMENT.sub("", str(value))
        if name == "uses" or _is_job_image(keys):
            code = _TAG.sub("", code)
        elif name == "runs-on":
            code = re.sub(r"-(?:latest|[\d.]++)\Z", "", code)
        elif name.endswith("version") and _sets_up_tool(keys[:-2], fields):
            code = ""
        for line in filter(None, map(str.rstrip, f"{name}: {code}".splitlines())):
            yield keys, line if "--set" in line else _TOOL_VERSION.sub(r"\1", line)


def _is_job_image(keys: FieldPath) -> bool:
    if any(_DATA_KEY.fullmatch(str(key)) for key in keys):
        return False
    is_image = keys[-1:] in (("image",), ("container",)) or keys[-2:] == ("image", "name")
    return is_image or "orbs" in keys


def _sets_up_tool(step: FieldPath, fields: Iterable[tuple[FieldPath, object]]) -> bool:
    """Return whether a step uses an action such as `azure/setup-helm`."""
    return any(keys == (*step, "uses") and "setup" in str(value) for keys, value in fields)
