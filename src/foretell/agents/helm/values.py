"""The kind `values`: the computed values of a release on both sides, with secrets masked."""

from collections.abc import Mapping
from typing import Any

from foretell.domain.diff import diff_texts
from foretell.domain.digest import Key, digest_with_key
from foretell.domain.result import Kind, KindResult
from foretell.formats.secrets.change_notes import annotate_changes
from foretell.formats.secrets.masking import Secrets
from foretell.formats.yaml import dump

VALUES = Kind("values")


def compare_values(
    current: Mapping[str, Any] | None,
    proposed: Mapping[str, Any] | None,
    secrets: Secrets,
    hmac_key: Key,
) -> KindResult:
    """Compare the values of both sides as canonical YAML.

    A mask in place of a secret shows only whether it changed. The content hash covers the real
    values, so it is keyed.
    """
    for side in (current, proposed):
        secrets.collect(side)
    masked_current, masked_proposed = secrets.mask_value(current), secrets.mask_value(proposed)
    before = _dump_values(masked_current)
    after = _dump_values(
        annotate_changes(secrets, current, proposed, masked_current, masked_proposed)
    )
    diff = diff_texts(
        before, after, current_name="values (current)", proposed_name="values (proposed)"
    )
    return KindResult(
        kind=VALUES,
        current=before,
        proposed=after,
        has_changes=_dump_values(current) != _dump_values(proposed),
        content_hash=digest_with_key("k1", hmac_key.secret, proposed),
        plan_key_id=hmac_key.id,
        diff=diff.text,
        additions=diff.additions,
        deletions=diff.deletions,
    )


def _dump_values(values: Mapping[str, Any] | None) -> str:
    return "" if values is None else dump(values)
