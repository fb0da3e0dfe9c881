"""Parse Argo CD Applications, build their inventory, and find those that a change affects.

This package does no I/O. Callers fetch the data from the server and the repository.
"""

from foretell.formats.argo_inventory.affected import (
    AffectedApplication,
    Change,
    find_affected_applications,
)
from foretell.formats.argo_inventory.application import Application, Source, read_application
from foretell.formats.argo_inventory.inventory import (
    TOKEN_VARIABLE,
    build_inventory,
    make_identifier,
)
from foretell.formats.argo_inventory.repository import FileTree

__all__ = [
    "TOKEN_VARIABLE",
    "AffectedApplication",
    "Application",
    "Change",
    "FileTree",
    "Source",
    "build_inventory",
    "find_affected_applications",
    "make_identifier",
    "read_application",
]
