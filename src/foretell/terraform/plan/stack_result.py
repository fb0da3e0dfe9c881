"""Add facts about a stack to its plan's result, where Terraform's plan doesn't show them.

A stack's plan can show "No changes" although the pull request points it to another backend, edits a
committed state file, or upgrades Terraform or a provider. `add_stack_facts` adds those as changes,
and adds notes about an empty state and about programs that run, such as provisioners.

An "upstream" is another stack whose outputs this one reads.
"""

from collections.abc import Iterator, Mapping
from enum import StrEnum
from typing import Any, Final

from msgspec import field

from foretell.frozen import Frozen, NoRepr, replace
from foretell.model.diagnostic import Diagnostic
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.change_summary import assess_change
from foretell.model.results.result import PLAN_KIND, ChangeValues, KindResult
from foretell.reasons import Reason
from foretell.secrets.masking import Secrets
from foretell.terraform.plan.approval import StackSetup, StateBackend, is_state_empty
from foretell.terraform.plan.configuration import (
    find_external_programs,
    find_provisioned_changes,
    find_provisioners,
    remove_instance_keys,
)
from foretell.terraform.plan.hash import select_hashed_changes
from foretell.terraform.plan.origins import NO_ORIGINS, SecretOrigins
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.pending import PendingChanges
from foretell.terraform.plan.pending_notes import describe_pending, mark_pending
from foretell.terraform.plan.plan import Change, ParsedPlan
from foretell.terraform.plan.redaction import MaskingRules
from foretell.terraform.plan.result import PlanResult
from foretell.text.diff.unified import diff_texts
from foretell.text.exact_json import dump_canonical
from foretell.text.nested import find_scalars, get_field
from foretell.text.wording import join_names

_MAX_NAMES: Final = 5
_ENCRYPTION_ADDRESS: Final = "terraform.encryption"
_REFUSED_ACTIONS: Final = (
    "`foretell apply` will refuse this plan. Remove the `action_trigger` blocks, or run `terraform "
    "apply` yourself, because no approval covers provider actions"
)
_UNREADABLE_BASE: Final = Diagnostic(
    Reason.UNREADABLE_BASE,
    "cannot tell whether the backend changes, because `init` fails for the base's backend",
)
_PREPARED_BACKEND: Final = Diagnostic(
    Reason.UNREADABLE_BASE,
    "the backend may be new, because the job prepares its file only for the head",
)
_NO_BACKEND_NOTE: Final = (
    "the configuration has no backend, and the repository has no state, so everything looks "
    "new. Add a backend block, and set backendConfig"
)


class NoBasePlan(StrEnum):
    """Why the base has no plan for the head's state. Each value can follow "because"."""

    NEW = "it doesn't have this stack"
    FAILS = "planning it fails"
    OTHER_DIRECTORY = "it has this stack in another directory"
    OTHER_STATE = "it has another state, or other settings for the backend"
    OTHER_ENV = "it has another `env` for this stack"
    OTHER_TOOL = "only one of the revisions uses Terragrunt"
    PREPARED = "the job prepares its files only for the head"
    OTHER_VERSION = "its version of the tool isn't installed"
    GUESSED = "its settings for this stack are uncertain"
    NOT_COMPARED = "this plan doesn't compare two revisions of the stack"


class VersionChange(Frozen):
    """A tool or provider with its version in the base and in the head, as text for a diff."""

    old: str
    new: str


class BaseComparison(Frozen):
    """How the state of a plan relates to that of the base revision.

    Attributes:
        backend: The base's backend, or None if it wasn't read.
        has_stack: The base has the stack's code, so the stack may have been applied.
        is_unreadable: `init` fails for the base's backend, so a change of backend may go unnoticed.
        is_prepared: It's unreadable for another reason: the change affects a prepared file.
        is_state_edited: The state is a file in git, which differs between the revisions.
        changes_encryption: The settings of OpenTofu's state encryption differ.
        unguarded: The resource blocks that have `prevent_destroy` only in the base.
        versions: The upgrades of the tool and of providers, by the name of their change.
        pending: None if the base wasn't planned for the same state. An empty plan needs no base.
        no_plan: Why it wasn't.
        is_head: Both revisions are the same, so all changes are pending, and none is marked.
        changed_objects: The `list_changed_objects` of the base's own plan, if there is one and the
            head's plan `destroys_objects`.
    """

    backend: StateBackend | None = None
    has_stack: bool = False
    is_unreadable: bool = False
    is_prepared: bool = False
    is_state_edited: bool = False
    changes_encryption: bool = False
    unguarded: frozenset[str] = frozenset()
    versions: Mapping[str, VersionChange] = field(default_factory=dict)
    pending: PendingChanges | None = None
    no_plan: NoBasePlan | None = None
    is_head: bool = False
    changed_objects: NoRepr[frozenset[str] | None] = None


