"""Start the private API server as soon as the renders show that a change needs it.

Its start takes seconds, which can pass beside the remaining renders and the comparison. Only
`findings/validation/` decides what is validated, so a wrong guess here just costs time.
"""

from collections.abc import Iterator

from foretell.kubernetes.findings.custom_kinds import is_built_in_group
from foretell.kubernetes.objects.identity import CRD, read_crd_scopes
from foretell.kubernetes.source_agents.pairs import list_objects
from foretell.kubernetes.source_agents.walk.state import WalkState
from foretell.kubernetes.sources.objects import OWN_CLUSTER, RenderedObject
from foretell.system.tool_log import explain_tools
from foretell.text.nested import find_differences, get_at


def start_api_server_if_needed(state: WalkState) -> None:
    """Start it in the background. No render may be pending, or the sides would seem to differ."""
    context = state.trees.head_or_base.context
    servers = context.tools.api_servers
    if not (servers and servers.is_idle and state.affected and state.finder):
        return

    base = list_objects(state.pairs.base)
    current = {old.key: old for old in base}
    definitions = {(old.key, old.text) for old in base}  # several sources may define one object
    edited = (new for new in _list_served(state) if (new.key, new.text) not in definitions)
    if any(_changes_more_than_texts(current.get(new.key), new) for new in edited):
        with explain_tools("to let an API server validate the change"):
            servers.start_early(context.settings.kube_version or "")


def _list_served(state: WalkState) -> Iterator[RenderedObject]:
    """Yield the proposed objects that the server would get, and that it has a schema for."""
    objects = [new for new in list_objects(state.pairs.head) if new.cluster == OWN_CLUSTER]
    custom_kinds = read_crd_scopes(new.value for new in objects if (new.group, new.kind) == CRD)
    for new in objects:
        has_schema = is_built_in_group(new.group) or (new.group, new.kind) in custom_kinds
        # A hook may be a test, and SOPS hides the content.
        if has_schema and not (new.is_hook or "sops" in new.value):
            yield new


def _changes_more_than_texts(old: RenderedObject | None, new: RenderedObject) -> bool:
    """A new text may be harmless (`validation/harmless.py`), or random. Any other edit is tried."""
    if old is None:
        return True
    paths = find_differences(old.value, new.value)
    values = (get_at(version.value, path) for path in paths for version in (old, new))
    return not all(isinstance(value, str) for value in values)
