"""The supported fields of a kustomization, and what each of them refers to.

This is a security boundary: kustomize gets a `PLAIN` field unchecked, so it must not be able to
hold a path or a URL. Names are lowercase, because kustomize ignores their case.
"""

from enum import Enum, auto


class KustomizeFieldType(Enum):
    """The content of a field, which decides how `copier.py` rewrites it."""

    PLAIN = auto()
    MAP = auto()
    MAPS = auto()
    FILE = auto()
    FILES = auto()
    DIRECTORIES = auto()
    RESOURCES = auto()  # files or directories
    PATCHES = auto()  # files or inline text
    ENV_FILE = auto()
    ENV_FILES = auto()
    KEYED_FILES = auto()  # `[KEY=]PATH`
    GENERATORS = auto()
    PLUGINS = auto()


KUSTOMIZATION_FIELDS = {
    "apiversion": KustomizeFieldType.PLAIN,
    "kind": KustomizeFieldType.PLAIN,
    "metadata": KustomizeFieldType.PLAIN,
    "namespace": KustomizeFieldType.PLAIN,
    "nameprefix": KustomizeFieldType.PLAIN,
    "namesuffix": KustomizeFieldType.PLAIN,
    "labels": KustomizeFieldType.PLAIN,
    "commonlabels": KustomizeFieldType.PLAIN,
    "commonannotations": KustomizeFieldType.PLAIN,
    "images": KustomizeFieldType.PLAIN,
    "imagetags": KustomizeFieldType.PLAIN,
    "replicas": KustomizeFieldType.PLAIN,
    "vars": KustomizeFieldType.PLAIN,
    "sortoptions": KustomizeFieldType.PLAIN,
    "generatoroptions": KustomizeFieldType.PLAIN,
    "buildmetadata": KustomizeFieldType.PLAIN,
    "resources": KustomizeFieldType.RESOURCES,
    "bases": KustomizeFieldType.RESOURCES,
    "components": KustomizeFieldType.DIRECTORIES,
    "crds": KustomizeFieldType.FILES,
    "configurations": KustomizeFieldType.FILES,
    "openapi": KustomizeFieldType.MAP,
    "patchesstrategicmerge": KustomizeFieldType.PATCHES,
    "patches": KustomizeFieldType.MAPS,
    "patchesjson6902": KustomizeFieldType.MAPS,
    "replacements": KustomizeFieldType.MAPS,
    "configmapgenerator": KustomizeFieldType.MAPS,
    "secretgenerator": KustomizeFieldType.MAPS,
    "generators": KustomizeFieldType.GENERATORS,
    "transformers": KustomizeFieldType.PLUGINS,
    "validators": KustomizeFieldType.PLUGINS,
}
"""The fields in types/kustomization.go (Kustomize 5.8.1), except those for Helm.

Others are rejected: a newer kustomize may use them to open files that aren't checked.
"""

FIELD_TYPES = KUSTOMIZATION_FIELDS | {
    "path": KustomizeFieldType.FILE,
    "paths": KustomizeFieldType.PATCHES,  # in PatchStrategicMergeTransformer
    "env": KustomizeFieldType.ENV_FILE,
    "envs": KustomizeFieldType.ENV_FILES,
    "files": KustomizeFieldType.KEYED_FILES,
}
"""Adds the fields with paths in nested maps and built-in plug-ins. Their other fields are plain."""
