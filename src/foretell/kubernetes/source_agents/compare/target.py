"""The settings that all steps of a target's comparison share."""

from collections.abc import Iterable

from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.source_agents.side import WalkSide
from foretell.model.inputs.exports import ExportFile
from foretell.model.inputs.inventory import CompareSettings
from foretell.prose import Mask
from foretell.secrets.masking import Secrets
from foretell.secrets.names import get_name_patterns
from foretell.system.reads import Changes


class CompareRequest(Frozen):
    """How to compare and report a target's renders.

    Attributes:
        compares_revisions: The sides are two revisions, and not a deployed and a new version.
        plans_all: Report the unaffected sources too.
        has_mandatory_rules: A policy rule can block the change, so nothing may be hidden from it.
        is_guessed: Auto-detection has found the target, instead of a list or an inventory.
        lacks_values: It's a chart of which only the default values are known.
        has_guessed_values: Nothing states which values the deployment passes to its chart.
        assumed_aliases: The URLs that are only guessed to be the planned repository.
        application: The only application to report, or "".
        only_application: For `foretell render`: see `WalkRequest`. The others aren't compared.
        lists_sources: Fill in `RoundFacts.sources`.
        listed_applications: The applications that the inventory lists as resources.
        own_path, enforcing_deployments, shown_files, exports: See `RoundHints`.
        own_exports: Those of the target's own cluster.
        placeholders: The texts that the renderer got in place of secrets.
        outside_git: The renderer's inputs that don't come from git, or None if that is unknown.
    """

    settings: CompareSettings
    compares_revisions: bool
    plans_all: bool
    has_mandatory_rules: bool
    is_guessed: bool
    lacks_values: bool
    has_guessed_values: bool
    assumed_aliases: tuple[str, ...]
    application: str
    only_application: str | None
    lists_sources: bool
    listed_applications: tuple[str, ...]
    own_path: str
    enforcing_deployments: tuple[str, ...]
    shown_files: tuple[str, ...]
    exports: tuple[ExportFile, ...]
    own_exports: tuple[ExportFile, ...]
    placeholders: frozenset[str]
    outside_git: NoRepr[tuple[str, ...] | None]


class ComparedTarget(Frozen):
    """A target, such as `web` on `prod-eu` or a whole cluster, apart from its renders.

    Attributes:
        side: The head, or the base if the target is removed.
        subject: Names the rendered source in messages, such as "the chart".
        name: The path of that source.
        links_files: The rendered files are those of the pull request, so reports can link to them.
        changes: The files that differ between the base and the head, or None if that is unknown.
        unknown_base_hint: Advice for the warning that the deployed version is unknown.
    """

    request: CompareRequest
    side: WalkSide
    subject: str
    name: str
    links_files: bool
    changes: Changes | None
    unknown_base_hint: str

    def make_mask(self, secrets: Iterable[str]) -> Mask:
        return Secrets(get_name_patterns(self.request.settings), secrets).mask_text
