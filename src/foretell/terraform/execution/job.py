"""Run an operation in a Kubernetes Job: check the image, then prepare files and environment.

The Job's image has Terraform, a module, and optionally its providers. The operator mounts a root
module that calls this module, and a file with the input variables. These are copied to a writable
directory, in which `operations.py` runs Terraform and checks the approval.

Two things must be set up before Terraform starts. The masker needs the secret inputs, because the
first command can already fail and quote one. And the environment must lose the variables that
could change what is applied, such as TF_CLI_ARGS or TF_WORKSPACE.
"""

import base64
import json
import shutil
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from msgspec import structs

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, replace
from foretell.system.isolation.process import search_path
from foretell.terraform.driver import AUTOMATION_ENV, RootModule
from foretell.terraform.execution.masking import Masker, find_sensitive_strings
from foretell.terraform.execution.operations import (
    Operation,
    RunControl,
    RunFailed,
    Runner,
    RunRequest,
    run_operation,
)
from foretell.terraform.execution.result import ErrorKind, Image, RunResult, make_result
from foretell.terraform.names import CONFIGURATION_SUFFIXES
from foretell.terraform.plan.plan import list_child_objects
from foretell.terraform.plan.redaction import MaskingRules
from foretell.terraform.plan_key import read_key_file
from foretell.text.nested import get_map

_ROOT_MODULE_FILE: Final = "main.tf.json"
_TFVARS_FILE: Final = "terraform.tfvars.json"
_RESTRICTED_ENV_PREFIXES: Final = ("TF_", "KUBE_")
"""Environment variables with these prefixes aren't passed to Terraform, unless allowed below.

They could add arguments, set input variables, log secrets, or select another state.
"""
_ALLOWED_ENV_VARS: Final = frozenset({*AUTOMATION_ENV, "KUBE_NAMESPACE"})


class Pod(Frozen):
    """The image and the absolute paths of the Job's pod; see `docs/reference/operator.md`.

    Attributes:
        command: `terraform` or `tofu`, with any leading arguments.
        module: The image's Terraform module.
        providers: The image's provider mirror. It doesn't have to exist.
        workdir: A writable directory for the root module's copy, the data directory and the plan.
        config: The mounted root module and its variables file.
    """

    image: str
    command: tuple[str, ...]
    module: Path
    providers: Path
    workdir: Path
    config: Path
    plan_key_file: Path


async def run_job(
    request: RunRequest, pod: Pod, environment: Mapping[str, str], control: RunControl
) -> RunResult:
    """Run the operation and return its result, even if it fails."""
    try:
        result = await _prepare_and_run(request, pod, environment, control)
    except RunFailed as failure:
        result = make_result(request.operation, failure.error)
    return structs.replace(result, image=Image(pod.image, pod.providers.is_dir()))


async def _prepare_and_run(
    request: RunRequest, pod: Pod, parent_env: Mapping[str, str], control: RunControl
) -> RunResult:
    """Check the module, set up the working directory, environment and masking, and run."""
    _check_module(pod.module)
    command = _find_runtime(pod.command[0]), *pod.command[1:]
    root = pod.workdir / "root"
    needs_key = request.operation is Operation.PLAN or request.checks_plan_before_apply

    try:
        plan_key = read_key_file(pod.plan_key_file) if needs_key else b""
        _copy_config(pod.config, root)
        rules = MaskingRules(secrets=frozenset(_find_sensitive_inputs(root)))
        masker = Masker({**parent_env, **request.options.backend_values}, rules)
        environment = _filter_environment(parent_env, control) | _configure_runtime(pod)
    except (InvalidRequest, OSError) as error:
        raise RunFailed(ErrorKind.STEP, str(error), "prepare") from error

    if (root / _TFVARS_FILE).exists():
        options = replace(request.options, plan_options=(f"-var-file={_TFVARS_FILE}",))
        request = replace(request, options=options)
    module = RootModule(command, root, environment, confinement=None)
    runner = Runner(
        request.operation,
        request.options,
        module,
        masker,
        control=control,
        plan_directory=pod.workdir,
    )
    return await run_operation(runner, request, plan_key)


def _check_module(module: Path) -> None:
    if not any(file.name.endswith(CONFIGURATION_SUFFIXES) for file in module.glob("*")):
        message = f"{module} has no Terraform files: add the module, or set --module"
        raise RunFailed(ErrorKind.IMAGE_LAYOUT, message)


def _find_runtime(name: str) -> str:
    """Return the path of `terraform` or `tofu`. Absolute, so that it works from any directory."""
    if path := search_path(name):
        return str(path)
    message = f"{name} is not an executable: add terraform or tofu, or set --bin"
    raise RunFailed(ErrorKind.IMAGE_LAYOUT, message)


def _copy_config(config: Path, root: Path) -> None:
    """Copy the files of `config`, the root module, to `root`. Subdirectories are skipped."""
    files = [file for file in config.iterdir() if file.is_file()]
    if not any(file.name.endswith(CONFIGURATION_SUFFIXES) for file in files):
        raise InvalidRequest(
            f"{config} has no root module: add {_ROOT_MODULE_FILE}, or set --config"
        )

    root.mkdir(mode=0o700, parents=True, exist_ok=True)
    for file in files:
        shutil.copyfile(file, root / file.name)


def _find_sensitive_inputs(root: Path) -> Iterator[str]:
    """Yield the strings of the input variables that are sensitive or have no declaration.

    `bootstrap_data`, a machine's bootstrap data from Cluster API, is always secret. It's yielded
    both base64-encoded and decoded.
    """
    root_module = _read_json_object(root / _ROOT_MODULE_FILE)
    declarations = dict(list_child_objects(root_module.get("variable")))

    for name, value in _read_json_object(root / _TFVARS_FILE).items():
        if name == "bootstrap_data" and isinstance(value, str):
            yield value
            with suppress(ValueError):
                yield base64.b64decode(value).decode()
        elif name not in declarations or declarations[name].get("sensitive"):
            yield from find_sensitive_strings(value, flags=True)


def _read_json_object(file: Path) -> Mapping[str, Any]:
    try:
        return get_map(json.loads(file.read_text("utf-8", "replace"))) if file.exists() else {}
    except json.JSONDecodeError as error:
        raise InvalidRequest(f"{file.name} is not JSON: {error}") from None


def _filter_environment(parent_env: Mapping[str, str], control: RunControl) -> dict[str, str]:
    """Return the environment without the restricted variables, and log their names."""
    restricted = {name for name in parent_env if name.startswith(_RESTRICTED_ENV_PREFIXES)}
    if dropped := restricted - _ALLOWED_ENV_VARS:
        control.log(f"Ignoring environment variables: {', '.join(sorted(dropped))}")
    return {name: value for name, value in parent_env.items() if name not in dropped}


def _configure_runtime(pod: Pod) -> dict[str, str]:
    """Return the environment variables that make Terraform use the pod's working directory.

    If the image has providers, also write a CLI configuration that allows only those.
    """
    variables = {"HOME": str(pod.workdir), "TF_DATA_DIR": str(pod.workdir / ".terraform")}
    if pod.providers.is_dir():
        file = pod.workdir / "cli.tfrc"
        mirror = f"filesystem_mirror {{ path = {json.dumps(str(pod.providers))} }}"
        file.write_text(f"provider_installation {{\n  {mirror}\n}}\n", encoding="utf-8")
        variables["TF_CLI_CONFIG_FILE"] = str(file)
    return variables
