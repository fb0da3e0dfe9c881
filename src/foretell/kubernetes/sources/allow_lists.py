"""Say for each field of a Flux or Argo CD object how Foretell treats it.

See docs/adr/0028-read-fields-by-an-allow-list.md.
"""

from collections.abc import Iterator

from foretell.kubernetes.sources.fields import Fields


class AllowList:
    """The fields of one map in a CRD. Each text has field names, separated by spaces.

    `implemented` fields are read, or are passed whole to the tool that reads them. `irrelevant`
    ones can't change what is deployed. `unsupported` ones make the result unknown if they're set.
    `nested` has the list for each field that is a map, or a list of maps, with fields of its own.
    """

    def __init__(
        self,
        implemented: str = "",
        *,
        irrelevant: str = "",
        unsupported: str = "",
        **nested: "AllowList",
    ) -> None:
        self.implemented = implemented.split()
        self.irrelevant = irrelevant.split()
        self.unsupported = unsupported.split()
        self.nested = nested
        self.names = [*self.implemented, *self.irrelevant, *self.unsupported, *nested]

    def check(self, fields: Fields) -> list[str]:
        """Return the paths of the fields that aren't in the list, and so aren't in the CRD.

        The API server refuses or drops them, depending on who applies the object. Raises
        NotRenderable if an unsupported field is set, and AgentRejected if a nested one isn't a map.
        """
        fields.reject_unsupported(*self.unsupported)
        undeclared = [
            f"{fields.prefix}{key}"
            for key in fields.value
            if key in fields and key not in self.names
        ]
        for key, allow_list in self.nested.items():
            for child in _list_children(fields, key):
                undeclared += allow_list.check(child)
        return undeclared


def _list_children(fields: Fields, key: str) -> Iterator[Fields]:
    if isinstance(fields.value.get(key), list):
        yield from fields.get_maps(key)
    elif key in fields:
        yield fields.get_map(key)
