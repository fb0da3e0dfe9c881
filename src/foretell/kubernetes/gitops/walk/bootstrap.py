"""Recognize a Flux Kustomization that deploys itself."""

import posixpath

from foretell.errors import NotRenderable
from foretell.kubernetes.gitops.pairs import ObjectSource
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import DeploySpec, Directory


def replaces_parent(child: ObjectSource, parent: ObjectSource, context: RenderContext) -> bool:
    """Return whether a Flux Kustomization deploys the very directory that it was found in.

    Flux is bootstrapped that way: `clusters/prod` has the Kustomization `flux-system` with
    `path: ./clusters/prod`. The child's render wins, because it has the variables and patches.
    """
    child_directory = _get_only_directory(child.spec)
    directory = _get_only_directory(parent.spec)
    if child_directory is None or directory is None:
        return False

    location = child_directory.location
    parent_path = posixpath.normpath(directory.location.path)
    if location.path != parent_path or child.cluster != parent.cluster:
        return False
    if parent.deployer and parent.deployed_by != child.deployed_by:
        return False  # two different Kustomizations deploy the directory
    has_variables = isinstance(parent.spec, DeploySpec) and parent.spec.variables
    if not parent.deployer and (directory.overrides or directory.exclude or has_variables):
        return False  # the child's render would lose the options in the target's config
    try:
        return context.is_in_planned_revision(location)
    except NotRenderable:
        return False


def _get_only_directory(spec: DeploySpec | RenderProblem) -> Directory | None:
    match spec:
        case DeploySpec(sources=[Directory() as directory]):
            return directory
        case _:
            return None
