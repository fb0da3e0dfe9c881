"""Run a tool in its own user, mount and PID namespaces. `confinement.py` builds the command.

Usage: python confinement_child.py [MOUNT...] -- TOOL [ARGUMENT...]

Each MOUNT is `hidden:PATH`, `read_only:PATH` or `writable:PATH`, and parents come before their
children. `from:OTHER` makes the next mount show the content of OTHER instead of its own.

The invariant: the tool starts only after every step has succeeded, and can't undo any of them.

    this script     outside of the PID namespace; forwards stop signals, and exits as the tool did
    ├── init        PID 1 of the namespace; when it ends, the kernel kills all the others
    └── the tool    PID 2, without capabilities

The script starts for every command, so it imports little. Sources: user_namespaces(7),
pid_namespaces(7) and mount_setattr(2).
"""

import ctypes
import os
import resource
import sys

# `signal` only adds enums to this module, and importing those takes a quarter of the run time.
import _signal as signal  # type: ignore[import-not-found]  # isort: skip

# System call numbers, which are the same on x86_64 and aarch64.
_SYS_OPEN_TREE = 428
_SYS_MOVE_MOUNT = 429
_SYS_MOUNT_SETATTR = 442

# <linux/sched.h>
_CLONE_NEWNS = 0x00020000  # a mount namespace
_CLONE_NEWUSER = 0x10000000
_CLONE_NEWPID = 0x20000000

# <linux/mount.h>
_MS_RDONLY = 1
_MS_NOSUID = 2
_MS_NODEV = 4
_MS_NOEXEC = 8
_MS_BIND = 1 << 12
_MS_REC = 1 << 14
_MS_PRIVATE = 1 << 18
_MOUNT_ATTR_RDONLY = 1
_OPEN_TREE_CLONE = 1
_MOVE_MOUNT_F_EMPTY_PATH = 4

# <linux/fcntl.h>
_AT_FDCWD = -100
_AT_RECURSIVE = 0x8000

# <linux/prctl.h>
_PR_CAPBSET_DROP = 24
_PR_SET_NO_NEW_PRIVS = 38

_PLAIN_DATA_FLAGS = _MS_NOSUID | _MS_NODEV | _MS_NOEXEC
_STOP_SIGNALS = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP}
_AWAITED_SIGNALS = {*_STOP_SIGNALS, signal.SIGCHLD}
_libc = ctypes.CDLL(None, use_errno=True)


class _Mount:
    """A mount that shows `source` at `path`. Unless a `from:` precedes it, the two are equal."""

    def __init__(self, access: bytes, path: bytes, source: bytes) -> None:
        self.access = access
        self.path = path
        self.source = source


def _main(arguments: list[str]) -> None:
    separator = arguments.index("--")
    mounts = _parse_mounts(arguments[:separator])
    tool_argv = arguments[separator + 1 :]

    # A working directory keeps pointing to the original files when a mount covers it. So leave it
    # now, and let the tool enter it by name once the mounts exist.
    working_directory = os.getcwd()
    os.chdir("/")

    # Block signals before the tool exists, so that they stay pending until `_wait_for_tool`.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_BLOCK, _AWAITED_SIGNALS)

    _enter_namespaces()
    _apply_mounts(mounts)

    # Our first child becomes PID 1 of the new namespace, so init has to start before the tool.
    init_pid = _start_init()
    tool_pid = os.fork()
    if tool_pid == 0:
        _exec_tool(tool_argv, working_directory)
    exit_code = _wait_for_tool(tool_pid)

    # This kills all processes that the tool has left behind, and waits until they have ended.
    os.kill(init_pid, signal.SIGKILL)
    os.waitpid(init_pid, 0)
    _exit_like_tool(exit_code)


def _parse_mounts(arguments: list[str]) -> list[_Mount]:
    mounts = []
    next_source = None
    for argument in arguments:
        access, path = os.fsencode(argument).split(b":", 1)
        if access == b"from":
            next_source = path
        else:
            mounts.append(_Mount(access, path, source=next_source or path))
            next_source = None
    return mounts


