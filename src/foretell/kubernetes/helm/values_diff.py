"""Diff a release's Helm values in the base and the head, with secrets masked."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from foretell.kubernetes.diff import collect_secrets
from foretell.kubernetes.diff.comparison import SCHEME
from foretell.kubernetes.diff.deployer_inputs import omit_unchanged_inputs
from foretell.model.digest import Key, digest_with_key
from foretell.model.results.result import VALUES, KindResult, Unmasked
from foretell.secrets.change_notes import annotate_changes
from foretell.secrets.masking import Secrets
from foretell.secrets.names import SecretNames
from foretell.text.diff.fields import find_field_changes
from foretell.text.diff.unified import diff_texts
from foretell.text.yaml import dump, locate_fields

Values = Mapping[str, Any]


@dataclass(frozen=True, repr=False)
class ComparedValues:
    """The values of a release in both revisions, and the data needed to mask them.

    Attributes:
        base: None if the release doesn't exist in that revision. Likewise for `head`.
        manifests: The rendered objects of each revision.
        related: Other values that may contain secrets, such as the defaults of dependencies.
        secrets: Other strings to mask, such as the placeholders for secret references.
        object_secrets: The strings that the diff of the objects masks.
        outside_git: The values that don't come from git, or None if that is unknown.
        has_failed: A render has failed, so any value may be secret, and unchanged ones are omitted.
    """

    base: Values | None
    head: Values | None
    manifests: Sequence[str]
    related: Sequence[Values]
    secrets: Sequence[str]
    object_secrets: Sequence[str]
    outside_git: Sequence[str] | None
    has_failed: bool


def compare_masked_values(values: ComparedValues, names: SecretNames, hmac_key: Key) -> KindResult:
    """Compare the values of both revisions, and mask those that the release uses as secrets."""
    secrets = Secrets(names, values.secrets, confirmed=values.object_secrets)
    secrets.set_inputs([values.base, values.head], values.outside_git)
    for manifest in values.manifests:
        collect_secrets(manifest, secrets)
    for document in values.related:
        secrets.collect(document)
    return compare_values(
        values.base, values.head, secrets, hmac_key, omits_unchanged=values.has_failed
    )


def compare_values(
    base: Values | None,
    head: Values | None,
    secrets: Secrets,
    hmac_key: Key,
    *,
    omits_unchanged: bool = False,
) -> KindResult:
    """Compare the values of both revisions as canonical YAML.

    Secrets are masked, so the diff shows only whether they changed. The content hash is an HMAC,
    because it covers the unmasked values.
    """
    # Collect from both before masking either: a secret of one revision may appear in the other.
    secrets.collect(base)
    secrets.collect(head)
    old = secrets.mask_manifest(base)
    new = annotate_changes(
        secrets, base, head, masked_old=old, masked_new=secrets.mask_manifest(head)
    )
    if omits_unchanged:
        old, new = omit_unchanged_inputs(old, new, is_input=True)

    old_text = _dump_values(old)
    new_text = _dump_values(new)
    fields = find_field_changes(locate_fields(old), locate_fields(new)) if old and new else ()
    diff = diff_texts(
        old_text, new_text, names=("values (current)", "values (proposed)"), fields=fields
    )

    return KindResult(
        kind=VALUES,
        current=old_text,
        proposed=new_text,
        has_changes=_dump_values(base) != _dump_values(head),
        content_hash=digest_with_key(SCHEME, hmac_key.secret, head),
        plan_key_id=hmac_key.id,
        diff=diff.text,
        additions=diff.additions,
        deletions=diff.deletions,
        fields=fields,
        unmasked=Unmasked(
            current=[] if base is None else [base],
            proposed=[] if head is None else [head],
            secrets=secrets.list_values(),
        ),
    )


def _dump_values(values: Values | None) -> str:
    return "" if values is None else dump(values)
