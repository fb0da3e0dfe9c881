"""Describe why the render of a source is incomplete.

A renderer sees only one revision, so it can't decide whether a problem matters. For example, an
encrypted manifest hides nothing if the pull request doesn't touch it. The renderer therefore only
records a `RenderProblem`. `source_agents/diagnostics/` compares the problems of the base and the
head, and reports each as an error, as a reason for Unknown, or as pre-existing.

Most problems need only a message and a reason. One that needs special treatment also has a `cause`,
which holds the data for that case. The flags combine like this:

    Case                                            is_error  lacks_objects  has_placeholder
    Foretell can't render it (the default)          no        yes            no
    Foretell can't determine some fields            no        no             no
    The source is invalid                           yes       yes            no
    Flux or Argo CD would refuse rendered objects   yes       no             no
    An input is secret, or supplied outside git     no        no             yes
    An input is missing, with no known supplier     yes       no             yes
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Self

from foretell.errors import ForetellError, NotRenderable
from foretell.frozen import Frozen
from foretell.kubernetes.sources.error_messages import strip_positions
from foretell.prose import ObjectKey, Text, compose
from foretell.reasons import Reason

_HELM_FAILURE_PREFIX = re.compile(r"execution error at \([^()]*+\): ")
"""Helm prints this before the message of a template's `fail` or `required`."""


class ProblemScope(StrEnum):
    """The inputs that the unrendered objects depend on. If those are unchanged, so are they."""

    SOURCE = "source"
    """All inputs of the source."""
    BUILD = "build"
    """All inputs of the source, except for the manifests of its other objects."""
    SPEC = "spec"
    """Only the deployer's own fields."""
    FILE = "file"
    """Only the problem's `file`."""
    FINGERPRINT = "fingerprint"
    """Only the text that the problem's `fingerprint` covers."""


class FluxCheck(StrEnum):
    """A check for which Flux 2.9 refuses to apply the objects. An older Flux may lack it."""

    DECRYPTION = "decryption"
    FILES = "files"
    NAMESPACE = "namespace"
    SCHEMA = "schema"
    VARIABLES = "variables"


class ValueOrigin(StrEnum):
    """The evidence that the real deployment supplies a Helm value which isn't in git."""

    CI = "ci"
    """A CI command passes it with `--set`."""
    DECLARED = "declared"
    """The template calls it `required`, or a values file of the chart or of CI may set it."""
    UNKNOWN = "unknown"
    """There is none, so its name may be a typo."""


class DeployCommand(Frozen):
    """A helm command in CI that may deploy a release.

    Attributes:
        keys: The keys that it may pass with `--set`.
        uncertain_keys: Those of them that it may also lack, depending on a variable.
    """

    file: str
    line: int | None
    keys: tuple[tuple[str, ...], ...]
    uncertain_keys: tuple[tuple[str, ...], ...] = ()

    def __str__(self) -> str:
        return f"{self.file}:{self.line}" if self.line else self.file

    def sets(self, path: tuple[str, ...]) -> bool:
        """Return whether it sets a value, a map that may have it, or something inside it."""
        return any(key[: len(path)] == path[: len(key)] for key in self.keys)

    def without_uncertain_keys(self) -> DeployCommand:
        keys = tuple(sorted(set(self.keys).difference(self.uncertain_keys)))
        return DeployCommand(self.file, self.line, keys)


class MissingValue(Frozen):
    """A Helm value that isn't in git got a placeholder.

    Attributes:
        path: Such as `("image", "tag")`.
        lacks_map: The chart reads it from a map that is missing too.
        is_needed: The chart fails without it. If false, probably only the other revision does.
        is_borrowed: It's one of `Release.borrowed_placeholders`, and no values file sets it.
        commands: The commands of this revision that may deploy the release.
        lacking_commands: Those of them for which the chart fails without this value.
        uncertain_commands: The others for which it fails unless they set their uncertain keys.
    """

    path: tuple[str, ...]
    origin: ValueOrigin
    lacks_map: bool = False
    is_needed: bool = True
    is_borrowed: bool = False
    commands: tuple[DeployCommand, ...] = ()
    lacking_commands: tuple[DeployCommand, ...] = ()
    uncertain_commands: tuple[DeployCommand, ...] = ()

    def __str__(self) -> str:
        return ".".join(self.path)


class MissingFile(Frozen):
    """A Kustomize generator or a release lacks a file in git. `path` is its repository path."""

    path: str


class PlaceholderFailed(Frozen):
    """The placeholder for a `MissingValue` didn't help, and no CI command sets that value.

    The chart has no objects then. This problem is recorded in addition to the `MissingValue`.
    """


@dataclass(frozen=True, slots=True)
class SkippedGenerator:
    """A kustomization has a generator plug-in, which Foretell doesn't run."""

    config_digest: str = field(compare=False, repr=False)


@dataclass(frozen=True, slots=True)
class UnreadableDeployers:
    """Ambiguous YAML contains Flux or Argo CD objects, so it also hides the paths they deploy.

    Attributes:
        objects: One possible reading of those objects.
    """

    objects: tuple[Mapping[str, Any], ...] = field(compare=False, repr=False)


@dataclass(frozen=True, slots=True)
class RaisedError:
    """Reading or rendering the source raised an error.

    Attributes:
        lacks_apis: The chart checks `.Capabilities`, so it may work with the real cluster's APIs.
    """

    error: ForetellError = field(compare=False, repr=False)
    lacks_apis: bool = False


