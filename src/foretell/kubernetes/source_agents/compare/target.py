"""The settings that all steps of a target's comparison share."""

from collections.abc import Iterable

from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.sources.config import DirectoryConfig
from foretell.model.inputs.dispatch import DispatchContext
from foretell.prose import Mask
from foretell.secrets.masking import Secrets
from foretell.secrets.names import get_name_patterns
from foretell.system.reads import Changes


class ComparedTarget(Frozen):
    """A target, such as `web` on `prod-eu` or a whole cluster, apart from its renders.

    Attributes:
        config: The agent's config in the head, or in the base if the target is removed.
        subject: Names the rendered source in messages, such as "the chart".
        name: The path of that source.
        links_files: The rendered files are those of the pull request, so reports can link to them.
        placeholders: The texts that the renderer got in place of secrets.
        outside_git: The renderer's inputs that don't come from git, or None if that is unknown.
        changes: The files that differ between the base and the head, or None if that is unknown.
        unknown_base_hint: Advice for the warning that the deployed version is unknown.
    """

    dispatch: DispatchContext
    config: DirectoryConfig
    subject: str
    name: str
    links_files: bool
    placeholders: frozenset[str]
    outside_git: NoRepr[tuple[str, ...] | None]
    changes: Changes | None
    unknown_base_hint: str

    def make_mask(self, secrets: Iterable[str]) -> Mask:
        return Secrets(get_name_patterns(self.dispatch.compare), secrets).mask_text
