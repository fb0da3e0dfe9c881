"""The inputs and the phrases that all forms of the headline share.

Most headlines have the shape SUBJECT VERB DESTINATION, as in "orders and menu will fail on prod".
The subject names applications or Terraform stacks, and the destination names the clusters or
environments.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from foretell.frozen import Frozen
from foretell.model.change import ResourceChange
from foretell.model.commit import CommitReport
from foretell.model.finding import Finding
from foretell.model.rollup import TargetRollup
from foretell.report.changes.application_names import is_stack
from foretell.report.changes.applications import ApplicationChange
from foretell.report.changes.destinations import Destinations, join_applications
from foretell.report.changes.quoting import format_code
from foretell.report.sections.findings import PRIVILEGE_CHECKS
from foretell.report.sections.headline.model import Headline
from foretell.text.stages import rank_stage
from foretell.text.wording import format_count

WITH_OTHER_CHANGES = ", with other changes"


class Occurrence(NamedTuple):
    """A target on which something happens, and the changed object concerned, if there is one.

    The object identifies the application if the target deploys several.
    """

    rollup: TargetRollup
    change: ResourceChange | None = None
    finding: Finding | None = None


class HeadlineSubject(NamedTuple):
    """The grammatical subject of a headline, such as "orders and menu"."""

    text: str
    is_plural: bool

    def with_verb(self, singular: str, plural: str) -> str:
        """Return the subject, followed by the verb form that agrees with it."""
        return f"{self.text} {plural if self.is_plural else singular}"


class HeadlineContext(Frozen):
    """The report that a headline summarizes.

    Attributes:
        targets: The targets that the commit affects.
        applications: Their changes, grouped by application, the most dangerous first.
    """

    report: CommitReport
    destinations: Destinations
    targets: Sequence[TargetRollup]
    applications: Sequence[ApplicationChange]

    def write_clause(
        self, occurrences: Sequence[Occurrence], verb: str, *, plural: str | None = None
    ) -> Headline:
        """Return "web VERB on staging". Pass `plural` if the verb has a different plural form."""
        text = self.name_subject(occurrences).with_verb(verb, plural or verb)
        return self.add_location(Headline(text), occurrences)

    def name_subject(self, occurrences: Sequence[Occurrence]) -> HeadlineSubject:
        """Return the applications that the occurrences belong to."""
        names = []
        for rollup, change, finding in occurrences:
            if change:
                names.append(self.destinations.namer.name_change(rollup, change))
            elif finding:
                names.append(self.destinations.namer.name_finding(rollup, finding))
            else:
                names.append(self.destinations.namer.name_concerned(rollup))
        return make_subject(names, [occurrence.rollup for occurrence in occurrences])

    def add_destination(
        self, headline: Headline, targets: Sequence[TargetRollup], preposition: str = "on"
    ) -> Headline:
        """Append a phrase such as " on prod", unless the destination needs no name."""
        return self.add_location(headline, list(map(Occurrence, targets)), preposition)

    def add_location(
        self, headline: Headline, occurrences: Sequence[Occurrence], preposition: str = "on"
    ) -> Headline:
        """Like `add_destination`, but for a headline that may concern only some of the objects."""
        targets = [occurrence.rollup for occurrence in occurrences]
        if phrase := self.destinations.locate(targets, preposition=preposition):
            destination = self.destinations.describe(targets)
            headline = headline.append(phrase)._replace(
                destination=destination, preposition=preposition
            )
            if not all(map(_is_path_without_stage, targets)):
                return headline

        changes: list[tuple[TargetRollup, ResourceChange]] = []
        for rollup, change, _ in occurrences:
            if not rollup.resources:
                return headline  # its objects are unknown, and may be anywhere
            concerned = [change] if change else rollup.resources
            changes += ((rollup, concerned_change) for concerned_change in concerned)

        preposition = "in" if phrase or preposition == "on" else preposition
        detail = self.destinations.locate_without_cluster(changes, preposition)
        return headline.append(f",{detail}" if phrase and detail else detail)

    def add_ending(self, headline: Headline, ending: str = "") -> Headline:
        """Append a clause about new privileges if there are any, and otherwise `ending`.

        Args:
            ending: Mentions the changes that the headline leaves out, or is "" if there are none.
        """
        gaining = [
            Occurrence(rollup, finding=finding)
            for rollup in self.targets
            for finding in rollup.findings
            if finding.check in PRIVILEGE_CHECKS
        ]
        if not gaining:
            return headline.append(ending)
        # The privileges may belong to an application that the headline doesn't name.
        if ending and len(self.applications) > 1:
            subject = self.name_subject(gaining)
            return headline.append(f", and {subject.with_verb('gets', 'get')} more privileges")
        return headline.append(", with more privileges")


def make_subject(names: Iterable[str], targets: Sequence[TargetRollup]) -> HeadlineSubject:
    """Join application names. A long list ends with "3 other applications" or "3 other stacks"."""
    distinct = list(dict.fromkeys(names))
    noun = "stack" if all(map(is_stack, targets)) else "application"
    return HeadlineSubject(join_applications(distinct, noun), is_plural=len(distinct) > 1)


def list_targets(applications: Iterable[ApplicationChange]) -> list[TargetRollup]:
    """Return the targets on which the applications change, possibly with duplicates."""
    return [rollup for application in applications for rollup in application.targets]


def join_files(paths: Sequence[str]) -> str:
    """Name the first file, and count the others."""
    first = format_code(paths[0])
    if len(paths) == 1:
        return first
    return f"{first} and {format_count(len(paths) - 1, 'other file')}"


def rank_destination(rollup: TargetRollup) -> int:
    """Return a number that is highest for production, and 0 if no name suggests a stage."""
    target = rollup.target
    return rank_stage(target.environment_name) or rank_stage(target.resource_name) or 0


def describe_other_changes(context: HeadlineContext, named: Sequence[TargetRollup]) -> str:
    """Return ", with other changes", plus " also on dev" for destinations that aren't named yet."""
    elsewhere = list_changed_elsewhere(context, named)
    return WITH_OTHER_CHANGES + context.destinations.locate(elsewhere, preposition="also on")


def list_changed_elsewhere(
    context: HeadlineContext, named: Sequence[TargetRollup]
) -> list[TargetRollup]:
    """Return the changed targets that share no destination with the `named` ones."""
    named_destinations = set(context.destinations.list_names(named))
    return [
        rollup
        for rollup in list_targets(context.applications)
        if named_destinations.isdisjoint(context.destinations.list_names([rollup]))
    ]


def _is_path_without_stage(rollup: TargetRollup) -> bool:
    """Return whether a target is named by an input such as `k8s`, which may hold any stage."""
    return bool(rollup.names and rollup.names.rendered_input and not rollup.names.destination)
