"""Give up access to files and sockets, and then become a tool. `landlock.py` builds the command.

Usage: python landlock_child.py RULES [NAME=VALUE...] -- TOOL [ARGUMENT...]

RULES is JSON, such as `{"read": ["/copy"], "scratch": ["/tmp/a"], "execute": ["/bin/helmfile"]}`.
The variables are arguments so that they reach only the tool, and not this script or its wrappers.

The invariant: the tool starts only after every step has succeeded. The kernel applies the
restrictions to all of the tool's descendants, and has no way to lift them.

The script starts for every command, so it imports little. Sources: landlock(7) and seccomp(2).
"""

import ctypes
import json
import os
import struct
import sys

SOCKET_CALLS = {"x86_64": 41, "aarch64": 198}
"""The system call number of socket(2) for each supported processor."""

# <linux/audit.h> and <asm/unistd.h>
_AUDIT_ARCHITECTURES = {"x86_64": 0xC000003E, "aarch64": 0xC00000B7}
_X32_SYSCALL_BIT = 0x40000000

# System call numbers that are the same on both processors.
_IO_URING_CALLS = (425, 426, 427)  # setup, enter and register
_SYS_LANDLOCK_CREATE_RULESET = 444
_SYS_LANDLOCK_ADD_RULE = 445
_SYS_LANDLOCK_RESTRICT_SELF = 446

# <linux/landlock.h>, where the names start with LANDLOCK_.
_CREATE_RULESET_VERSION = 1
_RULE_PATH_BENEATH = 1
_ACCESS_FS_EXECUTE = 1 << 0
_ACCESS_FS_WRITE_FILE = 1 << 1
_ACCESS_FS_READ_FILE = 1 << 2
_ACCESS_FS_READ_DIR = 1 << 3
_ACCESS_FS_REMOVE_DIR = 1 << 4
_ACCESS_FS_MAKE_DIR = 1 << 7
_ACCESS_FS_TRUNCATE = 1 << 14

# <linux/prctl.h>
_PR_SET_SECCOMP = 22
_PR_SET_NO_NEW_PRIVS = 38

# <linux/seccomp.h>, <linux/bpf_common.h> and <errno.h>
_SECCOMP_MODE_FILTER = 2
_SECCOMP_RET_ALLOW = 0x7FFF0000
_SECCOMP_RET_ERRNO = 0x00050000
_NUMBER_OFFSET = 0  # in `struct seccomp_data`
_ARCHITECTURE_OFFSET = 4
_BPF_LOAD_WORD = 0x20  # BPF_LD | BPF_W | BPF_ABS
_BPF_JUMP_IF_EQUAL = 0x15  # BPF_JMP | BPF_JEQ | BPF_K
_BPF_JUMP_IF_AT_LEAST = 0x35  # BPF_JMP | BPF_JGE | BPF_K
_BPF_RETURN = 0x06  # BPF_RET | BPF_K
_EACCES = 13

_ALL_RIGHTS_OF_VERSION_1 = (1 << 13) - 1
_FIRST_VERSION_WITH_TRUNCATE = 3
_RIGHTS_BY_RULE = {
    "read": _ACCESS_FS_READ_FILE | _ACCESS_FS_READ_DIR,
    "scratch": _ACCESS_FS_READ_DIR | _ACCESS_FS_REMOVE_DIR | _ACCESS_FS_MAKE_DIR,
    "execute": _ACCESS_FS_READ_FILE | _ACCESS_FS_EXECUTE,
}

_libc = ctypes.CDLL(None, use_errno=True)


