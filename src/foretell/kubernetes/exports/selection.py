"""Choose the exported objects that the checks of one change need. Run this in the sandbox."""

from collections.abc import Iterator, Sequence, Set
from pathlib import Path

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.exports.reader import ExportedObject, read_export
from foretell.kubernetes.findings.validation.dry_run import (
    LIMIT_KINDS,
    POLICY,
    POLICY_AND_BINDING,
    STORAGE_CLASS,
    read_parameter_kind,
)
from foretell.kubernetes.findings.validation.mutations import MUTATING_ADMISSION_POLICY
from foretell.kubernetes.objects.identity import (
    CRD,
    NAMESPACE,
    GroupKind,
    Identity,
    KubeObject,
    read_group_kind,
)
from foretell.secrets.walker import LAST_APPLIED_ANNOTATIONS
from foretell.text.nested import get_map

_CLUSTER_RULES = (STORAGE_CLASS, *POLICY_AND_BINDING, MUTATING_ADMISSION_POLICY)


class LocalExport(Frozen):
    """A file on this machine, and its name in messages."""

    path: Path
    name: str


class ExportSelection(Frozen):
    """The objects of a cluster's exports that matter to a change.

    Attributes:
        rules: The objects that decide what the cluster admits, unless git defines them too.
        rule_files: The names of the files that have them.
        live_objects: The cluster's version of the objects that the change deploys.
        problems: A message for each file that can't be read.
    """

    rules: NoRepr[Sequence[KubeObject]] = ()
    rule_files: Sequence[str] = ()
    live_objects: NoRepr[Sequence[KubeObject]] = ()
    problems: Sequence[str] = ()


def select_exported(
    files: Sequence[LocalExport], *, compared: Set[Identity], in_git: Set[Identity]
) -> ExportSelection:
    """Return the objects for the `compared` ones. If files share an object, the last one wins."""
    rules: dict[Identity, tuple[str, KubeObject]] = {}
    live_objects: dict[Identity, KubeObject] = {}
    problems = []
    kinds = {identity.group_kind for identity in compared}
    namespaces = {identity.namespace for identity in compared}
    for file in files:
        try:
            exported = read_export(file.path, file.name)
            for rule in _list_rules(list(exported.values()), kinds, namespaces, file.name):
                if rule.identity not in in_git:
                    rules[rule.identity] = file.name, _make_manifest(rule.load(file.name))
            for identity in sorted(compared & exported.keys()):
                live_objects[identity] = exported[identity].load(file.name)
        except InvalidRequest as error:
            problems.append(error.message)

    return ExportSelection(
        rules=[manifest for _, manifest in rules.values()],
        rule_files=list(dict.fromkeys(name for name, _ in rules.values())),
        live_objects=list(live_objects.values()),
        problems=problems,
    )


def _list_rules(
    objects: Sequence[ExportedObject], kinds: Set[GroupKind], namespaces: Set[str], source: str
) -> Iterator[ExportedObject]:
    policies = (one.load(source) for one in objects if one.identity.group_kind == POLICY)
    needed_kinds = {*kinds, *filter(None, map(read_parameter_kind, policies))}
    for one in objects:
        kind = one.identity.group_kind
        if (
            kind in _CLUSTER_RULES
            or (kind == CRD and one.defines in needed_kinds)
            or (kind == NAMESPACE and one.identity.name in namespaces)
            or (kind in LIMIT_KINDS and one.identity.namespace in namespaces)
        ):
            yield one


def _make_manifest(live: KubeObject) -> KubeObject:
    """Return an object without its status, and the metadata that belongs to the real cluster."""
    kept_keys = ("name", "namespace", "labels")
    metadata = {key: value for key, value in live["metadata"].items() if key in kept_keys}
    annotations = get_map(live, "metadata", "annotations").items()
    metadata["annotations"] = {
        key: text for key, text in annotations if key not in LAST_APPLIED_ANNOTATIONS
    }
    omitted = ("status", "spec") if read_group_kind(live) == NAMESPACE else ("status",)
    manifest = {key: value for key, value in live.items() if key not in omitted}
    return manifest | {"metadata": metadata}
