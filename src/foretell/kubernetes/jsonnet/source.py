"""Describe a Jsonnet file to render."""

from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.sources.specs import GitPath


class JsonnetVariable(Frozen):
    """An external variable, or an argument of the top-level function. Its value is text or code."""

    name: str
    value: NoRepr[str]
    is_code: bool = False
    is_argument: bool = False


class JsonnetSource(Frozen):
    """A Jsonnet file, and the options to evaluate it with.

    Attributes:
        location: The file. For a standalone source, it can be the directory of a `main.jsonnet`.
        libraries: The directories to import from. Later ones take precedence.
        is_standalone: Follow Tanka's conventions, because Argo CD doesn't evaluate the file itself.
        environment: The name of one inline Tanka environment, or "" for all of them.
    """

    location: GitPath
    libraries: tuple[str, ...] = ()
    variables: tuple[JsonnetVariable, ...] = ()
    is_standalone: bool = False
    environment: str = ""

    @property
    def values(self) -> dict[str, str]:
        """The variables by name, for masking."""
        return {variable.name: variable.value for variable in self.variables}
