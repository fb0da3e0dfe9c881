"""Warn about consequences of a change that no single object's diff shows.

If a deployer starts to prune, for example, it also deletes the objects that it has kept so far.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from foretell.frozen import Frozen
from foretell.kubernetes.deployers.changes import DeployerChange
from foretell.kubernetes.deployers.releases import (
    MANUAL_SYNC,
    DeployTool,
    ReleaseObjects,
    ReleaseSetting,
)
from foretell.kubernetes.diff.changes import ObjectDiff
from foretell.kubernetes.diff.deployment.effects import (
    Claim,
    ObjectCase,
    Prediction,
    waits_for_deployer,
)
from foretell.kubernetes.objects.identity import Identity, read_hook_phases, summarize_titles
from foretell.model.diagnostic import Diagnostic
from foretell.model.results.change import DEPLOYER_KINDS, Impact
from foretell.prose import ObjectKey, Text, compose, join_facts


class PredictedObject(Frozen):
    """The input and result of `decide_effect` for one object, and the diff that shows them."""

    case: ObjectCase
    prediction: Prediction
    diff: ObjectDiff


def list_deployer_warnings(deployer: DeployerChange) -> Iterator[Text | str]:
    """Yield warnings about changes to the deployer's own settings."""
    old = deployer.old
    new = deployer.new
    if not (old and new):
        return

    key = new.deployer or ""
    if deployer.changed_release_setting:
        yield _describe_new_identity(old, new, deployer.changed_release_setting)
    if new.is_recreated and deployer.deletes_its_objects:
        yield compose(
            t"{key} is {deployer.own_effect}, which also deletes the objects that it deploys"
        )
    if deployer.releases_earlier_edits:
        yield (
            compose(
                t"{key} gets a new version of its chart, which also releases all earlier edits of "
                t"the chart since {old.chart.version}. This plan doesn't show those"
            )
        )

    if deployer.is_suspended_too_late and not deployer.is_resumed:
        yield compose(t"{key} may apply this change before it's suspended: suspend it first")

    is_argo = deployer.rules.tool in (DeployTool.ARGO_CD, DeployTool.APPLICATION_SET)
    if is_argo and deployer.starts_pruning:
        yield compose(
            t"{key} starts to prune, and also deletes the objects that it has kept so far"
        )


def _describe_new_identity(old: ReleaseObjects, new: ReleaseObjects, key: ReleaseSetting) -> str:
    if old.name != new.name:
        change = f"the release changes from {old.name} to {new.name}"
    else:
        change = (
            f"the {key} of release {new.name} changes "
            f"from {old.release_settings[key]} to {new.release_settings[key]}"
        )

    if new.deployer_rules.uninstalls_old_release:
        return f"{change}: Flux uninstalls the old release, which deletes all its objects"
    return (
        f"{change}: Helm installs a second release, and refuses objects that the old one owns. "
        "Uninstalling the old one deletes all its objects"
    )


def list_delay_warnings(objects: Sequence[PredictedObject]) -> Iterator[Diagnostic]:
    """Yield a warning for each object whose deployer applies it later."""
    for obj in objects:
        if waits_for_deployer(obj.case, obj.prediction):
            deployer = obj.case.deployer
            # Beside a changed child Application, "the Application" would seem to mean the child.
            is_parent = obj.diff.identity.kind in DEPLOYER_KINDS
            subject = (
                (deployer.head_or_base.deployer or "")
                if is_parent
                else f"the {deployer.head_or_base.kind}"
            )
            text = compose(t"{subject} applies its changes {deployer.delay}")
            # The other delays keep the change from being deployed at all.
            yield Diagnostic.note(text, is_preexisting=deployer.delay == MANUAL_SYNC)


def list_ownership_warnings(objects: Sequence[PredictedObject]) -> Iterator[Diagnostic]:
    """Yield warnings about objects that move or have several deployers, merging equal ones."""
    deployers_with_finding = _find_deployers_that_lose_data(objects)
    identities_by_warning = defaultdict[Diagnostic, list[Identity]](list)
    for obj in objects:
        move = obj.prediction.move
        if move and move.old not in deployers_with_finding:
            warning = _describe_move(move.old, obj.case.new_claims)
            identities_by_warning[Diagnostic.note(warning)].append(obj.diff.identity)
        if conflict := _describe_existing_conflict(obj.case):
            identities_by_warning[conflict].append(obj.diff.identity)

    for note, identities in identities_by_warning.items():
        text = compose(t"{summarize_titles(identities)}: {note.text}")
        yield Diagnostic.note(text, is_preexisting=note.is_preexisting)


def _find_deployers_that_lose_data(objects: Sequence[PredictedObject]) -> set[ObjectKey | None]:
    """Return the deployers that may delete data while it moves to another one.

    If a PVC and a ConfigMap leave one Kustomization, `check_recreated_data`
    (findings/checks/releases.py) reports the PVC, and advises to turn off pruning. A warning for
    either object would repeat that.
    """
    return {
        obj.prediction.move.old
        for obj in objects
        if obj.prediction.move and obj.diff.change and obj.diff.change.impact is Impact.DATA_LOSS
    }


def _describe_move(old_deployer: ObjectKey | None, new_claims: Sequence[Claim]) -> Text:
    # A path that the user deploys directly has no title.
    old = old_deployer or "the old deployer"
    new = join_facts(_list_deployers(new_claims) or ["the new deployer"])
    return compose(
        t"{old} can delete this object before {new} adopts it. Protect it from deletion in an "
        t"earlier commit"
    )


def _describe_existing_conflict(case: ObjectCase) -> Diagnostic | None:
    """Describe an object with several deployers at both revisions. A new conflict is a finding."""
    old = _list_deployers(case.old_claims)
    new = _list_deployers(case.new_claims)
    stays_shared = len(old) > 1 and len(new) > 1
    is_affected = case.is_changed or old != new
    is_hook = case.new is not None and read_hook_phases(case.new)
    if stays_shared and is_affected and not is_hook:
        *others, last = new
        text = compose(
            t"{join_facts(others)} and {last} both deploy this object, and overwrite each other"
        )
        return Diagnostic.note(text, is_preexisting=old == new)
    return None


def _list_deployers(claims: Sequence[Claim]) -> list[ObjectKey]:
    """Return the deployers. Omit claims from `crds/`, which upgrades skip by default."""
    keys = {claim.deployer.head_or_base.deployer for claim in claims if not claim.is_in_crds}
    return sorted(filter(None, keys))
