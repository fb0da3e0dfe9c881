"""Print the line and branch coverage of each package.

Usage: coverage json -q -o - | python tools/coverage_by_package.py
"""

import json
import sys
from collections import Counter, defaultdict
from pathlib import Path


def find_package(file: str) -> str:
    parts = Path(file).relative_to("src/foretell").parts
    return parts[0] if len(parts) > 1 else "(top level)"


def format_row(name: str, counts: Counter[str]) -> str:
    lines = counts["covered_lines"] / counts["num_statements"]
    branches = counts["covered_branches"] / counts["num_branches"]
    return f"{name:<12} {lines:>8.1%} {branches:>10.1%} {counts['missing_branches']:>17}"


def main() -> None:
    packages: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for file, report in json.load(sys.stdin)["files"].items():
        counts = {key: value for key, value in report["summary"].items() if isinstance(value, int)}
        packages[find_package(file)].update(counts)

    print(f"{'Package':<12} {'Lines':>8} {'Branches':>10} {'Missed branches':>17}")
    for name in sorted(packages):
        print(format_row(name, packages[name]))
    print(format_row("Total", sum(packages.values(), Counter())))


if __name__ == "__main__":
    main()
