"""Compare the Helm values of two sides, for the result of the kind `values`."""

from collections.abc import Mapping, Sequence
from typing import Any

from foretell.kubernetes.diff import collect_secrets
from foretell.kubernetes.diff.comparison import SCHEME
from foretell.model.digest import Key, digest_with_key
from foretell.model.result import VALUES, KindResult, Unmasked
from foretell.secrets.change_notes import annotate_changes
from foretell.secrets.masking import Secrets
from foretell.secrets.names import SecretNames
from foretell.text.diff.fields import find_field_changes
from foretell.text.diff.unified import diff_texts
from foretell.text.yaml import Writer, dump

Values = Mapping[str, Any]


def compare_masked_values(
    values: tuple[Values | None, Values | None],
    manifests: Sequence[str],
    related: Sequence[Values],
    secret_names: SecretNames,
    placeholders: frozenset[str],
    hmac_key: Key,
) -> KindResult:
    """Compare the values of both sides. Secrets of `manifests` and `related` are masked too."""
    secrets = Secrets(secret_names, placeholders)
    secrets.add_inputs(values)
    for manifest in manifests:
        collect_secrets(manifest, secrets)
    for document in related:
        secrets.collect(document)
    return compare_values(*values, secrets, hmac_key)


def compare_values(
    current: Mapping[str, Any] | None,
    proposed: Mapping[str, Any] | None,
    secrets: Secrets,
    hmac_key: Key,
) -> KindResult:
    """Compare the values of both sides as canonical YAML.

    Secrets are masked, so the diff shows only whether they changed. The content hash is an HMAC,
    because it covers the unmasked values.
    """
    for side in (current, proposed):
        secrets.collect(side)
    old = secrets.mask_manifest(current)
    new = annotate_changes(secrets, current, proposed, old, secrets.mask_manifest(proposed))
    before, after = _dump_values(old), _dump_values(new)
    fields = find_field_changes(Writer().locate(old), Writer().locate(new)) if old and new else ()
    diff = diff_texts(before, after, names=("values (current)", "values (proposed)"), fields=fields)
    return KindResult(
        kind=VALUES,
        current=before,
        proposed=after,
        has_changes=_dump_values(current) != _dump_values(proposed),
        content_hash=digest_with_key(SCHEME, hmac_key.secret, proposed),
        plan_key_id=hmac_key.id,
        diff=diff.text,
        additions=diff.additions,
        deletions=diff.deletions,
        fields=fields,
        unmasked=Unmasked(
            current=[] if current is None else [current],
            proposed=[] if proposed is None else [proposed],
            secrets=secrets.list_values(),
        ),
    )


def _dump_values(values: Mapping[str, Any] | None) -> str:
    return "" if values is None else dump(values)
