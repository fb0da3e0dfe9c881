"""Let child processes start this Python, even if it needs LD_LIBRARY_PATH.

The builds of actions/setup-python find their `libpython` by themselves only in the tool cache of
GitHub's hosted runners. Foretell's children inherit no variables, and many start through Python.
"""

import os
import sys
from collections.abc import Mapping

_VARIABLE = "LD_LIBRARY_PATH"


def add_python_library(env: Mapping[str, str]) -> dict[str, str]:
    """Return a child's variables with Python's library directory, if this process has it too."""
    directory = os.path.realpath(os.path.join(sys.base_prefix, "lib"))
    search_path = os.environ.get(_VARIABLE, "").split(os.pathsep)
    if directory in map(os.path.realpath, search_path):
        return {_VARIABLE: directory, **env}
    return dict(env)
