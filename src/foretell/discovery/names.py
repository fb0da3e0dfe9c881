"""Derive the names of deployments, environments and clusters from paths.

In `apps/web/overlays/prod/eu-1`, the deployment is `web`, the environment is `prod`, and the
cluster is `eu-1`. Generic names such as `apps` are dropped.

The environment is located first. It's the name after a directory such as `overlays`, or else a
*stage*: a well-known environment name such as `dev`, `staging` or `prod`.
"""

import posixpath
import re
from hashlib import sha256

from foretell.frozen import Frozen
from foretell.text.stages import STAGES

UNNAMED_ENVIRONMENT = "default"
"""In a list, this stands for an environment that has no name of its own."""

_ENVIRONMENTS_DIRECTORY = re.compile(r"overlays?|envs?|environments?|clusters|stages|sites|values")
_STAGE = re.compile("|".join(STAGES))
# `prod`, `prod-eu` or `dev-us-east-1`. Any suffix of up to four letters passes as a region.
_STAGE_AND_REGION = re.compile(
    rf"({_STAGE.pattern})([-_.]([a-z]{{0,4}}|(north|south)(east|west)?|central|europe)\d*)*"
)
# A cloud region, such as `eu-west-1` or `eastus2`.
_REGION = re.compile(r"(?=.*?(?:north|south|east|west|central))[a-z-]++\d")
_GENERIC_DIRECTORY = re.compile(
    r"apps|base|charts?|components|deploy|helm|k8s|kubernetes|kustomize|manifests|flux-system"
)
_TERRAFORM_PREFIX = re.compile(r"^((live|stacks|terraform|tf|(open)?tofu|iac|infra(structure)?)/)+")
_SHARED = re.compile(r"_?(bases?|common|components|defaults?|global|shared)")
_EXTENSION = re.compile(r"(?i)\.ya?ml$")
_VALUES_FILE = re.compile(r"values[-._](.+)|(.+)[-._]values")
_MAX_NAME_LENGTH = 80
_MAX_SLUG_LENGTH = 48
"""Helm allows 53 characters, and a deployment 63. This leaves room for a suffix like `-helm`."""


class PathNames(Frozen):
    """The names in a path. Each is "" if the path has none."""

    deployment: str = ""
    environment: str = ""
    cluster: str = ""


def read_names(path: str) -> PathNames:
    """Return the names in the path of a Kubernetes directory or YAML file.

    >>> read_names("web/overlays/prod/eu-1")
    PathNames(deployment='web', environment='prod', cluster='eu-1')
    >>> read_names("envs/staging/web.yaml")
    PathNames(deployment='web', environment='staging', cluster='')
    >>> read_names("clusters/prod/00")
    PathNames(deployment='', environment='prod', cluster='prod-00')
    """
    parts = _EXTENSION.sub("", path).split("/")
    position = _find_environment(parts, is_file=bool(_EXTENSION.search(path)))
    if position is None:
        return PathNames(deployment=_join_specific(parts))

    parents = parts[:position]
    environment = parts[position]
    prefix = _join_specific(parents)
    suffix = _join_specific(parts[position + 1 :])
    # The rest is the cluster in `web/prod/eu`, but the deployment in `envs/prod/web`.
    is_suffix_a_cluster = prefix or "clusters" in parents or "overlays" in parents
    if not is_suffix_a_cluster:
        return PathNames(deployment=suffix, environment=environment)

    # A number alone doesn't identify a cluster.
    cluster = f"{environment}-{suffix}" if suffix.isdigit() else suffix
    return PathNames(deployment=prefix, environment=environment, cluster=cluster)


