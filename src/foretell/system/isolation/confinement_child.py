"""Run a tool in its own user, mount and PID namespaces: `… ACCESS:PATH … -- TOOL ARGUMENT …`.

This script stays outside of the PID namespace. It passes stop signals to the tool, and ends as
the tool does. To start fast, it imports little. Sources: user_namespaces(7), pid_namespaces(7)
and mount_setattr(2).
"""

import ctypes
import os
import resource
import sys

# `signal` only adds enums to this module, and importing those takes a quarter of the run time.
import _signal as signal  # type: ignore[import-not-found]  # isort: skip

_NEW_USER_MOUNT_AND_PID_NAMESPACES = 0x10000000 | 0x00020000 | 0x20000000
_MS_RDONLY, _MS_NOSUID_NODEV_NOEXEC, _MS_BIND, _MS_REC, _MS_PRIVATE = 1, 14, 4096, 16384, 1 << 18
_OPEN_TREE, _MOVE_MOUNT, _MOUNT_SETATTR = 428, 429, 442
_AT_FDCWD, _AT_RECURSIVE, _OPEN_TREE_CLONE, _MOVE_MOUNT_F_EMPTY_PATH = -100, 0x8000, 1, 4
_PR_CAPBSET_DROP, _PR_SET_NO_NEW_PRIVS = 24, 38
_STOP_SIGNALS = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP}
_libc = ctypes.CDLL(None, use_errno=True)


def _call(function: str, *arguments: object) -> int:
    """Call a function of the C library. Raises OSError if it fails."""
    words = (ctypes.c_long(value) if isinstance(value, int) else value for value in arguments)
    result: int = getattr(_libc, function)(*words)
    if result < 0:
        raise OSError(ctypes.get_errno(), f"{function}: {os.strerror(ctypes.get_errno())}")
    return result


def _enter_namespaces() -> None:
    user, group = os.geteuid(), os.getegid()
    _call("unshare", _NEW_USER_MOUNT_AND_PID_NAMESPACES)
    files = {"setgroups": "deny", "uid_map": f"{user} {user} 1", "gid_map": f"{group} {group} 1"}
    for name, text in files.items():
        with open(f"/proc/self/{name}", "w") as file:
            file.write(text)
    # In namespaces of its own, the tool could drop our mount points, and then rename them.
    with open("/proc/sys/user/max_user_namespaces", "w") as file:
        file.write("0")
    _call("mount", None, b"/", None, _MS_REC | _MS_PRIVATE, None)


def _mount(entries: list[bytes]) -> None:
    """Give each path its access. Parents come first."""
    pairs = [entry.split(b":", 1) for entry in entries]
    sources = {pairs[i + 1][1]: path for i, (access, path) in enumerate(pairs) if access == b"from"}
    mounts = [pair for pair in pairs if pair[0] != b"from"]
    # Clone all paths first, because a parent's mount covers them.
    file_limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (file_limits[1], file_limits[1]))
    trees = {path: _clone(sources.get(path, path)) for _, path in mounts}
    mounts = [[access, path] for access, path in mounts if trees[path] >= 0]
    for access, path in mounts:
        tree = trees[path]
        try:
            _attach(tree, path, access)
        except OSError:
            if os.fstat(tree).st_nlink:  # or else it was deleted just now
                raise
        os.close(tree)
    for access, path in mounts:
        if access == b"hidden" and os.path.exists(path):  # or else a write would be lost silently
            _make_read_only(path, 0)
    resource.setrlimit(resource.RLIMIT_NOFILE, file_limits)


def _clone(path: bytes) -> int:
    """Return a copy of the mounts at a path, or -1 if another process has just deleted the path."""
    _reject_links(path)
    flags = _OPEN_TREE_CLONE | _AT_RECURSIVE | os.O_CLOEXEC
    try:
        return _call("syscall", _OPEN_TREE, _AT_FDCWD, path, flags)
    except FileNotFoundError:
        return -1


def _reject_links(path: bytes) -> None:
    if os.path.realpath(path) != path:
        raise OSError(f"{os.fsdecode(path)} was replaced with a link")


def _attach(tree: int, path: bytes, access: bytes) -> None:
    is_directory = os.path.isdir(tree)
    _create_mount_point(path, is_directory=is_directory)
    if access == b"hidden" and is_directory:
        _call("mount", b"tmpfs", path, b"tmpfs", _MS_NOSUID_NODEV_NOEXEC, b"mode=700")
    elif access == b"hidden":
        _call("mount", b"/dev/null", path, None, _MS_BIND, None)
    elif path != b"/":
        _call("syscall", _MOVE_MOUNT, tree, b"", _AT_FDCWD, path, _MOVE_MOUNT_F_EMPTY_PATH)
    if access == b"read_only":
        _make_read_only(path, _AT_RECURSIVE)


def _create_mount_point(path: bytes, *, is_directory: bool) -> None:
    """Create the path if it's in a hidden or replaced directory."""
    _reject_links(path)
    if not os.path.exists(path):
        os.makedirs(path if is_directory else os.path.dirname(path), exist_ok=True)
        if not is_directory:
            os.mknod(path)


def _make_read_only(path: bytes, flags: int) -> None:
    attributes = (ctypes.c_uint64 * 4)(_MS_RDONLY)
    _call("syscall", _MOUNT_SETATTR, _AT_FDCWD, path, flags, attributes, ctypes.sizeof(attributes))


def _start_init() -> int:
    """Start the first process of the PID namespace. When it ends, the kernel kills the others."""
    read_end, write_end = os.pipe()
    if pid := os.fork():
        return pid
    os.close(write_end)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # reaps orphans
    os.read(read_end, 1)  # returns if this script is killed
    os._exit(0)


def _exec_tool(argv: list[str], directory: str) -> None:
    """Replace this process with the tool, which can't undo the mounts."""
    _call("mount", b"proc", b"/proc", b"proc", _MS_RDONLY | _MS_NOSUID_NODEV_NOEXEC, None)
    os.chdir(directory)  # only now, or it would lead to the files below the mounts
    with open("/proc/sys/kernel/cap_last_cap") as file:
        for capability in range(int(file.read()) + 1):
            _call("prctl", _PR_CAPBSET_DROP, capability, 0, 0, 0)
    _call("prctl", _PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    # In our process group, it would get a stop signal twice, and Terraform would then abort.
    os.setpgid(0, 0)
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    os.execv(argv[0], argv)


def _wait_for(tool: int) -> int:
    """Pass on stop signals until the tool ends. Return its exit code, negative for a signal."""
    while True:
        number = signal.sigwait({*_STOP_SIGNALS, signal.SIGCHLD})
        if number in _STOP_SIGNALS:
            os.kill(tool, number)
        elif (result := os.waitpid(tool, os.WNOHANG))[0]:
            return os.waitstatus_to_exitcode(result[1])


def _main(arguments: list[str]) -> None:
    separator, directory = arguments.index("--"), os.getcwd()
    os.chdir("/")
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_BLOCK, {*_STOP_SIGNALS, signal.SIGCHLD})
    _enter_namespaces()
    _mount(list(map(os.fsencode, arguments[:separator])))
    init = _start_init()
    if not (tool := os.fork()):
        _exec_tool(arguments[separator + 1 :], directory)
    code = _wait_for(tool)
    os.kill(init, signal.SIGKILL)
    os.waitpid(init, 0)
    if code < 0:
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
        signal.raise_signal(-code)
    os._exit(code if code >= 0 else 128 - code)


if __name__ == "__main__":
    try:
        _main(sys.argv[1:])
    except OSError as error:
        sys.exit(f"Error: cannot run the tool in isolation: {error}")
