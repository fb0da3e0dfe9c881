"""Warn about consequences of a change that no single object's diff shows.

If a deployer is resumed, for example, it also applies every commit that was merged while it was
suspended.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from foretell.frozen import Frozen
from foretell.kubernetes.diff.changes import ObjectDiff
from foretell.kubernetes.diff.deployer_changes import DeployerChange
from foretell.kubernetes.diff.effects import Claim, ObjectCase, Prediction, waits_for_deployer
from foretell.kubernetes.diff.identity import (
    Identity,
    format_title,
    read_hook_phases,
    summarize_titles,
)
from foretell.kubernetes.diff.releases import DeployTool, ReleaseObjects, ReleaseSetting
from foretell.model.change import DEPLOYER_KINDS, Effect, Impact
from foretell.prose import ObjectKey
from foretell.text.wording import join_names


class PredictedObject(Frozen):
    """The input and result of `decide_effect` for one object, and the diff that shows them."""

    case: ObjectCase
    prediction: Prediction
    diff: ObjectDiff


def list_deployer_warnings(deployer: DeployerChange) -> Iterator[str]:
    """Yield warnings about changes to the deployer's own settings."""
    old = deployer.old
    new = deployer.new
    if not (old and new):
        return

    title = deployer.title
    if deployer.changed_release_setting:
        yield _describe_new_identity(old, new, deployer.changed_release_setting)
    if new.is_recreated and deployer.deletes_its_objects:
        yield f"{title} is {deployer.own_effect}, which also deletes the objects that it deploys"
    if deployer.releases_earlier_edits:
        yield (
            f"{title} gets a new version of its chart, which also releases all earlier edits of "
            f"the chart since {old.chart.version}. This plan doesn't show those"
        )

    if deployer.is_resumed:
        yield describe_resumption(title)
    elif deployer.is_suspended_too_late:
        yield f"{title} may apply this change before it's suspended: suspend it first"

    is_argo = deployer.rules.tool in (DeployTool.ARGO_CD, DeployTool.APPLICATION_SET)
    if is_argo and deployer.starts_pruning:
        yield f"{title} starts to prune, and also deletes the objects that it has kept so far"


def describe_resumption(title: str) -> str:
    """Return the text of both the warning and the diagnostic for a resumed deployer."""
    return f"{title} is resumed, and also applies all changes since it was suspended"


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


def list_delay_warnings(objects: Sequence[PredictedObject]) -> Iterator[str]:
    """Yield a warning for each object whose deployer applies it later."""
    for obj in objects:
        if waits_for_deployer(obj.case, obj.prediction):
            deployer = obj.case.deployer
            # Beside a changed child Application, "the Application" would seem to mean the child.
            is_parent = obj.diff.identity.kind in DEPLOYER_KINDS
            subject = deployer.title if is_parent else f"the {deployer.latest.kind}"
            yield f"{subject} applies its changes {deployer.delay}"


def list_pruning_warnings(objects: Sequence[PredictedObject]) -> Iterator[str]:
    """Yield a warning for each deletion that depends on an unknown tool, such as kubectl in CI."""
    for obj in objects:
        # An object is deleted with its Namespace or CRD in any case, and that gets the warning.
        if obj.prediction != Prediction(Effect.DELETED):
            continue
        deployer = obj.case.deployer
        if deployer.is_direct and deployer.rules.tool is DeployTool.APPLY:
            yield (
                "removed objects are deleted only if the tool that applies these manifests prunes "
                "them. A plain `kubectl apply` leaves them in the cluster"
            )


def list_ownership_warnings(objects: Sequence[PredictedObject]) -> Iterator[str]:
    """Yield warnings about objects that move or have several deployers, merging equal ones."""
    deployers_with_finding = _find_deployers_that_lose_data(objects)
    identities_by_warning = defaultdict[str, list[Identity]](list)
    for obj in objects:
        move = obj.prediction.move
        if move and move.old not in deployers_with_finding:
            warning = _describe_move(move.old, obj.case.new_claims)
            identities_by_warning[warning].append(obj.diff.identity)
        if conflict := _describe_existing_conflict(obj.case):
            identities_by_warning[conflict].append(obj.diff.identity)

    for warning, identities in identities_by_warning.items():
        yield f"{summarize_titles(identities)}: {warning}"


def _find_deployers_that_lose_data(objects: Sequence[PredictedObject]) -> set[ObjectKey | None]:
    """Return the deployers that may delete data while it moves to another one.

    If a PVC and a ConfigMap leave one Kustomization, `check_recreated_data` (findings/releases.py)
    reports the PVC, and advises to turn off pruning. A warning for either object would repeat that.
    """
    return {
        obj.prediction.move.old
        for obj in objects
        if obj.prediction.move and obj.diff.change and obj.diff.change.impact is Impact.DATA_LOSS
    }


def _describe_move(old_deployer: ObjectKey | None, new_claims: Sequence[Claim]) -> str:
    # A path that the user deploys directly has no title.
    old = format_title(old_deployer) or "the old deployer"
    new = join_names(_list_titles(new_claims)) or "the new deployer"
    return (
        f"{old} can delete this object before {new} adopts it. Protect it from deletion in an "
        "earlier commit"
    )


def _describe_existing_conflict(case: ObjectCase) -> str | None:
    """Describe an object with several deployers at both revisions. A new conflict is a finding."""
    old = _list_titles(case.old_claims)
    new = _list_titles(case.new_claims)
    stays_shared = len(old) > 1 and len(new) > 1
    is_affected = case.is_changed or old != new
    is_hook = case.new is not None and read_hook_phases(case.new)
    if stays_shared and is_affected and not is_hook:
        return (
            f"{join_names(new[:-1])} and {new[-1]} both deploy this object, and overwrite each "
            "other"
        )
    return None


def _list_titles(claims: Sequence[Claim]) -> list[str]:
    """Return the deployers' titles. Omit claims from `crds/`, which upgrades skip by default."""
    titles = {claim.deployer.title for claim in claims if not claim.is_in_crds}
    return sorted(title for title in titles if title)