class ReadOutput(Frozen):
    """An output that the `terraform_remote_state` named `source` has read."""

    source: str
    name: str
    value: NoRepr[Any]


class StackRun(Frozen):
    """The results of running Terraform's commands for a stack. They contain unmasked secrets.

    Attributes:
        exit_code: The exit code of `terraform plan`.
        document: The output of `terraform show -json`.
        secrets: The `references`, plus the secret values from upstreams and Terragrunt.
        references: The values of the variables and secret references that Terraform received.
        previous_outputs: The outputs of other stacks as the last apply read them.
        generated_providers, public_values, origins: As in `MaskingRules`.
        lacks_state_file: The state is a file in the repository, but the plan didn't get it.
        has_old_encryption: The state isn't yet encrypted as `TF_ENCRYPTION` asks.
        notes: Notes about the installed tools.
    """

    exit_code: int
    document: NoRepr[bytes]
    installation: StackSetup
    lineage: str
    base: BaseComparison = field(default_factory=BaseComparison)
    secrets: NoRepr[frozenset[str]] = frozenset()
    references: NoRepr[frozenset[str]] = frozenset()
    previous_outputs: tuple[ReadOutput, ...] = ()
    generated_providers: tuple[str, ...] = ()
    public_values: NoRepr[frozenset[str]] = frozenset()
    origins: SecretOrigins = NO_ORIGINS
    lacks_state_file: bool = False
    has_old_encryption: bool = False
    notes: tuple[str, ...] = ()
    warnings: NoRepr[tuple[str, ...]] = ()

    @property
    def may_have_new_backend(self) -> bool:
        """Whether the base has its state in another location, or in an unknown one."""
        if self.base.backend is None:
            return self.base.is_unreadable
        return self.base.backend.location != self.installation.backend.location


class StackOutcome(Frozen):
    """A stack's plan, with the notes and diagnostics that result from other stacks.

    Without a `run`, the stack has no changes, unless one of the `diagnostics` makes it unknown.
    """

    run: StackRun | None = None
    notes: tuple[str, ...] = ()
    diagnostics: tuple[Diagnostic, ...] = ()


def add_stack_facts(
    plan_result: PlanResult, plan: ParsedPlan, run: StackRun, rules: MaskingRules
) -> PlanResult:
    """Return the result with notes and changes for the facts that the plan itself doesn't show.

    `plan_result` is already masked, but `run` isn't, so the new notes and diffs are masked here.
    """
    result = plan_result.result
    known_secrets = result.unmasked.secrets if result.unmasked else frozenset()
    mask = Secrets(rules.names, rules.secrets | known_secrets).mask_text
    notes = [*run.notes, *_describe_state(plan, run), *_describe_programs(plan, run.installation)]

    if run.base.pending and not run.base.is_head:
        result = mark_pending(result, plan, run.base.pending, rules)
        notes += describe_pending(result)

    base_backend = run.base.backend
    head_backend = run.installation.backend
    if base_backend is not None and (settings := _compare_backends(base_backend, head_backend)):
        before = mask(_format_backend(base_backend, settings))
        after = mask(_format_backend(head_backend, settings))
        result = _add_change(result, "backend", before, after)
        notes.insert(
            0,
            f"the backend changes ({join_names(settings, _MAX_NAMES)}). This plan uses the new "
            "backend, and nothing moves the state there",
        )

    if run.base.is_state_edited:
        result = _add_change(result, "state", "", "# the state file is edited\n")

    for name, versions in reversed(list(run.base.versions.items())):
        result = _add_change(result, name, f"{versions.old}\n", f"{versions.new}\n")

    diagnostics = plan_result.diagnostics
    if run.base.is_unreadable:
        cause = _PREPARED_BACKEND if run.base.is_prepared else _UNREADABLE_BASE
        diagnostics = (cause, *diagnostics)
        # The backend may have changed, so "no changes" (False) becomes "unknown" (None).
        result = replace(result, has_changes=result.has_changes or None)

    all_notes = (*map(mask, notes), *plan_result.notes)
    return replace(plan_result, result=result, notes=all_notes, diagnostics=diagnostics)


def add_encryption_change(plan: ParsedPlan) -> ParsedPlan:
    """Return the plan with a change that stands for new settings of the state's encryption.

    OpenTofu plans nothing for new settings, although its apply rewrites the state. A made-up update
    of `terraform.encryption` gets shown, evaluated, hashed and approved like any other change.
    """
    change = {"actions": ["update"], "before": {"settings": "old"}, "after": {"settings": "new"}}
    entry = {"mode": "managed", "type": "terraform", "name": "encryption", "change": change}
    entries = [
        {"address": _ENCRYPTION_ADDRESS, **entry},
        *(plan.document.get("resource_changes") or ()),
    ]
    return parse({**plan.document, "resource_changes": entries})


