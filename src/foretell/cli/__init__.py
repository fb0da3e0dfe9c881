"""The command line: one module or directory per command. `app.py` is the entry point.

A command only reads its options, calls the packages below it, and prints the result. Start reading
at `app.py`, which imports a command only when it runs, and then at `plan/command.py`. `options.py`
and `output.py` have what the commands share.
"""
