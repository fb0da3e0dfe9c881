"""Give up access to files, programs and sockets, and then become another program.

Usage: python landlock_child.py RULES PROGRAM [ARGUMENT...], where RULES is JSON that maps
`read`, `scratch` and `execute` to lists of paths. If a step fails, the program doesn't start.

Source: the manual pages landlock(7) and seccomp(2).
"""

import ctypes
import json
import os
import struct
import sys

_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_PATH_BENEATH = 1
_EXECUTE, _WRITE_FILE, _READ_FILE, _READ_DIRECTORY, _TRUNCATE = 1, 2, 4, 8, 1 << 14
_REMOVE_DIRECTORY, _MAKE_DIRECTORY = 1 << 4, 1 << 7
_RIGHTS_OF_VERSION_1 = (1 << 13) - 1
_RIGHTS = {
    "read": _READ_FILE | _READ_DIRECTORY,
    "scratch": _READ_DIRECTORY | _REMOVE_DIRECTORY | _MAKE_DIRECTORY,
    "execute": _READ_FILE | _EXECUTE,
}
_SET_NO_NEW_PRIVILEGES, _SET_SECCOMP, _MODE_FILTER = 38, 22, 2
_LOAD, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x15, 0x06
_ALLOW, _FAIL_WITH_EACCES = 0x7FFF0000, 0x0005000D
SOCKET_CALLS = {"x86_64": 41, "aarch64": 198}
"""The number of socket(2) for each processor."""

_libc = ctypes.CDLL(None, use_errno=True)


def get_landlock_version() -> int:
    """Return the version of Landlock, or a negative number if the kernel has none."""
    return int(_libc.syscall(_CREATE_RULESET, None, 0, 1))


def _check(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), "cannot confine the program")
    return result


def _restrict_files(rules: dict[str, list[str]]) -> None:
    handled = _RIGHTS_OF_VERSION_1 | (_TRUNCATE if get_landlock_version() >= 3 else 0)
    ruleset = _check(_libc.syscall(_CREATE_RULESET, struct.pack("Q", handled), 8, 0))
    allowed = [(path, _RIGHTS[access]) for access, paths in rules.items() for path in paths]
    for path, rights in (*allowed, (os.devnull, _READ_FILE | _WRITE_FILE)):
        rule = struct.pack("=Qi", rights, os.open(path, os.O_RDONLY))
        _check(_libc.syscall(_ADD_RULE, ruleset, _PATH_BENEATH, rule, 0))
    _check(_libc.syscall(_RESTRICT_SELF, ruleset, 0))


def _deny_sockets() -> None:
    """Landlock doesn't cover UDP, and a network namespace isn't always available."""
    instructions = (
        (_LOAD, 0, 0, 0),  # the number of the call
        (_JUMP_IF_EQUAL, 0, 1, SOCKET_CALLS[os.uname().machine]),
        (_RETURN, 0, 0, _FAIL_WITH_EACCES),
        (_RETURN, 0, 0, _ALLOW),
    )
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *row) for row in instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))
    _check(_libc.prctl(_SET_SECCOMP, _MODE_FILTER, program, 0, 0))


if __name__ == "__main__":
    _check(_libc.prctl(_SET_NO_NEW_PRIVILEGES, 1, 0, 0, 0))
    _deny_sockets()
    _restrict_files(json.loads(sys.argv[1]))
    os.execv(sys.argv[2], sys.argv[2:])
