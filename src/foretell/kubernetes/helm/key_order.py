"""Find out whether a chart's output depends on the random order in which `keys` lists a map.

Go prefers some orders, so even many renders are often equal by chance. Instead, two copies of the
chart sort the keys, one ascending and one descending: `keys .Values.env` becomes
`keys .Values.env | sortAlpha`. If the order matters, their renders differ.

Many releases have no order to vary: they don't reach the call, or their map has a single key. So a
guarded copy is rendered first, which fails if it lists several keys for a use that may depend on
their order. If it succeeds, both sorted copies would give the same output, and are skipped. It has
to fail, because a named template has no other way to report something without changing its result.

The order of `values` is random too, but can't be sorted. So the copies fail if they call it, which
many charts do only with unusual settings. `render.py` then falls back to repeated renders. The same
goes for other calls with few possible results, such as the `shuffle` in Bitnami's `common` library.
"""

from collections.abc import Mapping
from uuid import uuid4

from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.helm.chart_info import ChartFiles
from foretell.kubernetes.helm.files.archives import pack_chart, read_loaded_files
from foretell.kubernetes.helm.templates.actions import (
    MAP_FUNCTIONS,
    extend_calls,
    reject_calls_with_few_results,
    split_keys_calls,
)
from foretell.kubernetes.helm.templates.features import is_template, may_repeat_random_values

_ORDERS = (b"sortAlpha", b"sortAlpha | reverse | toStrings")
_REJECT_VALUES = {b"values": b"toString | fail"}
_GUARD_TEMPLATE = b"""
{{- define "%b" -}}
  {{- if gt (len .) 1 }}{{ fail "several keys" }}{{ end -}}
  {{- if not (toJson . | fromJsonArray | toStrings | deepEqual .) }}{{ fail "not UTF-8" }}{{ end -}}
  {{- toJson . -}}
{{- end -}}
"""


class KeyOrderCopies(Frozen):
    """Packed copies of a chart. `guarded` is None unless it can replace two `ordered` copies."""

    ordered: NoRepr[tuple[bytes, ...]] = ()
    guarded: NoRepr[bytes | None] = None


def pack_with_sorted_keys(chart: ChartFiles) -> KeyOrderCopies:
    """Return the copies as packed charts, without schemas. `read_chart` must have accepted it.

    Return no copies if the chart has calls that can't be edited, such as those in a text for `tpl`.
    """
    files = read_loaded_files(chart.path)
    templates = {}
    for name, content in files.items():
        if may_repeat_random_values(name, content):
            template = reject_calls_with_few_results(content)
            if not is_template(name) or _has_other_calls(name, template):
                return KeyOrderCopies()
            templates[name] = split_keys_calls(template)

    edits = []
    for order in _ORDERS:
        commands = {b"keys": order, **_REJECT_VALUES}
        edited = {name: extend_calls(content, commands) for name, content in templates.items()}
        if edited not in edits:  # without a call of `keys`, one copy is enough
            edits.append(edited)
    ordered = tuple(pack_chart(files | edited) for edited in edits)
    if len(ordered) == 1:
        return KeyOrderCopies(ordered)
    return KeyOrderCopies(ordered, guarded=pack_chart(files | _add_guard(templates)))


def _add_guard(templates: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return the templates with their calls of `keys` piped through the guard, and its own file."""
    guard = uuid4().hex  # so that a chart can't redefine it
    commands = {b"keys": b'include "%b" | fromJsonArray | toStrings' % guard.encode()}

    edited = {f"templates/_{guard}.tpl": _GUARD_TEMPLATE % guard.encode()}
    for name, content in templates.items():
        guarded = extend_calls(content, commands, only_if_order_matters=True)
        edited[name] = extend_calls(guarded, _REJECT_VALUES)
    return edited


def _has_other_calls(name: str, template: bytes) -> bool:
    """Return whether a template has a call with few results that the copies can't edit."""
    # A call that is piped into `sortAlpha` no longer counts as random, so only the others remain.
    marked = extend_calls(template, dict.fromkeys(MAP_FUNCTIONS, b"sortAlpha"))
    return may_repeat_random_values(name, marked)
