"""What Foretell needs from the machine: processes, sandbox, programs, HTTP, git and settings.

Much of what Foretell runs and reads comes from a pull request, so this package puts limits on it.
Its modules are mostly independent. Start reading at `process.py`, which runs every third-party
program, and at `sandbox.py`, which runs Foretell's own code on untrusted files. `programs.py` finds
or downloads a program.
"""
