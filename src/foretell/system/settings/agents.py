"""The settings that agents declare, together with Foretell's own.

An agent declares its settings as a pydantic model, and registers the model in the entry point group
`foretell.agent_settings`. Users set a field such as `terraform` with the variable
`FORETELL_TERRAFORM`, or with the key `terraform` in the settings file. Keep the model's module
small: every command imports it.
"""

import os
from functools import cache
from importlib.metadata import EntryPoint, entry_points
from pathlib import Path
from types import new_class
from typing import Any, Final

from pydantic import BaseModel

from foretell.system.agent_settings import AgentSettings
from foretell.system.settings.schema import Settings

ENTRY_POINT_GROUP: Final = "foretell.agent_settings"


@cache
def _read_entry_points() -> Any:  # its type differs between versions of Python
    return entry_points()


def find_entry_points(group: str) -> list[EntryPoint]:
    """Return a group's entry points, sorted by name. Reads the installed packages only once."""
    points = _read_entry_points().select(group=group)
    return sorted(points, key=lambda point: (point.name, point.value))


@cache
def load_agent_settings_models() -> tuple[type[BaseModel], ...]:
    """Return the settings models of all installed agents."""
    return tuple(dict.fromkeys(point.load() for point in find_entry_points(ENTRY_POINT_GROUP)))


@cache
def make_settings_model() -> type[Settings]:
    """Return the pydantic model of Foretell's and all agents' settings.

    Raises TypeError if an agent declares a name that is already in use.
    """
    declared_by = dict.fromkeys(Settings.model_fields, Settings.__name__)
    for model in load_agent_settings_models():
        for name in model.model_fields:
            if name in declared_by:
                raise TypeError(f"{model.__name__} and {declared_by[name]} both declare {name}")
            declared_by[name] = model.__name__
    return new_class("AllSettings", (Settings, *load_agent_settings_models()))


def make_settings(**values: Any) -> Settings:
    """Return the default settings, overridden by `values`, which can include agents' settings."""
    return make_settings_model()(**values)


def make_agent_settings(
    settings: Settings, *, trusted: bool, in_pipeline: bool = False
) -> AgentSettings:
    """Return the settings that agents can read."""
    secret_files = (settings.github_private_key_file, os.environ.get("FORETELL_CONFIG"))
    secret_paths = [Path(file) for file in secret_files if file]
    return AgentSettings(
        trusted=trusted,
        cache_dir=settings.cache_dir,
        max_cache_bytes=settings.max_cache_size,
        chart_roots=settings.chart_roots,
        private_hosts=settings.private_hosts,
        private_paths=(settings.data_dir, settings.cache_dir, *secret_paths),
        in_pipeline=in_pipeline,
        runs_unconfined_helmfile=trusted and settings.unconfined_helmfile,
        unlisted_sources=settings.unlisted_sources,
        use_proxy=settings.use_proxy,
        declared=_split_by_agent(settings),
    )


def _split_by_agent(settings: Settings) -> dict[type[BaseModel], BaseModel]:
    """Return an instance of each agent's model, filled from the combined settings."""
    values = dict(settings)
    instances = {}
    for model in load_agent_settings_models():
        model_values = {name: values[name] for name in model.model_fields if name in values}
        instances[model] = model(**model_values)
    return instances
