"""Advice for the error messages of the embedded database."""

USE_EXTERNAL_DATABASE = "set FORETELL_DATABASE_URL to a PostgreSQL server, 15 or newer"

_FIXES_BY_ERROR_TEXT = {
    "No space left": "The disk is full: free some space and start again",
    "Disk quota": "The disk quota is used up: free some space and start again",
    "Read-only file system": "The disk is read-only: choose a writable data directory",
    "Operation not permitted": "Changing the user id is not allowed here: do not run as root",
    "Permission denied": "Choose a data directory that the current user owns",
}


def suggest_fix(output: str) -> str:
    """Return advice for an error message from the operating system or PostgreSQL."""
    hint = next(
        (fix for error, fix in _FIXES_BY_ERROR_TEXT.items() if error in output),
        "Check the logs in that directory",
    )
    return f"{hint}; or {USE_EXTERNAL_DATABASE}."