def read_unit_names(directory: str) -> PathNames:
    """Return the names in the path of a Terragrunt unit, where the deployment comes last.

    >>> read_unit_names("live/prod/eu-west-1/vpc")
    PathNames(deployment='vpc', environment='prod', cluster='eu-west-1')
    """
    parts = directory.split("/")
    position = _find_environment(parts, is_file=False)
    if position is None or position == len(parts) - 1:
        return read_names(directory)

    regions = [part for part in parts if _REGION.fullmatch(part)]
    names = [part for part in parts[position + 1 :] if part not in regions] or parts[-1:]
    return PathNames("-".join(names), environment=parts[position], cluster="-".join(regions))


def read_stack_names(directory: str) -> PathNames:
    """Return the names in the path of a Terraform root module, without a prefix like `stacks/`.

    >>> read_stack_names("stacks/queue/prod/eu")
    PathNames(deployment='queue', environment='prod', cluster='eu')
    """
    path = _TERRAFORM_PREFIX.sub("", directory)
    names = read_names(path)
    if path == directory:
        return names
    if not names.deployment and not names.cluster:
        return read_names(directory)  # in `terraform/qa`, the prefix is the only name available
    if _find_environment(path.split("/"), is_file=False) == 0:
        return read_unit_names(path)  # `infra/prod/eu-west-1/vpc` has Terragrunt's layout
    return names


def _find_environment(parts: list[str], *, is_file: bool) -> int | None:
    """Return the position of the first name after `overlays` or similar, else of the last stage."""
    for position, name in enumerate(parts[1:], 1):
        follows_marker = _ENVIRONMENTS_DIRECTORY.fullmatch(parts[position - 1])
        if follows_marker and not _ENVIRONMENTS_DIRECTORY.fullmatch(name):
            return position

    for position, name in reversed(list(enumerate(parts))):
        # Only a directory may add a region, as in `prod-eu`. Otherwise `test-job.yaml` would match.
        is_file_name = is_file and position == len(parts) - 1
        pattern = _STAGE if is_file_name else _STAGE_AND_REGION
        if pattern.fullmatch(name):
            return position
    return None


def _join_specific(parts: list[str]) -> str:
    return "-".join(part for part in parts if not is_generic(part))


def is_generic(name: str) -> bool:
    """Return whether a name, such as `deploy` or `helm-charts`, identifies no application."""
    name = name.removeprefix(".")
    if _ENVIRONMENTS_DIRECTORY.fullmatch(name) or _GENERIC_DIRECTORY.fullmatch(name):
        return True
    return all(_GENERIC_DIRECTORY.fullmatch(word) for word in re.split("[-_]", name))


def read_values_environment(file: str) -> str:
    """Return the environment of a file such as `values-prod.yaml` or `envs/prod/web.yaml`."""
    match = _VALUES_FILE.fullmatch(_EXTENSION.sub("", file.rpartition("/")[2]))
    if match:
        return match[1] or match[2]
    return read_names(file).environment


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
    """Return whether a name is typical of files that environments share, such as `base`."""
    return bool(_SHARED.fullmatch(name))


def make_slug(name: str) -> str:
    """Return a name that is valid for a deployment and for a Helm release."""
    return re.sub(r"[^a-z0-9]+", "-", name.lower())[:_MAX_SLUG_LENGTH].strip("-") or "app"


def shorten(name: str) -> str:
    """Make a long or blank name valid for an inventory. A hash keeps different names distinct."""
    if name.strip() and len(name) <= _MAX_NAME_LENGTH:
        return name
    suffix = f"-{sha256(name.encode()).hexdigest()[:8]}"
    return name[: _MAX_NAME_LENGTH - len(suffix)] + suffix


def make_template_variables(directory: str, names: PathNames) -> dict[str, dict[str, str]]:
    """Return the variables for templates in `discovery.stacks` and `discovery.apps`."""
    return {
        "environment": {"name": names.environment or UNNAMED_ENVIRONMENT},
        "resource": {"name": names.cluster},
        "directory": {"path": directory or ".", "name": posixpath.basename(directory)},
        "deployment": {"name": make_slug(names.deployment)},
    }
