"""The roles of API tokens in a workspace. `server/auth/tokens.py` ranks them."""

from enum import StrEnum


class Role(StrEnum):
    """The permissions of a token in its workspace. Each role includes the previous one."""

    VIEWER = "viewer"
    """Has read access."""
    PLANNER = "planner"
    """Can also request and cancel plans."""
    RECORDER = "recorder"
    """Can also record deployed versions. A false record hides changes from the rules, so this role
    isn't for the jobs of pull requests."""
    ADMIN = "admin"
    """Can also change the inventory, which is the workspace's configuration."""
