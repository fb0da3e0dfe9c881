"""Run the benchmarks with these names, or all quick ones: `python -m bench [NAME…]`.

Each module of this package with a function `run` is a benchmark.
"""

import importlib
import logging
import pkgutil
import sys
from collections.abc import Callable, Iterable

import structlog

import bench
from bench import Line

SLOW = {"fleet", "operator", "memory", "sizes"}
"""Benchmarks that only run by name, because each takes several minutes."""


def load_benchmarks() -> dict[str, Callable[[], Iterable[Line]]]:
    """Return the function `run` of each benchmark by the module's name."""
    names = sorted(module.name for module in pkgutil.iter_modules(bench.__path__))
    modules = {name: importlib.import_module(f"bench.{name}") for name in names if name[0] != "_"}
    return {name: module.run for name, module in modules.items() if hasattr(module, "run")}


def main(names: list[str]) -> int:
    """Print the results of the named benchmarks, or of all quick ones; return the exit code."""
    logging.disable()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    benchmarks = load_benchmarks()
    if unknown := [name for name in names if name not in benchmarks]:
        print(f"No benchmark {', '.join(unknown)}. Names: {', '.join(benchmarks)}", file=sys.stderr)
        return 1
    lines = []
    for name in names or [name for name in benchmarks if name not in SLOW]:
        for line in benchmarks[name]():
            print(line, flush=True)
            lines.append(line)
    missed = [line.name for line in lines if line.is_missed]
    print(f"\n{len(missed)} of {len(lines)} goals missed", *missed, sep="\n  ")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
