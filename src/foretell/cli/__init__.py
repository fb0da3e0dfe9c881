"""The command line: one module or folder per command. `app.py` is the entry point."""
