"""Describe a Jsonnet file to render."""

from dataclasses import dataclass, field

from foretell.kubernetes.sources.specs import GitPath


@dataclass(frozen=True, slots=True)
class JsonnetVariable:
    """An external variable, or an argument of the top-level function. Its value is text or code."""

    name: str
    value: str = field(repr=False)
    is_code: bool = False
    is_argument: bool = False


@dataclass(frozen=True, slots=True)
class JsonnetSource:
    """A Jsonnet file. `libraries` are directories to import from, of which later ones win.

    If Argo CD doesn't evaluate it, it `is_standalone` and follows the conventions of Tanka. Then
    `location` can be a directory, and `environment` can name one of its inline environments.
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
