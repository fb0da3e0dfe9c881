"""Run a command without what macOS lacks: /proc, RLIMIT_AS, Landlock and namespaces.

Usage: unshare -Urm python like_macos.py COMMAND [ARGUMENT...]

Source: the manual page seccomp(2).
"""

import ctypes
import errno
import os
import resource
import struct
import sys

PRLIMIT = {"x86_64": 302, "aarch64": 261}[os.uname().machine]
CREATE_LANDLOCK_RULESET = 444
LOAD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
NUMBER, SECOND_ARGUMENT, THIRD_ARGUMENT = 0, 24, 32
ALLOW, FAIL = 0x7FFF0000, 0x50000
FILTER = (
    (LOAD, 0, 0, NUMBER),
    (JUMP_IF_EQUAL, 5, 0, CREATE_LANDLOCK_RULESET),
    (JUMP_IF_EQUAL, 0, 5, PRLIMIT),
    (LOAD, 0, 0, SECOND_ARGUMENT),
    (JUMP_IF_EQUAL, 0, 3, resource.RLIMIT_AS),
    (LOAD, 0, 0, THIRD_ARGUMENT),
    (JUMP_IF_EQUAL, 1, 0, 0),  # without a new limit, it only reads
    (RETURN, 0, 0, FAIL | errno.EINVAL),
    (RETURN, 0, 0, ALLOW),
)
SET_NO_NEW_PRIVILEGES, SET_SECCOMP, MODE_FILTER = 38, 22, 2

if __name__ == "__main__":
    libc = ctypes.CDLL(None)
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *row) for row in FILTER))
    program = struct.pack("HP", len(FILTER), ctypes.addressof(code))
    # Without /proc, a user namespace can't be set up either.
    assert libc.mount(b"tmpfs", b"/proc", b"tmpfs", 0, None) == 0
    assert libc.prctl(SET_NO_NEW_PRIVILEGES, 1, 0, 0, 0) == 0
    assert libc.prctl(SET_SECCOMP, MODE_FILTER, program, 0, 0) == 0
    os.execv(sys.argv[1], sys.argv[1:])