def list_deletions(plan: ParsedPlan) -> list[Change]:
    """Return the deletions and replacements, except those that only publish a new version."""
    return [change for change in plan.changes if change.is_destructive and not change.is_routine]


def is_empty(run: StackRun) -> bool:
    """Return whether a plan changes nothing. The exit code of some versions ignores moves."""
    return run.exit_code == 0 and not any(select_hashed_changes(parse(run.document)))


def destroys_objects(document: bytes) -> bool:
    """Return whether a plan has any `list_deletions`."""
    if b'"delete"' not in document:  # much faster than parsing
        return False
    return bool(list_deletions(parse(document)))


def list_changed_objects(document: bytes) -> frozenset[str]:
    """Return the `state_address` of each object that differs from a plan's code.

    Some objects are replaced or deleted even by the code that has created them. Those don't count.
    """
    return frozenset(
        change.state_address
        for change in parse(document).changes
        if not (change.is_no_op or change.deposed or _is_always_replaced(change))
    )


def _is_always_replaced(change: Change) -> bool:
    """Return whether an object is tainted, gets a new version, or has a trigger such as a time."""
    if change.is_routine or change.reason == "replace_because_tainted":
        return True
    unknown = find_scalars(get_field(change.after_unknown, "triggers_replace"))
    has_unknown_trigger = any(flag is True for _, flag in unknown)
    return change.type == "terraform_data" and change.is_replace and has_unknown_trigger


def _describe_state(plan: ParsedPlan, run: StackRun) -> Iterator[str]:
    backend = run.installation.backend
    if run.base.is_state_edited:
        yield f"the commit changes the state {backend.relative_state_path}, which this plan uses"
    if any(change.address == _ENCRYPTION_ADDRESS for change in plan.changes):
        yield (
            "the state's encryption changes, so the apply rewrites the state. Everything that "
            "reads the state then needs the new settings"
        )
    if is_state_empty(plan) and any("create" in change.actions for change in plan.changes):
        empty_state_note = (
            f"the state of workspace {backend.workspace} is empty, so everything looks new. If "
            "these resources exist, check workspace and backendConfig"
        )
        yield empty_state_note if backend.type else _NO_BACKEND_NOTE


def _describe_programs(plan: ParsedPlan, installation: StackSetup) -> Iterator[str]:
    changes = find_provisioned_changes(
        plan, has_removed_provisioner=installation.has_removed_provisioner
    )
    running = dict.fromkeys(map(remove_instance_keys, changes))

    addresses_by_label = {
        _REFUSED_ACTIONS: [action.address for action in plan.action_invocations],
        "provisioners may run during the apply": list(running),
        "hooks run during the apply": list(installation.apply_hooks),
        "provisioners run when a later plan creates or destroys": [
            address for address in find_provisioners(plan) if address not in running
        ],
        "programs run during each plan": [
            *find_external_programs(plan),
            *installation.plan_programs,
        ],
    }
    for label, addresses in addresses_by_label.items():
        if addresses:
            yield f"{label}: {join_names(addresses, _MAX_NAMES)}"


def _compare_backends(base: StateBackend, head: StateBackend) -> list[str]:
    """Return the names of the settings that differ."""
    old = {**base.settings, **base.location}
    new = {**head.settings, **head.location}
    return sorted(name for name in old.keys() | new.keys() if old.get(name) != new.get(name))


def _format_backend(backend: StateBackend, changed_names: list[str]) -> str:
    """Return the location, and the names of the changed credentials without their values."""
    location = backend.location
    lines = [f"{name} = {dump_canonical(value)}\n" for name, value in sorted(location.items())]
    return "".join(lines) + "".join(
        f"# {name} is set\n"
        for name in changed_names
        if name in backend.settings and name not in location
    )


def _add_change(result: KindResult, name: str, before: str, after: str) -> KindResult:
    """Return the result with one more change, of the kind `terraform`, at the top."""
    if before == after:  # only a hidden value changes, such as a credential
        after += "# with another value\n"

    diff = diff_texts(before, after, names=("before", "after"))
    change = ResourceChange(
        kind="terraform",
        name=name,
        action=Action.MODIFY,
        before=before,
        after=after,
        diff=diff.text,
        additions=diff.additions,
        deletions=diff.deletions,
        result_kind=PLAN_KIND,
    )

    # `unmasked.changes` and `resources` correspond by position, so both get the new change first.
    unmasked = result.unmasked
    if unmasked:
        values = ChangeValues(name, "", before or [], after)
        unmasked = replace(unmasked, changes=(values, *unmasked.changes))

    # Without other changes, the plan's own text says "No changes", which is no longer true.
    plan_text = "" if result.has_changes is False else result.diff or ""
    return replace(
        result,
        has_changes=True,
        diff=diff.text + plan_text,
        additions=result.additions + diff.additions,
        deletions=result.deletions + diff.deletions,
        resources=(assess_change(change), *result.resources),
        unmasked=unmasked,
    )
