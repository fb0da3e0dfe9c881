"""A confined tool has no way to create a socket. These tests make real system calls."""

import errno
import platform
import subprocess
import sys

import pytest

from foretell.system.isolation import landlock_child
from foretell.system.isolation.landlock import can_confine

pytestmark = pytest.mark.skipif(not can_confine(), reason="this machine has no Landlock")
only_x86 = pytest.mark.skipif(platform.machine() != "x86_64", reason="needs an x86-64 processor")

# Python needs shared libraries, which `confine` denies. So this installs only the seccomp filter.
PROGRAM = """
import ctypes, mmap, runpy, struct, sys

libc = ctypes.CDLL(None, use_errno=True)

def check(result):
    return -ctypes.get_errno() if result < 0 else result

def call_i386(number, first, second):
    # push rbx; mov eax, number; mov ebx, first; mov ecx, second
    code = struct.pack("<BBIBIBI", 0x53, 0xB8, number, 0xBB, first, 0xB9, second)
    code += bytes.fromhex("31d2 cd80 5b c3")  # xor edx, edx; int 0x80; pop rbx; ret
    page = mmap.mmap(-1, len(code), prot=mmap.PROT_READ | mmap.PROT_WRITE | mmap.PROT_EXEC)
    page.write(code)
    return ctypes.CFUNCTYPE(ctypes.c_int)(ctypes.addressof(ctypes.c_char.from_buffer(page)))()

print(CALL, flush=True)
child = runpy.run_path(sys.argv[1])
libc.prctl(child["_PR_SET_NO_NEW_PRIVS"], 1, 0, 0, 0)
child["_deny_sockets"]()
print(CALL)
"""


def call_with_filter(call: str) -> int:
    """Return the result of a system call, or its negative error number."""
    argv = [sys.executable, "-I", "-c", PROGRAM.replace("CALL", call), landlock_child.__file__]
    completed = subprocess.run(argv, capture_output=True, text=True, check=False)
    if completed.returncode < 0 and not completed.stdout:
        pytest.skip("this kernel kills a process for that call, even without the filter")
    assert completed.returncode == 0, completed.stderr

    unfiltered, filtered = map(int, completed.stdout.split())
    if unfiltered == -errno.EACCES:
        pytest.skip("this machine denies that call, even without the filter")
    return filtered


@pytest.mark.parametrize(
    "call",
    [
        pytest.param("check(libc.socket(2, 1, 0))", id="socket"),
        pytest.param("check(libc.syscall(425, 1, (ctypes.c_char * 120)()))", id="io_uring_setup"),
        pytest.param("check(libc.syscall(426, -1, 0, 0, 0, None, 0))", id="io_uring_enter"),
        pytest.param("check(libc.syscall(427, -1, 0, None, 0))", id="io_uring_register"),
        pytest.param("check(libc.syscall(0x40000029, 2, 1, 0))", id="x32-socket", marks=only_x86),
        pytest.param("call_i386(359, 2, 1)", id="i386-socket", marks=only_x86),
        pytest.param("call_i386(102, 1, 0)", id="i386-socketcall", marks=only_x86),
    ],
)
def test_a_call_that_can_create_a_socket_is_denied(call: str) -> None:
    assert call_with_filter(call) == -errno.EACCES


def test_other_calls_are_allowed() -> None:
    assert call_with_filter("check(libc.dup(1))") > 0
