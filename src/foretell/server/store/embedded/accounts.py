"""Choose the OS accounts that PostgreSQL runs as, and who can connect to it.

PostgreSQL refuses to run as root. If Foretell runs as root, the server gets a user id that no
other service uses. That id isn't in /etc/passwd, but `initdb` needs a user that is. So `initdb`
runs as a user such as `nobody`, and Foretell then makes the server's user the owner of the files.
If Foretell isn't root, both run as the current user, and their account is None.

There is no password and no TCP. The Unix socket uses peer authentication, which admits only the OS
user that Foretell runs as.
"""

import os
import pwd

from foretell.errors import Unavailable
from foretell.server.store.embedded.advice import USE_EXTERNAL_DATABASE
from foretell.system.isolation.daemon import Account

# The server's user and group id. It's below 65,536, because some containers have no higher ids, and
# in a range that systemd leaves unused (60706 to 61183, see "Users, Groups, UIDs and GIDs").
SERVER_ACCOUNT_ID = 60_743
ROLE = "foretell"
DATABASE = "postgres"


def choose_server_account() -> Account | None:
    """Return the OS account for PostgreSQL, which can't run as root. None if we aren't root."""
    return Account(SERVER_ACCOUNT_ID, SERVER_ACCOUNT_ID) if os.geteuid() == 0 else None


def choose_initdb_account() -> Account | None:
    """Return an unprivileged account for `initdb`, or None if we aren't root.

    Raises Unavailable if /etc/passwd has no user that `initdb` can run as.
    """
    if os.geteuid() != 0:
        _get_user_name(os.geteuid())  # raises if there is no entry
        return None
    users = [user for user in pwd.getpwall() if user.pw_uid != 0]
    if not users:
        raise Unavailable(
            "The embedded database cannot be created as root: /etc/passwd has no other "
            f"user. Run as another user, or {USE_EXTERNAL_DATABASE}."
        )
    unprivileged = next((user for user in users if user.pw_name == "nobody"), users[0])
    # Use the group of the server's account, because that group can enter the parent directories.
    return Account(unprivileged.pw_uid, SERVER_ACCOUNT_ID)


def format_hba() -> str:
    """Return the content of `pg_hba.conf`: peer authentication for one role, no TCP."""
    return f"local all {ROLE} peer map=owner\n"


def format_ident() -> str:
    """Return the content of `pg_ident.conf`, which maps the OS user to the database role."""
    name = _get_user_name(os.geteuid()).replace('"', '""')
    return f'owner "{name}" {ROLE}\n'


def _get_user_name(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        raise Unavailable(
            f"The embedded database cannot run as user id {uid}, which has no entry in "
            f"/etc/passwd. Run as a named user, or {USE_EXTERNAL_DATABASE}."
        ) from None
