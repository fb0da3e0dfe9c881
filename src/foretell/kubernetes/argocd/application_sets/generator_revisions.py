"""Point an ApplicationSet's git generators at the commit that is being planned."""

from collections.abc import Mapping
from typing import Any

from foretell.kubernetes.argocd.repository import is_same_repository, tracks_branch
from foretell.model.plan import JsonObject


def pin_git_generators(
    application_set: JsonObject, repository: str, commit: str, branch: str
) -> Any:
    """Return the ApplicationSet as it behaves after merging `commit` into `branch`.

    Git generators that follow the branch in this repository read the commit instead.
    """

    def pin(value: Any) -> Any:
        """Search at any depth, because `matrix` and `merge` contain other generators."""
        if isinstance(value, list):
            return [pin(child) for child in value]
        if not isinstance(value, Mapping):
            return value

        pinned = {key: pin(child) for key, child in value.items()}
        git = pinned.get("git")
        if git and isinstance(git, Mapping) and follows_branch(git):
            pinned["git"] = {**git, "revision": commit}
        return pinned

    def follows_branch(git: Mapping[str, Any]) -> bool:
        revision = str(git.get("revision") or "HEAD")
        url = str(git.get("repoURL") or "")
        return is_same_repository(repository, url) and tracks_branch(revision, branch)

    spec = application_set.get("spec") or {}
    return {**application_set, "spec": {**spec, "generators": pin(spec.get("generators") or [])}}