def _enter_namespaces() -> None:
    """Create the namespaces. In them, we keep our ids, but have the capabilities to mount."""
    # Read the ids first: in the new namespace, they are unknown until they are mapped.
    uid = os.geteuid()
    gid = os.getegid()
    _call("unshare", _CLONE_NEWUSER | _CLONE_NEWNS | _CLONE_NEWPID)

    _write_file("/proc/self/setgroups", "deny")  # the kernel requires this before gid_map
    _write_file("/proc/self/uid_map", f"{uid} {uid} 1")
    _write_file("/proc/self/gid_map", f"{gid} {gid} 1")

    # In namespaces of its own, the tool could drop our mount points, and then rename them.
    _write_file("/proc/sys/user/max_user_namespaces", "0")
    # Don't exchange later mounts with the host.
    _mount(None, b"/", flags=_MS_REC | _MS_PRIVATE)


def _apply_mounts(mounts: list[_Mount]) -> None:
    """Give each path its access. Skips the paths that another process has just deleted."""
    # Each mount needs an open file. The tool gets the original limit.
    soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))

    # Clone all sources before attaching any, because a parent's mount would cover them.
    clones = []
    for mount in mounts:
        tree_fd = _clone_tree(mount.source)
        if tree_fd is not None:
            clones.append((mount, tree_fd))

    for mount, tree_fd in clones:
        try:
            _attach(mount, tree_fd)
        except OSError:
            was_deleted = os.fstat(tree_fd).st_nlink == 0
            if not was_deleted:
                raise
        os.close(tree_fd)

    # A write to a hidden directory must fail, instead of being lost silently. (A hidden file is
    # /dev/null, which stays writable.) This comes last, because `_attach` creates mount points.
    for mount, _ in clones:
        if mount.access == b"hidden" and os.path.exists(mount.path):
            _make_read_only(mount.path, recursive=False)

    resource.setrlimit(resource.RLIMIT_NOFILE, (soft_limit, hard_limit))


def _clone_tree(path: bytes) -> int | None:
    """Return a descriptor for a detached copy of the mounts at `path`, or None if it's missing."""
    _reject_links(path)
    flags = _OPEN_TREE_CLONE | _AT_RECURSIVE | os.O_CLOEXEC
    try:
        return _call("syscall", _SYS_OPEN_TREE, _AT_FDCWD, path, flags)
    except FileNotFoundError:
        return None


def _attach(mount: _Mount, tree_fd: int) -> None:
    """Mount the clone of the source at the path, or something empty if the path is hidden."""
    is_directory = os.path.isdir(tree_fd)
    _create_mount_point(mount.path, is_directory=is_directory)

    if mount.access == b"hidden" and is_directory:
        _mount(b"tmpfs", mount.path, fstype=b"tmpfs", flags=_PLAIN_DATA_FLAGS, data=b"mode=700")
    elif mount.access == b"hidden":
        _mount(b"/dev/null", mount.path, flags=_MS_BIND)
    elif mount.path != b"/":  # the root is already a mount point
        _move_mount(tree_fd, mount.path)

    if mount.access == b"read_only":
        _make_read_only(mount.path, recursive=True)


def _create_mount_point(path: bytes, *, is_directory: bool) -> None:
    """Create the path if it's missing, as it can be in a hidden or replaced directory."""
    _reject_links(path)
    if os.path.exists(path):
        return

    if is_directory:
        os.makedirs(path, exist_ok=True)
    else:
        os.makedirs(os.path.dirname(path), exist_ok=True)
        os.mknod(path)


def _reject_links(path: bytes) -> None:
    """Refuse a path with a link, which an earlier command could have left to redirect a mount."""
    if os.path.realpath(path) != path:
        raise OSError(f"{os.fsdecode(path)} was replaced with a link")


