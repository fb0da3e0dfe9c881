"""Operating system access: processes, sandbox, tools, HTTP, git and settings.

Much of what Foretell runs and reads comes from a pull request, so this package puts limits on it.
Its modules are mostly independent. Start reading at `process.py`, which runs every third-party
tool, and at `sandbox.py`, which runs Foretell's own code on untrusted files. `toolchain.py` finds
or downloads a tool.
"""
