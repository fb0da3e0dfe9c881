"""Read the settings. Errors use the name that the user wrote, such as `FORETELL_PORT` or `port`."""

import json
import logging
import os
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, get_origin

from pydantic import ValidationError
from pydantic_core import ErrorDetails

from foretell.errors import InvalidRequest, Problem
from foretell.system.isolation import limit_factor
from foretell.system.settings.agents import make_settings_model
from foretell.system.settings.schema import Settings
from foretell.text.invalid_values import describe_invalid_value
from foretell.text.yaml import YamlLimits, load_documents

_log = logging.getLogger(__name__)

PREFIX: Final = "FORETELL_"
FORGE_TOKEN_VARIABLES: Final = frozenset(
    {"GITHUB_TOKEN", "GH_TOKEN", "GITEA_TOKEN", "FORGEJO_TOKEN", "GITLAB_TOKEN"}
    | {"CI_JOB_TOKEN", "CI_REPOSITORY_URL"}
)
_OTHER_ENV_VARS: Final = ("config", "url", "token", "workspace", "deployment", "limit_factor")
"""`FORETELL_` variables that other modules read themselves."""
_MIN_SIMILARITY: Final = 65
"""How similar (0 to 100) an unknown name must be to a setting for a "did you mean" hint.

This value suggests PORT for PROT and DATABASE_URL for DB_URL, but nothing for VERSION or IMAGE.
"""


def read_settings(environ: Mapping[str, str] = os.environ) -> Settings:
    """Return the settings from the environment and the settings file.

    Raises InvalidRequest if a setting is invalid. The error names it, but omits its value.
    """
    file = environ.get("FORETELL_CONFIG", "")
    env_values = dict(_read_env_vars(environ))
    _warn_about_typos(environ)
    file_values = _read_settings_file(file)

    try:
        settings = make_settings_model().model_validate({**file_values, **env_values})
    except ValidationError as error:
        problems = []
        for detail in error.errors(include_input=False, include_url=False):
            is_from_env = detail["loc"][0] in env_values
            problems.append(_make_problem(detail, file="" if is_from_env else file))
        raise InvalidRequest("the settings are invalid", problems) from error

    problems = list(_find_ambiguous_lists(environ, settings))
    if limit_factor.parse_limit_factor(environ) is None:
        expected = f"expected a number from 1 to {limit_factor.MAX_FACTOR}"
        problems.append(Problem("", limit_factor.VARIABLE, expected))
    if problems:
        raise InvalidRequest("the settings are invalid", problems)
    return settings


def _find_ambiguous_lists(environ: Mapping[str, str], settings: Settings) -> Iterator[Problem]:
    """Yield a problem for each list setting that has items although its variable is set to "".

    The items come from the settings file or the default, and the user may or may not want to clear
    them. Guessing is unsafe: `FORETELL_PRIVATE_HOSTS=""` may be meant to forbid the file's hosts,
    while an accidental `FORETELL_GITHUB_LABELS=""` would turn off the label filter.
    """
    for name, value in settings:
        variable = _get_env_var_name(name)
        text = environ.get(variable)
        is_blank = text is not None and not text.strip()
        if is_blank and isinstance(value, tuple) and value:
            yield Problem(
                "",
                variable,
                "empty; unset the variable to keep the list, or set it to [] to clear the list",
            )


def _read_env_vars(environ: Mapping[str, str]) -> Iterator[tuple[str, Any]]:
    """Yield the name and the unvalidated value of each setting that a variable sets."""
    for name, field in make_settings_model().model_fields.items():
        text = environ.get(_get_env_var_name(name))
        if text is None or _is_service_link(text):
            continue
        if get_origin(field.annotation) is tuple:
            if text.strip():
                yield name, _parse_list(name, text)
        elif text or name == "github_webhook_secret":
            # An empty variable is ignored, but an empty secret must fail validation.
            yield name, text


def _get_env_var_name(name: str) -> str:
    return f"{PREFIX}{name.upper()}"


def _is_service_link(text: str) -> bool:
    """Return whether a value is a Kubernetes service link rather than a setting.

    If there is a Service named `foretell`, pods get FORETELL_PORT=tcp://10.0.0.1:80.
    """
    return text.startswith("tcp://")


def _parse_list(name: str, text: str) -> Any:
    """Return the items of `a,b` or of a JSON list."""
    if not text.lstrip().startswith("["):
        return [part.strip() for part in text.split(",") if part.strip()]
    try:
        return json.loads(text)
    except json.JSONDecodeError as error:
        position = f"line {error.lineno}, column {error.colno}"
        raise InvalidRequest(
            f"{_get_env_var_name(name)} is not a JSON list: {error.msg} ({position})"
        ) from None


def _warn_about_typos(environ: Mapping[str, str]) -> None:
    names = [*make_settings_model().model_fields, *_OTHER_ENV_VARS]
    for variable in environ:
        name = variable.removeprefix(PREFIX).lower()
        if not variable.startswith(PREFIX) or name in names:
            continue
        if name.startswith("service_"):  # Kubernetes sets these for a Service `foretell`
            continue

        if match := _find_similar_name(name, names):
            _log.warning(
                f"warning: {variable} is not a setting; did you mean {_get_env_var_name(match)}?"
            )


def _find_similar_name(name: str, names: Iterable[str]) -> str:
    """Return the most similar name, or "" if none is similar."""
    from rapidfuzz import fuzz, process  # slow to import

    match = process.extractOne(name, list(names), scorer=fuzz.ratio, score_cutoff=_MIN_SIMILARITY)
    return match[0] if match else ""


def _read_settings_file(path: str) -> Mapping[str, Any]:
    if not path:
        return {}
    try:
        text = Path(path).read_bytes()
    except OSError as error:
        raise InvalidRequest(f"cannot read FORETELL_CONFIG={path}: {error.strerror}") from error

    documents = load_documents(text, source=path, limits=YamlLimits(documents=1), unique_keys=True)
    content = documents[0].value if documents else {}
    if not isinstance(content, Mapping):
        raise InvalidRequest(f"FORETELL_CONFIG={path}: expected a map of settings")
    return content


def _make_problem(error: ErrorDetails, file: str) -> Problem:
    """Describe an invalid setting. `file` is "" if it came from an environment variable."""
    name, *nested = map(str, error["loc"])
    field = ".".join([name if file else _get_env_var_name(name), *nested])
    if error["type"] == "extra_forbidden":
        match = "" if nested else _find_similar_name(name, make_settings_model().model_fields)
        message = f"unknown setting; did you mean {match}?" if match else "unknown setting"
        return Problem(file, field, message)
    return Problem(file, field, describe_invalid_value(error))