def _start_init() -> int:
    """Start the first process of the PID namespace, and return its pid."""
    read_end, write_end = os.pipe()
    pid = os.fork()
    if pid != 0:
        return pid

    os.close(write_end)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # makes the kernel reap orphans
    # Nothing writes to the pipe. The read returns if this script is killed, which closes the pipe.
    os.read(read_end, 1)
    os._exit(0)


def _exec_tool(argv: list[str], working_directory: str) -> None:
    """Give up all privileges, and replace this process with the tool."""
    # A new /proc shows the PID namespace of the process that mounts it, so `_main` can't do this.
    _mount(b"proc", b"/proc", fstype=b"proc", flags=_MS_RDONLY | _PLAIN_DATA_FLAGS)
    os.chdir(working_directory)

    # With an empty bounding set, the tool gets no capabilities even as root, so it can't unmount.
    with open("/proc/sys/kernel/cap_last_cap") as file:
        for capability in range(int(file.read()) + 1):
            _prctl(_PR_CAPBSET_DROP, capability)
    _prctl(_PR_SET_NO_NEW_PRIVS, 1)

    # In our process group, the tool would get a stop signal twice: directly, and forwarded by us.
    # A second signal makes Terraform abort.
    os.setpgid(0, 0)
    # The tool would inherit that Python ignores these two signals, and that `_main` blocks others.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())

    os.execv(argv[0], argv)


def _wait_for_tool(tool_pid: int) -> int:
    """Forward stop signals until the tool ends. Return its exit code, negative for a signal."""
    while True:
        number = signal.sigwait(_AWAITED_SIGNALS)
        if number in _STOP_SIGNALS:
            os.kill(tool_pid, number)
            continue

        ended_pid, status = os.waitpid(tool_pid, os.WNOHANG)
        if ended_pid:
            return os.waitstatus_to_exitcode(status)


def _exit_like_tool(exit_code: int) -> None:
    """Exit with the tool's exit code, or by the signal that ended the tool."""
    if exit_code >= 0:
        os._exit(exit_code)

    signal_number = -exit_code
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    signal.raise_signal(signal_number)
    os._exit(128 + signal_number)  # we ignore that signal, so report it as a shell does


def _mount(
    source: bytes | None,
    path: bytes,
    *,
    flags: int,
    fstype: bytes | None = None,
    data: bytes | None = None,
) -> None:
    _call("mount", source, path, fstype, flags, data)


def _move_mount(tree_fd: int, path: bytes) -> None:
    _call("syscall", _SYS_MOVE_MOUNT, tree_fd, b"", _AT_FDCWD, path, _MOVE_MOUNT_F_EMPTY_PATH)


def _make_read_only(path: bytes, *, recursive: bool) -> None:
    flags = _AT_RECURSIVE if recursive else 0
    # `struct mount_attr` has four fields. The first one has the attributes to set.
    attributes = (ctypes.c_uint64 * 4)(_MOUNT_ATTR_RDONLY)
    size = ctypes.sizeof(attributes)
    _call("syscall", _SYS_MOUNT_SETATTR, _AT_FDCWD, path, flags, attributes, size)


def _prctl(option: int, value: int) -> None:
    _call("prctl", option, value, 0, 0, 0)


def _call(function: str, *arguments: object) -> int:
    """Call a function of the C library. Raises OSError if it fails."""
    words = (ctypes.c_long(value) if isinstance(value, int) else value for value in arguments)
    result: int = getattr(_libc, function)(*words)
    if result < 0:
        raise OSError(ctypes.get_errno(), f"{function}: {os.strerror(ctypes.get_errno())}")
    return result


def _write_file(path: str, text: str) -> None:
    with open(path, "w") as file:
        file.write(text)


if __name__ == "__main__":
    try:
        _main(sys.argv[1:])
    except OSError as error:
        sys.exit(f"Error: cannot run the tool in isolation: {error}")
