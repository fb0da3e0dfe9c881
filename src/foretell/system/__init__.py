"""Operating system access: subprocesses, tools, HTTP, git and settings.

Much of what Foretell runs and reads comes from a pull request, so this package puts limits on it.
Start reading at `isolation/`, which explains how tools and parsers run. `toolchain.py` finds or
downloads a tool, and `git/` checks out commits. `net/` sends requests, and limits which servers
they can reach. `settings/` reads the `FORETELL_*` variables.
"""
