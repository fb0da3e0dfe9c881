"""The changed files of a commit, and whether its plans show the effect of each.

An empty diff proves nothing if no target has read the edited file. So `engine/coverage/` classifies
every changed file, and reports list the uncovered ones:

    apps/web/values.yaml    planned        read by the target `prod/web`
    apps/new/values.yaml    not-covered    looks like Helm values, but no target reads it
    README.md               no-input

A server stores `ChangedFile` as JSON: see `server/store/codec.py` before renaming a field.
The values and the docstring of `Coverage` are part of the published JSON schema.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

from foretell.model.file_formats import is_renderer_code
from foretell.model.plan import TargetId
from foretell.model.results.update import Update

_HIDDEN = re.compile(r"(?:^|/)\.(?!helmignore\Z)")
"""Hidden files and directories configure CI systems and other tools."""
_DOCUMENTATION = re.compile(r"(?:\.(?:md|rst|adoc|png|jpe?g|gif|drawio)|(?:^|/)LICENSE)\Z")
_DEPLOYMENT_INPUT = re.compile(
    r"(?:\.(?i:ya?ml|json|lock|tgz|tpl|gotmpl|env|helmignore)|/NOTES\.txt)\Z"
)
"""File types that are only rendered. A script in a chart's directory may also run elsewhere."""


class Coverage(StrEnum):
    """Whether a plan covers a changed file."""

    PLANNED = "planned"
    """A target reads the file."""
    CONFIGURATION = "configuration"
    """The file configures Foretell itself: it's a part of the inventory, a rule or an export."""
    NOT_COVERED = "not-covered"
    """The file looks like deployment input, but no plan covers it."""
    OTHER_DEPLOYMENT = "other-deployment"
    """The file may belong to a deployment that the user didn't select."""
    EXCLUDED = "excluded"
    """The file looks like deployment input, but the inventory excludes it."""
    NO_INPUT = "no-input"
    """The file is documentation, source code, other configuration, or skipped by its deployer."""


@dataclass(frozen=True, slots=True)
class ChangedFile:
    """A file that differs between the base and the head.

    Attributes:
        path: Relative to the repository's root.
        targets: The targets that read the file.
        note: Text for the report: why the file isn't planned, or an effect that no diff shows.
        advice: How to get an uncovered file planned.
        directory: The chart or overlay of an unread file, if it has one below the root.
        updates: The file's changed chart dependencies.
        is_unread: Whether it may be deployment input, but no target reads it, not even a disabled
            one. `planning/fallback/` tries to render such files on their own.
        input_type: The detected type of an unread file, such as `Helm`.
        is_only_input: Whether it only affects rendered Kubernetes objects, which `planning/risk.py`
            requires for a low risk. False if it also configures a tool, or changes template logic.
        may_have_objects: Whether an uncovered file may deploy objects that bypass the policy rules.
        is_newly_listed: Whether it exists in the base, and the base's list doesn't cover it.
        is_overridden: Whether it's edited, but has no visible effect on any target, for example
            because another file overrides it: see `flag_unseen_files`.
        blocks: Whether it fails the check, because it's uncovered and a mandatory rule may apply.
        finding_lines: Where to annotate findings (problems in rendered objects), as
            `(object, field, line)`, such as `("Deployment/shop/web", "spec.selector", 12)`.
        causes: The edits in this file that caused a finding, as `(finding's message, line)`.
    """

    path: str
    coverage: Coverage
    targets: tuple[TargetId, ...] = ()
    note: str = ""
    is_unread: bool = False
    input_type: str = ""
    is_only_input: bool = False
    may_have_objects: bool = False
    is_newly_listed: bool = False
    blocks: bool = False
    finding_lines: tuple[tuple[str, str, int], ...] = ()
    causes: tuple[tuple[str, int], ...] = ()
    is_overridden: bool = False
    updates: tuple[Update, ...] = ()
    advice: str = ""
    directory: str = ""

    @property
    def is_unread_data(self) -> bool:
        """Whether it's a data file that only a script could deploy.

        It's neither covered nor known to be deployment input, so reports only name it.
        """
        return self.is_unread and self.coverage is Coverage.NO_INPUT

    @property
    def needs_review(self) -> bool:
        """Whether it may have an effect besides documentation and the rendered objects."""
        has_input_type = _DEPLOYMENT_INPUT.search(self.path) or is_renderer_code(self.path)
        is_input = self.is_only_input and has_input_type
        is_harmless = is_input or _DOCUMENTATION.search(self.path)
        return not is_harmless or bool(_HIDDEN.search(self.path))


def find_causes(files: Iterable[ChangedFile]) -> dict[str, list[tuple[str, int]]]:
    """Map the message of each finding to the `(path, line)` of the edits that caused it."""
    causes: dict[str, list[tuple[str, int]]] = {}
    for file in files:
        for message, line in file.causes:
            causes.setdefault(message, []).append((file.path, line))
    return causes
