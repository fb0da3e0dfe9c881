"""Name deployments, environments and clusters after the repository's directories and files."""

import re
from dataclasses import dataclass
from hashlib import sha256

from foretell.text.stages import STAGES

_ENVIRONMENTS_DIRECTORY = re.compile(r"overlays?|envs?|environments?|clusters|stages|sites|values")
_STAGE = re.compile("|".join(STAGES))
_STAGE_AND_REGION = re.compile(
    rf"({_STAGE.pattern})([-_.]([a-z]{{0,4}}|(north|south)(east|west)?|central|europe)\d*)*"
)
_REGION = re.compile(r"(?=.*?(?:north|south|east|west|central))[a-z-]++\d")
_GENERIC_DIRECTORY = re.compile(
    r"apps|base|charts?|components|deploy|helm|k8s|kubernetes|kustomize|manifests|flux-system"
)
_STACKS_DIRECTORIES = re.compile(
    r"^((live|stacks|terraform|tf|(open)?tofu|iac|infra(structure)?)/)+"
)
_SHARED = re.compile(r"_?(bases?|common|components|defaults?|global|shared)")
_EXTENSION = re.compile(r"\.ya?ml$")
_VALUES_FILE = re.compile(r"values[-._](.+)|(.+)[-._]values")
_MAX_NAME_LENGTH = 80


@dataclass(frozen=True, slots=True)
class PathNames:
    """The names in a path. Each is "" if the path has none."""

    deployment: str = ""
    environment: str = ""
    cluster: str = ""


def read_names(path: str) -> PathNames:
    """Split a path such as `web/overlays/prod/eu-1` into its names."""
    parts = _EXTENSION.sub("", path).split("/")
    position = _find_environment(parts, is_file=bool(_EXTENSION.search(path)))
    if position is None:
        return PathNames(_join_specific(parts))
    before, after = _join_specific(parts[:position]), _join_specific(parts[position + 1 :])
    if before or not {"clusters", "overlays"}.isdisjoint(parts[:position]):
        # A number alone doesn't say which cluster it is.
        cluster = f"{parts[position]}-{after}" if after.isdigit() else after
        return PathNames(before, parts[position], cluster)
    return PathNames(after, parts[position])


def read_unit_names(directory: str) -> PathNames:
    """Split the path of a Terragrunt unit, such as `live/prod/eu-west-1/vpc`, into its names."""
    parts = directory.split("/")
    position = _find_environment(parts, is_file=False)
    if position is None or position == len(parts) - 1:
        return read_names(directory)
    regions = [part for part in parts if _REGION.fullmatch(part)]
    names = [part for part in parts[position + 1 :] if part not in regions] or parts[-1:]
    return PathNames("-".join(names), parts[position], "-".join(regions))


def read_stack_names(directory: str) -> PathNames:
    """Split the path of a root module, such as `live/dev/dns` or `dns/dev/eu`, into its names."""
    path = _STACKS_DIRECTORIES.sub("", directory)
    names = read_names(path)
    if path == directory or not (names.deployment or names.cluster):
        return read_names(directory)
    return (
        read_unit_names(path) if _find_environment(path.split("/"), is_file=False) == 0 else names
    )


def _find_environment(parts: list[str], *, is_file: bool) -> int | None:
    """Return the position of the name after a directory such as `overlays`, or of a stage."""
    for position, name in enumerate(parts[1:], 1):
        is_listed = _ENVIRONMENTS_DIRECTORY.fullmatch(parts[position - 1])
        if is_listed and not _ENVIRONMENTS_DIRECTORY.fullmatch(name):
            return position
    for position, name in reversed(list(enumerate(parts))):
        # `prod-eu` is an environment, but `test-job.yaml` and `dev-console` aren't.
        is_file_name = is_file and position == len(parts) - 1
        if (_STAGE if is_file_name else _STAGE_AND_REGION).fullmatch(name):
            return position
    return None


def _join_specific(parts: list[str]) -> str:
    return "-".join(part for part in parts if not is_generic(part))


def is_generic(name: str) -> bool:
    """Return whether a directory's name, such as `deploy`, says nothing about what is in it."""
    if _ENVIRONMENTS_DIRECTORY.fullmatch(name) or _GENERIC_DIRECTORY.fullmatch(name):
        return True
    return all(_GENERIC_DIRECTORY.fullmatch(word) for word in re.split("[-_]", name))


def read_values_environment(file: str) -> str:
    """Return the environment of a file such as `values-prod.yaml` or `envs/prod/web.yaml`."""
    match = _VALUES_FILE.fullmatch(_EXTENSION.sub("", file.rpartition("/")[2]))
    return match[1] or match[2] if match else read_names(file).environment


def read_chart_name(directory: str) -> str:
    """Return the last name in a chart's path that isn't generic, as in `web/deploy/chart`."""
    return next((name for name in reversed(directory.split("/")) if not is_generic(name)), "")


def is_in_environments_directory(path: str) -> bool:
    """Return whether the path is in a directory such as `envs` or `overlays`."""
    return any(map(_ENVIRONMENTS_DIRECTORY.fullmatch, path.split("/")[:-1]))


def is_stage(name: str) -> bool:
    """Return whether a name is a usual one for a stage, such as `staging` or `prod-eu`."""
    return bool(_STAGE.fullmatch(re.split(r"[-_.]", name)[0]))


def is_shared(name: str) -> bool:
    """Return whether a name is a usual one for what several environments use, such as `base`."""
    return bool(_SHARED.fullmatch(name))


def make_slug(name: str) -> str:
    """Return a name that is valid for a deployment and for a Helm release."""
    # Helm allows 53 characters, and a slug 63. Leave room for the name of the agent.
    return re.sub(r"[^a-z0-9]+", "-", name.lower())[:48].strip("-") or "app"


def shorten(name: str) -> str:
    """Return a name that fits into an inventory. Different names stay different."""
    if name.strip() and len(name) <= _MAX_NAME_LENGTH:
        return name
    return f"{name[: _MAX_NAME_LENGTH - 9]}-{sha256(name.encode()).hexdigest()[:8]}"
