"""The settings, from environment variables and the YAML file in `FORETELL_CONFIG`.

A variable `FORETELL_<FIELD>` takes precedence over the file. Start reading at `schema.py`, which
lists the settings. `read.py` loads them.
"""

from foretell.system.settings.agents import make_agent_settings, make_settings, make_settings_model
from foretell.system.settings.read import FORGE_TOKEN_VARIABLES, PREFIX, read_settings
from foretell.system.settings.schema import GITHUB_ISSUER, GroupGrant, OidcGrant, Settings

__all__ = [
    "FORGE_TOKEN_VARIABLES",
    "GITHUB_ISSUER",
    "PREFIX",
    "GroupGrant",
    "OidcGrant",
    "Settings",
    "make_agent_settings",
    "make_settings",
    "make_settings_model",
    "read_settings",
]