def _main(rules_json: str, arguments: list[str]) -> None:
    separator = arguments.index("--")
    variables = dict(assignment.split("=", 1) for assignment in arguments[:separator])
    tool_argv = arguments[separator + 1 :]

    # This comes first: without it, an unprivileged process can use neither seccomp nor Landlock.
    _check(_libc.prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
    _deny_sockets()
    _restrict_files(json.loads(rules_json))
    os.execve(tool_argv[0], tool_argv, os.environ | variables)


def get_landlock_version() -> int:
    """Return the version of Landlock, or a negative number if the kernel has none."""
    return int(_libc.syscall(_SYS_LANDLOCK_CREATE_RULESET, None, 0, _CREATE_RULESET_VERSION))


def _deny_sockets() -> None:
    """Make socket(2) and its substitutes fail with EACCES, by means of a seccomp filter.

    Landlock doesn't cover UDP, and a network namespace isn't always available. The architecture is
    checked first, because a 64-bit process can also make 32-bit calls, which have other numbers.
    io_uring is denied because it can create a socket without calling socket(2).
    """
    machine = os.uname().machine
    deny = _encode_instruction(_BPF_RETURN, _SECCOMP_RET_ERRNO | _EACCES)
    instructions = [
        _encode_instruction(_BPF_LOAD_WORD, _ARCHITECTURE_OFFSET),
        _encode_instruction(_BPF_JUMP_IF_EQUAL, _AUDIT_ARCHITECTURES[machine], skip_if_true=1),
        deny,
        _encode_instruction(_BPF_LOAD_WORD, _NUMBER_OFFSET),
        # x32 calls report the architecture x86-64. No native call has such a high number.
        _encode_instruction(_BPF_JUMP_IF_AT_LEAST, _X32_SYSCALL_BIT, skip_if_false=1),
        deny,
    ]
    for number in (SOCKET_CALLS[machine], *_IO_URING_CALLS):
        instructions += [_encode_instruction(_BPF_JUMP_IF_EQUAL, number, skip_if_false=1), deny]
    instructions.append(_encode_instruction(_BPF_RETURN, _SECCOMP_RET_ALLOW))

    code = ctypes.create_string_buffer(b"".join(instructions))
    sock_fprog = struct.pack("HP", len(instructions), ctypes.addressof(code))
    _check(_libc.prctl(_PR_SET_SECCOMP, _SECCOMP_MODE_FILTER, sock_fprog, 0, 0))


def _encode_instruction(
    opcode: int, operand: int, *, skip_if_true: int = 0, skip_if_false: int = 0
) -> bytes:
    """Return a `struct sock_filter`. A jump skips that many instructions after its test."""
    return struct.pack("HBBI", opcode, skip_if_true, skip_if_false, operand)


def _restrict_files(rules: dict[str, list[str]]) -> None:
    """Deny access to all files, except for the paths in `rules` and /dev/null."""
    # Landlock denies only the rights that a ruleset names, and rejects those that it doesn't have.
    denied_rights = _ALL_RIGHTS_OF_VERSION_1
    if get_landlock_version() >= _FIRST_VERSION_WITH_TRUNCATE:
        denied_rights |= _ACCESS_FS_TRUNCATE
    attributes = struct.pack("Q", denied_rights)  # struct landlock_ruleset_attr
    ruleset_fd = _check(_libc.syscall(_SYS_LANDLOCK_CREATE_RULESET, attributes, len(attributes), 0))

    for rule, paths in rules.items():
        for path in paths:
            _allow_path(ruleset_fd, path, _RIGHTS_BY_RULE[rule])
    _allow_path(ruleset_fd, os.devnull, _ACCESS_FS_READ_FILE | _ACCESS_FS_WRITE_FILE)

    _check(_libc.syscall(_SYS_LANDLOCK_RESTRICT_SELF, ruleset_fd, 0))


def _allow_path(ruleset_fd: int, path: str, rights: int) -> None:
    """Grant `rights` for a file, or for a directory and everything below it."""
    path_fd = os.open(path, os.O_RDONLY)
    attributes = struct.pack("=Qi", rights, path_fd)  # struct landlock_path_beneath_attr
    _check(_libc.syscall(_SYS_LANDLOCK_ADD_RULE, ruleset_fd, _RULE_PATH_BENEATH, attributes, 0))


def _check(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), "cannot confine the program")
    return result


if __name__ == "__main__":
    _main(sys.argv[1], sys.argv[2:])