class MissingObject(Frozen):
    """No render has an object that a deployer looks up. None stands for Argo CD's clusters."""

    key: ObjectKey | None = None


class SourceFailure(Frozen):
    """The reason why a source that may define a `MissingObject` can't be rendered."""

    source: ObjectKey | str
    message: Text | str
    reason: Reason

    @classmethod
    def of(cls, source: ObjectKey | str, problem: RenderProblem) -> Self:
        """Return the failure for a problem. An error is reported with that source itself."""
        is_error = problem.reason is Reason.OLD_ERROR or problem.is_error
        return cls(
            source, problem.message, Reason.UNRENDERED_OBJECT if is_error else problem.reason
        )

    def describe(self, missing: MissingObject) -> Text:
        """Return the sentence that replaces the claim that the object isn't in git."""
        subject = missing.key or compose(t"the list of Argo CD's clusters")
        return compose(
            t"{subject} may be in {self.source}, which can't be rendered: {self.message}"
        )


ProblemCause = (
    FluxCheck
    | MissingValue
    | MissingFile
    | MissingObject
    | PlaceholderFailed
    | SkippedGenerator
    | UnreadableDeployers
    | RaisedError
)


@dataclass(frozen=True, slots=True)
class RenderProblem:
    """A reason why the render of one source in one revision is incomplete.

    Use `==` within one revision, for example to remove duplicates. To match a problem of the base
    with one of the head, use `identity`: `==` fails if the line number in the message has changed.

    Attributes:
        is_error: The real deployment would fail too, unless it has the input that a placeholder
            replaces. `is_undeployable` leaves out that uncertain case.
        lacks_objects: Objects may be missing. If false, at most some of their fields are unknown.
        has_placeholder: The source was rendered with a substitute for a missing or hidden input.
        file: The repository path of the one file that is missing, unreadable or refused, or "".
            The scope `FILE` requires it.
        fingerprint: A digest of the unreadable text, which shows whether a pull request edits it.
            The scope `FINGERPRINT` requires it.
        source_index: The entry of `DeploySpec.sources` that it comes from, if only from one.
        schema_path: For `FluxCheck.SCHEMA`, the object's kind and the keys of the refused field.
        chart: See `NotRenderable`.
    """

    message: Text | str
    reason: Reason = Reason.UNSUPPORTED
    is_error: bool = False
    lacks_objects: bool = True
    has_placeholder: bool = False
    scope: ProblemScope = ProblemScope.SOURCE
    file: str = ""
    fingerprint: str = field(default="", repr=False)
    cause: ProblemCause | None = None
    source_index: int | None = field(default=None, compare=False)
    schema_path: tuple[str, ...] = ()
    chart: tuple[str, str] | None = field(default=None, compare=False)

    @classmethod
    def from_error(cls, error: NotRenderable) -> Self:
        """Return the problem of a source that may be valid, but that Foretell can't render."""
        cause = MissingObject(error.missing) if error.missing else None
        return cls(error.text, error.diagnostic_reason, cause=cause, chart=error.chart)

    @property
    def identity(self) -> tuple[object, ...]:
        """A key that matches the same problem in the other revision, even on another line."""
        subject = self.missing_input or strip_positions(str(self.message))
        if self.lacks_apis:
            # Keep only the chart's own message, which an update may move to another template.
            subject = _HELM_FAILURE_PREFIX.split(subject, maxsplit=1)[-1]
        return self.reason, self.is_error, subject, self.fingerprint

    @property
    def is_undeployable(self) -> bool:
        """Whether the source can't be deployed from git, not even with placeholders."""
        if isinstance(self.cause, PlaceholderFailed):
            return True
        return self.is_error and not self.has_placeholder

    @property
    def omits_values(self) -> bool:
        """Whether a chart was rendered without the values of a Secret."""
        return self.reason is Reason.HIDDEN_VALUE and self.has_placeholder

    @property
    def lacks_apis(self) -> bool:
        """Whether a chart failed that may work with the real cluster's APIs."""
        return isinstance(self.cause, RaisedError) and self.cause.lacks_apis

    @property
    def flux_check(self) -> FluxCheck | None:
        """The check that fails, if the problem is that Flux would refuse the objects."""
        return self.cause if isinstance(self.cause, FluxCheck) else None

    @property
    def missing_input(self) -> str | None:
        """A phrase for the input that isn't in git, such as "the value image.tag"."""
        if isinstance(self.cause, MissingValue):
            return f"the value {self.cause}"
        if isinstance(self.cause, MissingFile):
            return f"the file {self.cause.path}"
        return None


def make_placeholder_problem(
    message: str, cause: MissingValue | MissingFile, *, is_expected: bool
) -> RenderProblem:
    """Return the problem for an input that isn't in git, and was replaced with a placeholder.

    Args:
        message: The error to report if only the head has the problem.
        is_expected: The input isn't meant to be in git: git ignores the file, or CI sets the value.
    """
    return RenderProblem(
        message,
        Reason.PLACEHOLDER,
        is_error=not is_expected,
        lacks_objects=False,
        has_placeholder=True,
        file=cause.path if isinstance(cause, MissingFile) else "",
        cause=cause,
    )
